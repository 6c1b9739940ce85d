// tags: nightly needs-pgbouncer nightly-on-newest-postgres
/** The store's settings apply to each of its statements, and to nothing else. */
import pg from "pg";
import { afterAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { sqlStateOf } from "../../../shared/store/postgres/availability.ts";
import { Database, type Row } from "../../../shared/store/postgres/database.ts";
import { lockRecords } from "../../../shared/store/postgres/functions.ts";
import { type PostgresServer, startPgbouncer, startStandby, urlOf } from "../../support/servers/postgres.ts";
import { sqlAt, startWire, useDatabase } from "./rig.ts";

// Defaults that the store must not depend on.
const { server, sql, open } = await useDatabase("synchronous_commit=off", "client_min_messages=error");
const pooler = await startPgbouncer(server);
afterAll(pooler.stop);

const ways = {
  read: (database, text) => database.read(text),
  callToRead: (database, text) => database.callToRead(text),
  callToWrite: (database, text) => database.callToWrite(text),
  "a prepared read": (database, text) => database.callToRead(text, { prepareAs: "read" }),
  "a prepared write": (database, text) => database.callToWrite(text, { prepareAs: "write" }),
  write: (database, text) => database.write(text),
  "the start of a transaction": (database, text) =>
    database.transaction((send, commit) => send(text).then((rows) => commit("").then(() => rows))),
  "the end of a transaction": (database, text) =>
    database.transaction((send, commit) => send("").then(() => commit(text))),
} satisfies Record<string, (database: Database, text: string) => Promise<readonly Row[]>>;

/** After its first read, which is more careful than the later ones. */
async function connect({ connection }: PostgresServer): Promise<Database> {
  const database = new Database(() => new pg.Client(connection), "own_service");
  onTestFinished(() => database.close());
  await database.read("SELECT 1");
  return database;
}

test("the server ends a slow statement of each kind, and a wait for a lock, also behind a pooler", async () => {
  await open("own");
  const holder = new pg.Client(server.connection);
  await holder.connect();
  onTestFinished(() => holder.end());
  await holder.query("BEGIN; LOCK own_service.records");
  const all = Object.values(ways);
  const codesOf = (some: typeof all, text: string): Promise<unknown[]> =>
    Promise.all(
      [server, pooler].flatMap((at) => some.map(async (way) => way(await connect(at), text).catch(sqlStateOf))),
    );

  const codes = await Promise.all([
    codesOf(all, "SELECT pg_sleep(60)"),
    codesOf([ways.callToWrite, ways["a prepared write"]], `SELECT ${lockRecords("own_service", [])}`),
    codesOf([ways.write, ways["the end of a transaction"]], "DELETE FROM records"),
  ]);
  await holder.query("COMMIT");
  expect(codes.map((some) => [...new Set(some)])).toEqual([["57014"], ["55P03"], ["55P03"]]);
});

describe.each([
  ["directly", server],
  ["behind a pooler", pooler],
])("%s", (_, at) => {
  test.each(["write", "the end of a transaction"] as const)(
    "%s is durable, and limits a frozen process",
    async (way) => {
      const names = [
        "synchronous_commit",
        "client_min_messages",
        "idle_in_transaction_session_timeout",
        "tcp_user_timeout",
      ];
      const text = `SELECT ${names.map((name) => `current_setting('${name}')`)}`;
      expect(await ways[way](await connect(at), text)).toEqual([["on", "warning", "2s", "4000"]]);
    },
  );

  test("a read takes two statements, and a write three", async () => {
    const database = await connect(at);
    const query = vi.spyOn(pg.Client.prototype, "query");
    onTestFinished(() => query.mockRestore());
    for (const way of [ways.read, ways.callToRead, ways.callToWrite, ways.write]) await way(database, "SELECT 1");
    expect(query.mock.settledResults.map(({ value }) => value.length)).toEqual([2, 2, 3, 3]);
  });
});

test("no setting reaches the next client of a pooler's connection", async () => {
  const narrow = await startPgbouncer(server, { setting: "default_pool_size = 1" });
  onTestFinished(narrow.stop);
  const readSettings = () => sqlAt(urlOf(narrow), "SELECT pg_backend_pid(), name, setting FROM pg_settings");
  const before = await readSettings();
  const database = await connect(narrow);
  for (const way of Object.values(ways)) await way(database, "SELECT 1");
  await database.notify("channel", ["payload"]);
  expect(await readSettings()).toEqual(before);
});

test("each kind of statement is read committed, even if the default has just changed", async () => {
  const all = await Promise.all(Object.values(ways).map(async (way) => ({ way, database: await connect(server) })));
  await sql("ALTER DATABASE postgres SET default_transaction_isolation = 'repeatable read'");
  onTestFinished(async () => void (await sql("ALTER DATABASE postgres RESET ALL")));
  for (const { way, database } of all) {
    database.pool.renew();
    expect(await way(database, "SELECT current_setting('transaction_isolation')")).toEqual([["read committed"]]);
  }
});

test("the very first read that reaches a standby is refused", async () => {
  const wire = await startWire(server);
  const database = await connect(wire.server);
  const standby = await startStandby(server);
  onTestFinished(standby.stop);
  wire.leadTo(standby);
  database.pool.renew();
  await expect(database.callToRead("SELECT 1")).rejects.toThrow("read-only");
});

test("a listener gets each payload as it was given", async () => {
  const listener = new pg.Client(server.connection);
  await listener.connect();
  onTestFinished(() => listener.end());
  const heard: unknown[] = [];
  await listener.on("notification", ({ payload }) => heard.push(payload)).query('LISTEN "My.own-service"');
  const payloads = ["1f message 71", "", "', $$ é"];
  await (await connect(server)).notify('"My.own-service"', payloads);
  await expect.poll(() => heard).toEqual(payloads);
});
