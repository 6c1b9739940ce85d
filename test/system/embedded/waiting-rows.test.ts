// tags: slow
/** `cairn queues --database` counts the rows of the outbox while no program hands them over. */
import { randomUUID } from "node:crypto";
import { expect, it } from "vitest";
import { runCairn } from "../cli/cairn.ts";
import { useApplications } from "./rig.ts";
import { addRows, runOnce } from "./waiting-rows.ts";

const newApp = await useApplications();

async function stopped() {
  const app = await newApp();
  await runOnce(app.pool);
  const cairn = (line: string, url = app.url) => runCairn([...line.split(" "), "--database", url]);
  const counted = async (more = "") => JSON.parse((await cairn(`queues --json${more}`)).out).waitingRows;
  return { ...app, cairn, counted };
}

const healthy = { code: 0, err: "", out: expect.stringContaining("No problem found") };

it("shows the rows of each queue, and calls them a problem only when they are old", async () => {
  const { pool, cairn } = await stopped();
  expect(await cairn("queues")).toEqual({ ...healthy, out: expect.not.stringContaining("outbox") });
  await addRows(pool, "queue jobs", 3, "1 s");
  const young = await cairn("queues --old 1h");
  expect(young).toEqual(healthy);
  expect(young.out).toMatch(/in outbox +problem\njobs +0 +- +3 +-\n/);

  await addRows(pool, "queue jobs", 47, "150 min");
  await addRows(pool, "exchange events", 2, "3 h");
  await addRows(pool, "queue new\u001b[2J\nline", 1, "2 h");
  const { code, out } = await cairn("queues");
  expect(code).toBe(2);
  expect(out).toMatch(/^jobs +0 +- +50 +50 messages waiting in the outbox, the oldest for 2 h$/m);
  expect(out).toContain(
    "up to 3 h: 2 for exchange events, 50 for queue jobs, 1 for queue new [2J line. Start a worker",
  );
  expect((await cairn("queue jobs")).out).toContain("50 messages waiting in the outbox");
});

it("counts a backlog only in part, leaves out rows that are set aside, and copes with any time", async () => {
  const { pool, cairn, counted } = await stopped();
  await pool.query(`insert into cairn.cairn_outbox (queue, created_at, set_aside)
    values ('past', '-infinity', null), ('future', 'infinity', null), ('aside', now(), 'refused')`);
  await addRows(pool, "queue jobs", 12_000, "1 h");

  expect(await counted()).toMatchObject([
    { destination: "queue past", count: 1 },
    { destination: "queue jobs", count: 9_998, exact: false },
    { destination: "queue future", oldestAgeSeconds: 0 },
  ]);
  expect((await cairn("queues")).out).toContain("at least 9998 messages waiting");
});

it("adds up the store's outboxes in all schemas, and leaves out that of another store", async () => {
  const { pool, cairn, counted } = await stopped();
  await runOnce(pool, { schema: 'Sh"op' });
  await runOnce(pool, { schema: "theirs", table: "other" });
  for (const [i, schema] of ["cairn", '"Sh""op"', "theirs"].entries())
    await addRows(pool, "queue jobs", 2 ** i, "1 h", schema);

  expect((await cairn("queues")).out).toContain("3 messages waiting in the outbox");
  expect(await counted(" --table other")).toMatchObject([{ count: 4 }]);
});

it.each([
  ["as Django's migrate leaves it", "cairn.cairn_outbox_lock, cairn.cairn_databases, cairn.cairn_transactions"],
  ["beside a program that uses no outbox", "cairn.cairn_outbox_lock"],
])("counts an outbox that no relay has used, %s", async (_, missing) => {
  const { pool, counted } = await stopped();
  await pool.query(`drop table ${missing}`);
  await addRows(pool, "queue jobs", 2, "1 h");
  expect(await counted()).toMatchObject([{ destination: "queue jobs", count: 2 }]);
});

it("works on a database without an outbox", async () => {
  const { pool, cairn, counted } = await stopped();
  await pool.query("drop schema cairn cascade");
  expect(await cairn("queues")).toEqual({ ...healthy, out: expect.not.stringContaining("outbox") });
  expect(await counted()).toBeUndefined();
});

it("says that it can't read an outbox that is closed to its role, or locked", async () => {
  const { pool, cairn, url } = await stopped();
  const role = `r${randomUUID().slice(0, 8)}`;
  await pool.query(`create role ${role} login; grant usage on schema cairn_service to ${role};
    grant all on all tables in schema cairn_service to ${role}`);
  const noted = {
    code: 0,
    out: expect.stringMatching(/^jobs .*Note: Jobs may be waiting .*: cairn\.cairn_outbox\./ms),
  };
  expect(await cairn("queues", Object.assign(new URL(url), { username: role }).href)).toMatchObject(noted);

  const migration = await pool.connect();
  await migration.query("begin; lock cairn.cairn_outbox");
  const ran = await cairn("queues").finally(() => migration.release(true));
  expect(ran).toMatchObject({ ...noted, err: "" });
});

it("reads no table of a role that has no rights on the store, because that could run its code", async () => {
  const { pool, counted } = await stopped();
  const role = `r${randomUUID().slice(0, 8)}`;
  await runOnce(pool, { schema: "stranger" });
  await addRows(pool, "queue jobs", 1, "1 h", "stranger");
  await pool.query(`create role ${role}; alter table stranger.cairn_outbox owner to ${role}`);
  expect(await counted()).toEqual([]);
});
