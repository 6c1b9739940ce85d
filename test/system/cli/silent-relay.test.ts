// tags: nightly
/** Real relays with their defaults, and a service whose clock the tests advance. */
import { createPool } from "mysql2/promise";
import pg from "pg";
import { describe, expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withMysql } from "../../../client/src/mysql.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { digestOf } from "../../../shared/telemetry/database-ids.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { beat, neglect, newDatabaseId, outboxesOf } from "../../support/steps/outboxes.ts";
import { emptyService } from "../console/support.ts";
import { callCairn } from "./cairn.ts";
import { gateTo, LONG, PASSWORD, startRelay, untilSaid, useDatabase } from "./relay.ts";

describe.each(["postgres", ...flavours.slice(0, 1)] as const)("on %s", (kind) => {
  const newDatabase = useDatabase(kind);

  async function shop() {
    const [database, service] = [await newDatabase(), await emptyService()];
    const env = { DATABASE_URL: database.url, CAIRN_URL: service.url };
    const heardAt = async () => (await outboxesOf(service.c))[0]?.relay?.heardAt;
    return {
      ...service,
      database,
      name: new URL(database.url).pathname.slice(1) + (kind === "postgres" ? ".cairn" : ""),
      cairn: (...args: string[]) => callCairn(args, env),
      metrics: async () => (await fetch(`${service.url}/metrics`)).text(),
      /** Resolves when Cairn has the relay's first heartbeat. */
      async relay(more: Record<string, string> = {}, ...args: string[]) {
        const before = await heardAt();
        const relay = startRelay({ ...env, ...more }, ...args);
        await expect.poll(heardAt, LONG).not.toBe(before);
        return relay;
      },
      async application() {
        const cairn = new Cairn({ url: service.url });
        const pool = kind === "postgres" ? new pg.Pool({ connectionString: database.url }) : createPool(database.url);
        onTestFinished(() => cairn.stop().then(() => pool.end()));
        const options = { recoverEverySeconds: 0, onError() {} };
        return pool instanceof pg.Pool
          ? withPostgres(cairn, pool, { ...options, outbox: true })
          : withMysql(cairn, pool, options);
      },
    };
  }
  const healthy = { code: 0, out: expect.stringContaining("No problem found") };

  it.each(["SIGKILL", "SIGSTOP", "SIGTERM"] as const)(
    "reports a relay 90 s after %s, until another takes over",
    async (signal) => {
      const { url, name, relay, cairn, metrics, advanceTime } = await shop();
      const gate = await gateTo(url);
      const ended = (await relay({ CAIRN_URL: gate.url })).kill(signal);
      if (signal !== "SIGSTOP") await ended;
      await advanceTime(90);
      expect(await cairn("queues")).toMatchObject({
        code: 2,
        out: expect.stringContaining(`The relay of database "${name}" has been silent for`),
      });
      expect(await metrics()).toMatch(new RegExp(`^cairn_relay_silent{database="${name}",id="\\w{16}"} 1$`, "m"));
      expect(gate.sent).toContain("periodSeconds=30");
      expect(gate.sent).not.toContain(PASSWORD);
      await relay();
      expect(await cairn("queues")).toMatchObject(healthy);
    },
  );

  it("raises no alarm for a relay that restarts, for one of two, or for a script that ends", async () => {
    const { c, relay, cairn, advanceTime, application } = await shop();
    const script = await application();
    await script.recover();
    await script.stop();
    await advanceTime(86_400);
    expect(await cairn("queues")).toMatchObject(healthy);
    const silence = async () => (await outboxesOf(c))[0]?.relay?.silent;
    await (await relay()).kill();
    // Its longest pause, and the unit's RestartSec.
    await advanceTime(37.5 + 5);
    expect(await silence()).toBe(false);
    const first = await relay();
    await advanceTime(37.5);
    await relay();
    await first.kill();
    await advanceTime(37.5);
    expect(await silence()).toBe(false);
  });

  it("reports a relay that can't reach its database, although an application recovers", async () => {
    const { c, database, relay, cairn, advanceTime, application } = await shop();
    const gate = await gateTo(database.url);
    const running = await relay({ DATABASE_URL: gate.url }, "--recover-seconds", "1");
    gate.close();
    await untilSaid(running, "cannot use");
    const db = await application();
    const silence = async () => {
      await advanceTime(10);
      await db.recover();
      return (await outboxesOf(c))[0]?.relay?.silent;
    };
    await expect.poll(silence, LONG).toBe(true);
    gate.open();
    await expect.poll(() => cairn("queues"), LONG).toMatchObject(healthy);
  });

  it("forgets a relay that has stopped for good, and still notices a copy", async () => {
    const { database, relay, cairn, advanceTime } = await shop();
    await (await relay()).kill("SIGTERM");
    await advanceTime(90);
    const [row] = await database.query("select turn from cairn_databases");
    await database.query("update cairn_databases set turn = 0");
    expect(await cairn("relay", "forget")).toMatchObject({ code: 1, err: expect.stringContaining("another copy") });
    await database.query(`update cairn_databases set turn = ${row?.turn}`);
    expect(await cairn("relay", "forget", "--database", database.url)).toMatchObject({ code: 0 });
    expect(await cairn("queues")).toMatchObject(healthy);
    await database.query("update cairn_databases set turn = 0");
    expect(await cairn("relay", "status")).toMatchObject({ code: 2, out: expect.stringContaining("another copy") });
  });

  it("reports rows that are stuck or set aside, until they are gone", async () => {
    const { c, database, name, relay, cairn, advanceTime } = await shop();
    await database.query((await cairn("relay", "--print-sql")).out);
    const past = kind === "postgres" ? "now() - interval '30 minutes'" : "utc_timestamp() - interval 30 minute";
    await database.query(`insert into cairn_outbox (queue, body, created_at) values ('mails', '1', ${past})`);
    expect(await cairn("relay", "status")).toMatchObject({ code: 2, out: expect.stringContaining("rows are old") });
    expect(await cairn("relay", "status", "--old", "1d")).toMatchObject({ code: 0 });
    await database.query(`insert into cairn_outbox (queue, body, options) values ('mails', '2', '{"colour":"red"}')`);
    await relay({}, "--recover-seconds", "1");
    await advanceTime(5);
    const both = `"${name}" had 1 row waiting .* the oldest for 3\\d min.*\\n.*"${name}" had 1 row set aside`;
    await expect.poll(async () => (await cairn("queues")).out, LONG).toMatch(new RegExp(both));
    expect((await cairn("queues", "--old", "1d")).out).not.toContain("row waiting");
    await c.declare("mails");
    await cairn("relay", "resolve", "delete", "--all");
    await expect.poll(() => cairn("queues"), LONG).toMatchObject(healthy);
  });
});

it("prints a name as text, and the command that forgets its relay without the database", async () => {
  const { c, url, advanceTime } = await emptyService();
  const id = await neglect(c, advanceTime, 'shop"\u202e\x1b[2J$(x)');
  const cairn = (...args: string[]) => callCairn([...args, "--url", url]);
  const { out } = await cairn("queues");
  expect(out).toContain('database "shop\\"\\u202e [2J$(x)" has been silent for 2 min');
  expect(out).toContain(`cairn relay forget ${digestOf(id)}`);
  expect(out).not.toContain(id);
  const [{ problems }] = JSON.parse((await cairn("queues", "--json")).out).outboxes;
  expect(problems).toMatchObject([{ problem: "silent-relay" }, { problem: "old-rows" }, { problem: "set-aside-rows" }]);
  expect(await cairn("relay", "forget", "shop")).toMatchObject({ code: 1, err: expect.stringContaining("16 hex") });
  expect(await cairn("relay", "forget", newDatabaseId())).toMatchObject({
    code: 1,
    err: expect.stringContaining("no database has"),
  });
  expect(await cairn("relay", "forget", id)).toMatchObject({ code: 0 });
  expect(await cairn("queues")).toMatchObject({ code: 0 });
});

it("shows twenty problems of outboxes, unless it is asked for all", async () => {
  const { c, url } = await emptyService();
  for (let i = 0; i < 22; i++) await beat(c, newDatabaseId(), { setAside: 1_000, more: "true" });
  const lines = async (...args: string[]) => (await callCairn(["queues", "--url", url, ...args])).out;
  expect(await lines()).toMatch(/(The outbox .* had at least 1000 rows set aside.*\n){20}\n2 more problems/);
  expect((await lines("--all")).match(/set aside/g)).toHaveLength(22);
});
