// tags: nightly
/** A relay whose database is reset, refused or out of reach, and what Cairn then shows. */
import pg from "pg";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { OutboxPage } from "../../../client/src/api.ts";
import type { Cairn } from "../../../client/src/index.ts";
import { resetsOf } from "../../../local/relay/resets.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { startPostgres } from "../../support/servers/postgres.ts";
import { outboxesOf } from "../../support/steps/outboxes.ts";
import { isFull } from "../../support/suite/size.ts";
import { emptyService } from "../console/support.ts";
import { callCairn } from "./cairn.ts";
import { gateTo, LONG, PASSWORD, startRelay, untilSaid, useDatabase } from "./relay.ts";
import { insert, startRelaying } from "./relaying-service.ts";

const newPostgres = useDatabase("postgres");
const nameOf = (url: string): string => new URL(url).pathname.slice(1);
/** The digests of the databases whose relay has promised to return. */
const relaysOf = async ({ connection }: Cairn): Promise<(string | undefined)[]> => {
  const { outboxes } = await connection.call<OutboxPage>("GET", "/outboxes");
  return outboxes.filter(({ relay }) => relay !== undefined).map(({ digest }) => digest);
};
const expectShown = (url: string, text: string) =>
  expect
    .poll(() => callCairn(["queues", "--url", url]), LONG)
    .toMatchObject({ code: 2, out: expect.stringContaining(text) });
const expectOver = (url: string) =>
  expect.poll(async () => (await callCairn(["queues", "--url", url])).out, LONG).not.toContain("A relay ");

describe.each(["postgres", ...flavours.slice(0, isFull ? undefined : 1)] as const)("on %s", (kind) => {
  const newDatabase = kind === "postgres" ? newPostgres : useDatabase(kind);

  it("a relay promises to return", async () => {
    const [database, { c, url }] = [await newDatabase(), await emptyService()];
    startRelay({ DATABASE_URL: database.url, CAIRN_URL: url });
    await expect.poll(() => outboxesOf(c), LONG).toHaveLength(1);
    expect(await outboxesOf(c)).toMatchObject([{ relay: { periodSeconds: 30, silent: false } }]);
  });

  it.runIf(isFull || kind === "postgres")("a relay creates its tables again after a reset", async () => {
    const [admin, database] = [await newDatabase(), await newDatabase()];
    const name = nameOf(database.url);
    const service = await startRelaying([database.url]);
    await service.said("relays from");
    await insert(database, ["1"]);
    await service.arrived("1");

    await admin.query(`drop database ${name} ${kind === "postgres" ? "with (force)" : ""}`);
    await admin.query(`create database ${name}`);
    await service.said("cannot use");
    await service.said("can use");
    await insert(database, ["2"], kind === "postgres" ? "cairn_outbox" : `${name}.cairn_outbox`);
    await service.arrived("1", "2");
    await expectOver(service.baseUrl);
    await service.said(kind === "postgres" ? "has forgotten its former outbox" : "run `cairn relay forget");
    await expect.poll(() => relaysOf(service.cairn), LONG).toHaveLength(kind === "postgres" ? 1 : 2);
    expect(await service.stop()).toBe(0);
  });
});

it.each([
  ["its schema was dropped", () => ["drop schema cairn cascade"], true],
  ["its schema was renamed", () => ["alter schema cairn rename to old"], false],
  [
    "it was renamed",
    (name: string) => [
      `alter database ${name} allow_connections false`,
      `select pg_terminate_backend(pid, 5000) from pg_stat_activity where datname = '${name}'`,
      `alter database ${name} rename to ${name}_old`,
      `create database ${name}`,
    ],
    false,
  ],
])("a database's former id is forgotten only if its outbox is gone: %s", async (title, statementsFor, isGone) => {
  const [admin, database] = [await newPostgres(), await newPostgres()];
  const { cairn, baseUrl: url } = await startRelaying([]);
  const relay = startRelay({ DATABASE_URL: database.url, CAIRN_URL: url });
  await expect.poll(() => relaysOf(cairn), LONG).toHaveLength(1);
  const [former] = await relaysOf(cairn);
  // The relay has noted its database long before it has handed a row over.
  await insert(database, ["1"]);
  await expect.poll(() => database.query("select id from cairn_outbox"), LONG).toEqual([]);

  const session = title.includes("schema") ? database : admin;
  for (const statement of statementsFor(nameOf(database.url))) await session.query(statement);
  await untilSaid(relay, isGone ? `has forgotten its former outbox (${former})` : `cairn relay forget ${former}`);
  await expect.poll(() => relaysOf(cairn), LONG).toHaveLength(isGone ? 1 : 2);
  expect((await relaysOf(cairn)).includes(former)).toBe(!isGone);
});

it.each([
  ["the address now leads to another server", { isOtherServer: true, lostId: "old", newId: "new" }],
  ["a backup with the same id was restored", { isOtherServer: false, lostId: "old", newId: "old" }],
  ["the lost database was a copy", { isOtherServer: false, lostId: undefined, newId: "new" }],
])("a relay forgets no id if %s", async (_, { isOtherServer, lostId, newId }) => {
  const database = await newPostgres();
  await database.query("create table cairn_outbox ()");
  let query = database.query;
  const call = vi.fn();
  const resets = resetsOf(
    { connection: { call } } as never,
    { rows: (text: string) => query(text) } as never,
    "postgres",
  );
  const having = (id?: string) => ({ databaseId: async () => id ?? Promise.reject(new Error("a copy")) }) as never;
  await resets.noteOpened(having("old"), () => {});

  if (isOtherServer) {
    const server = await startPostgres();
    onTestFinished(server.stop);
    const pool = new pg.Pool(server.connection).on("error", () => {});
    onTestFinished(() => pool.end());
    query = async (text) => (await pool.query(text)).rows;
  } else await query("drop table cairn_outbox");
  resets.noteLost(having(lostId));
  await resets.noteOpened(having(newId), () => {});

  expect(call).not.toHaveBeenCalled();
});

it.each([
  ["belongs to the Cairn store", "update cairn_outbox_lock set store_id = 'other'"],
  ["another copy", "update cairn_databases set turn = 0"],
])("`cairn queues` shows a relay that refuses its database: %s", async (reason, change) => {
  const [database, { url }] = [await newPostgres(), await emptyService()];
  const env = { DATABASE_URL: database.url, CAIRN_URL: url };
  const relay = startRelay(env, "--recover-seconds", "1");
  await untilSaid(relay, "Cairn relays from");
  await expect.poll(() => database.query("select id from cairn_outbox_lock"), LONG).toHaveLength(1);
  await database.query(change);
  await untilSaid(relay, reason);
  await expectShown(url, `A relay refuses database "${nameOf(database.url)}"`);
  expect(await callCairn(["database", "resume", "--url", url], env)).toMatchObject({ code: 0 });
  await expectOver(url);
});

it("`cairn queues` shows a relay that has never reached its database", async () => {
  const [database, { url }] = [await newPostgres(), await emptyService()];
  const [toDatabase, toService] = [await gateTo(database.url), await gateTo(url)];
  toDatabase.close();
  startRelay({ DATABASE_URL: toDatabase.url, CAIRN_URL: toService.url }, "--schema", "jobs");
  await expectShown(url, `A relay can't use database "${nameOf(database.url)}.jobs"`);
  expect(toService.sent).not.toContain(PASSWORD);
  toDatabase.open();
  await expectOver(url);
});

it.each([
  ["mysql", '{"passphrase":"open-sesame",}', "must be a JSON object"],
  ["mysql", '{"key":"open&sesame"}', "must be a JSON object"],
  ["mysql", JSON.stringify('{"key":"open-sesame"}'), "must be a JSON object"],
  ["postgres", '{"passphrase":"open-sesame"}', "takes no JSON"],
])("no error quotes %s://…?ssl=%s", async (scheme, ssl, advice) => {
  const [database, service] = [await newPostgres(), await emptyService()];
  const url = `${database.url.replace("postgres:", `${scheme}:`)}?ssl=${ssl}`;
  const { code, err } = await callCairn(["relay", "status"], { DATABASE_URL: url, CAIRN_URL: service.url });
  expect([code, err]).toEqual([1, expect.stringContaining(advice)]);
  expect(err).not.toContain("sesame");
});

it.each([String, encodeURIComponent])(
  "an error that repeats a misplaced URL has no passphrase (%#)",
  async (encode) => {
    const { err } = await callCairn([`mysql://db/shop?ssl=${encode('{"passphrase":"open-sesame"}')}`], {});
    expect(err).toContain("mysql://db/shop");
    expect(err).not.toContain("sesame");
  },
);
