// tags: nightly needs-pgbouncer
/** What an operator does to the database while traffic runs. The tests mostly wait for timeouts, so they run side by side. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import pg from "pg";
import { type TestContext, test } from "vitest";
import { type CairnService, startCairn } from "../../../local/index.ts";
import { openPostgres } from "../../../local/storage/postgres/open.ts";
import { page } from "../../../scripts/docs/markdown.ts";
import { put } from "../../../shared/records/write.ts";
import { lockRecords, putSql } from "../../../shared/store/postgres/functions.ts";
import { Pool } from "../../../shared/store/postgres/pool.ts";
import { rowOf } from "../../../shared/store/postgres/rows.ts";
import { client as clientAt } from "../../support/http/client.ts";
import { eventually, wait } from "../../support/poll.ts";
import {
  type PostgresServer,
  startPgbouncer,
  startPostgres,
  startStandby,
  urlOf,
} from "../../support/servers/postgres.ts";
import { makeSynchronous, startWire } from "./rig.ts";
import { startTraffic } from "./traffic.ts";

const CONNECTIONS = 7;
const SESSIONS = "FROM pg_stat_activity WHERE usename = 'cairn'";
const RECORDS = "cairn_service.records";
/** A command that was in progress during an outage would wait for 35 s. */
const END_LEASES = "UPDATE cairn_service.commands SET visible_at = now()";

test("the guide names the number of connections", ({ expect }) => {
  expect(page("docs/operations/postgresql.md")).toContain("plan seven connections");
});

test.concurrent.for([
  ["VACUUM FULL behind a backup", false],
  ["VACUUM FULL behind a backup, through PgBouncer", true],
  ["REINDEX", false],
] as const)("%s: calls fail, and the server ends their statements", async ([title, isPooled], context) => {
  const { expect, onTestFinished } = context;
  const database = await startDatabase(context);
  const pooler = isPooled ? await startPgbouncer(database.asService) : undefined;
  if (pooler !== undefined) onTestFinished(pooler.stop);
  const { traffic, health } = await startServing(context, urlOf(pooler ?? database.asService));
  await traffic.flows();

  const holder = await database.connect();
  const isReindex = title === "REINDEX";
  await holder.query(`BEGIN; ${isReindex ? `REINDEX TABLE ${RECORDS}` : `LOCK ${RECORDS} IN ACCESS SHARE MODE`}`);
  const vacuum = isReindex ? undefined : database.sql(`VACUUM FULL ${RECORDS}`);
  const waitingReads = `SELECT pid, query_start::text ${SESSIONS} AND wait_event = 'relation' AND query ~ 'SELECT i, start|EXECUTE read_records'`;
  for (const _ of ["first", "repeated"]) {
    const read = await database.waitForRow(waitingReads);
    await expect.poll(() => database.sql(waitingReads)).not.toContainEqual(read);
  }
  expect(await health()).toBe(503);
  expect(traffic.refusals).toBeGreaterThan(0);
  await holder.query("COMMIT");
  await vacuum;
  await database.sql(END_LEASES);

  await traffic.flows();
  await traffic.expectAgreement();
  expect(await health()).toBe(200);
  // The pooler decides when it closes the idle ones.
  expect(isPooled ? database.most.busy : database.most.all).toBeLessThanOrEqual(CONNECTIONS);
});

test.concurrent("an application's transactions take all connections of their pool in PgBouncer", async (context) => {
  const { expect, onTestFinished } = context;
  const database = await startDatabase(context);
  const asApplication = await startPgbouncer(database.server, { otherRoles: ["cairn"] });
  onTestFinished(asApplication.stop);
  const start = async (table: string, server: PostgresServer) => {
    const log: string[] = [];
    const service = await startCairn({ database: urlOf(server), table, log: (line) => log.push(line) });
    onTestFinished(service.stop);
    return { log, health: async () => (await clientAt(service.url).health()).status };
  };
  const direct = await start("direct", database.server);
  const sharing = await start("sharing", asApplication);
  const ownRole = await start("own", { ...asApplication, connection: { ...asApplication.connection, user: "cairn" } });
  const warning = expect.stringMatching(/through a pooler.* directly, or give it its own role/);
  await expect.poll(() => [sharing.log, ownRole.log]).toEqual([[warning], [warning]]);
  await expect.poll(() => database.sql("SELECT FROM pg_stat_activity WHERE query LIKE 'LISTEN%'")).toHaveLength(1);

  // PgBouncer's default.
  const clients = Array.from({ length: 20 }, () => new pg.Client(asApplication.connection).on("error", () => {}));
  await Promise.all(clients.map((client) => client.connect().then(() => client.query("BEGIN"))));
  const failedStart = start("late", asApplication).catch(({ message }) => message);
  expect(await Promise.all([direct, ownRole, sharing].map(({ health }) => health()))).toEqual([200, 200, 503]);
  expect(sharing.log[1]).toMatch(/The pooler may have no free connection.* its own role/);
  expect(await failedStart).toMatch(/any pooler before it has a free connection.* its own role/);
  await Promise.all(clients.map((client) => client.end()));

  await expect.poll(sharing.health).toBe(200);
  expect([direct.log, ownRole.log]).toEqual([[], [warning]]);
});

test.concurrent("a REINDEX that begins during a write waits for it, without a deadlock", async (context) => {
  const { expect } = context;
  const database = await startDatabase(context);
  await openStorage(context, urlOf(database.asService));
  const row = rowOf({ pk: "P", sk: "a" });
  const writer = await database.connect();
  await writer.query("BEGIN; SET LOCAL search_path = cairn_service");
  await writer.query(`SELECT ${lockRecords("cairn_service", [row], [[row, undefined]])}`);
  const reindexing = database.sql(`REINDEX TABLE ${RECORDS}`);
  const waiting = "SELECT FROM pg_stat_activity WHERE query LIKE 'REINDEX%' AND wait_event = 'relation'";
  await expect.poll(() => database.sql(waiting)).toHaveLength(1);

  await Promise.all([reindexing, writer.query(`${putSql("cairn_service", [row])}; COMMIT`)]);
  expect(await database.sql(`SELECT FROM ${RECORDS} WHERE pk = 'P'`)).toHaveLength(1);
});

test.concurrent("a failover loses nothing, although the old primary returns and stays up", async (context) => {
  const { expect, onTestFinished } = context;
  const primary = await startDatabase(context);
  const link = await startWire(primary.server, onTestFinished);
  const standby = await watch(context, await startStandby(link.server));
  await makeSynchronous(primary.server);
  const address = await startWire(primary.asService, onTestFinished);
  const { traffic, health } = await startServing(context, address.url);
  await traffic.flows();

  link.cut();
  // Until the primary has noticed the cut, an acknowledgement that is on its way can still end a commit's wait.
  await expect.poll(() => primary.sql("SELECT FROM pg_stat_replication")).toEqual([]);
  const waiting = `SELECT pid ${SESSIONS} AND wait_event = 'SyncRep'`;
  const victim = await primary.waitForRow(waiting);
  // The server takes that for a crash, and restarts. It then shows the commit.
  process.kill(Number(victim.pid), "SIGKILL");
  await standby.sql("SELECT pg_promote()");
  await primary.waitForRow(`${waiting} AND pid <> ${victim.pid}`);
  expect(await health()).toBe(503);
  address.leadTo(standby.server);

  await traffic.flows();
  await standby.sql(END_LEASES);
  await traffic.expectAgreement();
  expect(Math.max(primary.most.all, standby.most.all)).toBeLessThanOrEqual(CONNECTIONS);
});

test.concurrent("commits that wait for a missing standby count as connections, and leave one for reads", async (context) => {
  const { expect } = context;
  const database = await startDatabase(context);
  const { store, commandQueue, findOutage } = await openStorage(context, urlOf(database.asService));
  const waitFor = (standby: string) =>
    database
      .sql(`ALTER SYSTEM SET synchronous_standby_names = '${standby}'`)
      .then(() => database.sql("SELECT pg_reload_conf()"));
  const send = () =>
    commandQueue()
      .send([{ group: "g", id: "1", body: "1" }])
      .then(() => "sent", String);
  // Unlike other reads, each scan is a statement of its own.
  const read = () =>
    store()
      .scan()
      .then(() => "read", String);
  await waitFor("missing");
  await expect.poll(async () => (await Promise.all(Array.from({ length: 10 }, send))).includes("sent")).toBe(false);
  for (const _ of ["waits for the standby", "waits for the first"]) expect(await findOutage?.()).toBeDefined();
  await expect.poll(() => Promise.all(Array.from({ length: 6 }, read))).toEqual(Array(6).fill("read"));
  expect(await database.sql(`SELECT ${SESSIONS} AND wait_event = 'SyncRep'`)).toHaveLength(5);
  expect((await database.sql(`SELECT ${SESSIONS}`)).length).toBeLessThanOrEqual(CONNECTIONS);
  await waitFor("");
  await expect.poll(send).toBe("sent");
  expect(database.most.all).toBeLessThanOrEqual(CONNECTIONS);
});

test.concurrent("connections that the network has lost don't keep their places", async (context) => {
  const { expect, onTestFinished } = context;
  const database = await startDatabase(context);
  const wire = await startWire(database.asService, onTestFinished);
  const { store, commandQueue, findOutage } = await openStorage(context, wire.url);
  const key = { pk: "P", sk: "a" };
  const useAll = () =>
    Promise.allSettled([
      ...["1", "2", "3", "4"].map((id) => commandQueue().send([{ group: id, id, body: id }])),
      store().read(key),
      findOutage?.(),
    ]);
  await expect.poll(() => useAll().then(() => database.sql(`SELECT ${SESSIONS}`))).toHaveLength(CONNECTIONS);
  wire.silence();
  expect((await useAll()).filter(({ status }) => status === "rejected")).toHaveLength(5);
  await expect
    .poll(() =>
      store()
        .commit([put(key, {})])
        .catch(String),
    )
    .toEqual({ done: true });
});

test.concurrent("a long pg_dump and REINDEX CONCURRENTLY stop no call", async (context) => {
  const { expect, onTestFinished } = context;
  const database = await startDatabase(context);
  const { traffic } = await startServing(context, urlOf(database.asService));
  await database.sql("CREATE TABLE large AS SELECT repeat('x', 1000) FROM generate_series(1, 10000)");
  // Only `initdb` and `postgres` may be on the PATH, as links.
  const program = '"$(dirname "$(realpath "$(PATH=$POSTGRES_BIN:$PATH command -v initdb)")")"/pg_dump';
  const dump = spawn("sh", ["-c", `exec ${program} "$0"`, urlOf(database.server)]);
  const ended = once(dump, "close");
  onTestFinished(() => void dump.kill());
  // It keeps its snapshot and its locks until its output is read.
  await expect
    .poll(() => database.sql("SELECT FROM pg_stat_activity WHERE query LIKE 'COPY public.large%'"))
    .toHaveLength(1);
  for (const _ of [1, 2, 3]) await traffic.flows();
  dump.stdout.resume();
  expect(await ended).toEqual([0, null]);
  await database.sql(`REINDEX TABLE CONCURRENTLY ${RECORDS}`);
  await traffic.flows();
  await traffic.expectAgreement();
  expect(traffic.refusals).toBe(0);
  expect(database.most.all).toBeLessThanOrEqual(CONNECTIONS);
});

test.concurrent("without free connections, the service uses those that it has", async (context) => {
  const { expect } = context;
  const database = await startDatabase(context, "max_connections=20", "superuser_reserved_connections=5");
  await database.sql("CREATE ROLE shop LOGIN");
  const served = await startServing(context, urlOf(database.asService), async () => {
    const takeAll = async (): Promise<never> => database.connect("shop").then(takeAll);
    await expect(takeAll()).rejects.toMatchObject({ code: "53300" });
  });
  await expectNoRefusalWithout(context, served, /remaining connection slots|too many clients/);
  await served.traffic.expectAgreement();
  expect(database.most.all).toBeLessThanOrEqual(CONNECTIONS);
});

test.concurrent("after a change of the password, the service works until it has lost its connections", async (context) => {
  const { expect } = context;
  const database = await startDatabase(context);
  const rules = String((await database.sql("SHOW hba_file"))[0]?.hba_file);
  await writeFile(rules, `host all cairn 127.0.0.1/32 scram-sha-256\n${await readFile(rules)}`);
  await database.sql("SELECT pg_reload_conf()");
  const withPassword = (password: string): string => urlOf(database.asService).replace("@", `:${password}@`);
  await database.sql("ALTER ROLE cairn PASSWORD 'first'");
  const served = await startServing(context, withPassword("first"), () =>
    database.sql("ALTER ROLE cairn PASSWORD 'second'"),
  );
  await expectNoRefusalWithout(context, served, /password authentication failed/);

  await database.sql(`SELECT pg_terminate_backend(pid, 60000) ${SESSIONS}`);
  expect(await served.health()).toBe(503);
  await served.restart(withPassword("second"));
  await database.sql(END_LEASES);
  await served.traffic.flows();
  await served.traffic.expectAgreement();
  expect(database.most.all).toBeLessThanOrEqual(CONNECTIONS);
});

test.concurrent("a caller whose new connection is refused waits for one that is in use", async (context) => {
  const database = await startDatabase(context);
  await database.sql("ALTER ROLE cairn CONNECTION LIMIT 1");
  const refused = Promise.withResolvers<void>();
  const pool = new Pool(() => new pg.Client(database.asService.connection).on("end", refused.resolve));
  context.onTestFinished(() => pool.close());
  const use = (work: () => Promise<unknown>) => pool.use("read", work, context.expect.unreachable as () => never);
  await use(async () => {});
  const callers = [use(() => refused.promise.then(() => "first")), use(async () => "second")];
  context.expect(await Promise.all(callers)).toEqual(["first", "second"]);
});

type Served = Awaited<ReturnType<typeof startServing>>;

/** Calls until the service has wanted another connection, and was refused for this reason. */
async function expectNoRefusalWithout(
  { expect }: TestContext,
  { traffic, health, log }: Served,
  reason: RegExp,
): Promise<void> {
  const statuses = new Set<number>();
  await expect
    .poll(async () => {
      statuses.add(await health());
      return log.join("\n");
    })
    .toMatch(new RegExp(`cannot open another connection.*(${reason.source})`));
  for (const _ of [1, 2, 3]) await traffic.flows();
  expect([traffic.refusals, ...statuses.add(await health())]).toEqual([0, 200]);
  expect(log).toHaveLength(1);
}

/** A server with an ordinary role for the service. */
async function startDatabase(context: TestContext, ...settings: readonly string[]) {
  const database = await watch(context, await startPostgres(...settings));
  await database.sql("CREATE ROLE cairn LOGIN; GRANT CREATE ON DATABASE postgres TO cairn");
  return database;
}

/** Counts the service's sessions on a server until the test ends, and then stops it. */
async function watch({ onTestFinished }: TestContext, server: PostgresServer) {
  const pool = new pg.Pool({ ...server.connection, max: 3 }).on("error", () => {});
  pool.on("connect", (client) => client.on("error", () => {}));
  const sql = async (text: string): Promise<readonly Record<string, unknown>[]> => (await pool.query(text)).rows;
  const most = { all: 0, busy: 0 };
  let isWatching = true;
  const watching = (async () => {
    for (; isWatching; await wait(100)) {
      const sessions = await sql(`SELECT state ${SESSIONS}`).catch(() => []);
      most.all = Math.max(most.all, sessions.length);
      most.busy = Math.max(most.busy, sessions.filter(({ state }) => state !== "idle").length);
    }
  })();
  onTestFinished(async () => {
    isWatching = false;
    await server.stop();
    await watching.then(() => pool.end());
  });
  return {
    server,
    asService: { ...server, connection: { ...server.connection, user: "cairn" } },
    sql,
    /** Returns the row that has ended the wait, because a second query might no longer find it. */
    waitForRow: (text: string) =>
      eventually(async () => (await sql(text))[0] ?? assert.fail(`no row for ${text}`), { withinMs: 60_000 }),
    most,
    async connect(user = "postgres"): Promise<pg.Client> {
      const client = new pg.Client({ ...server.connection, user }).on("error", () => {});
      await client.connect();
      return client;
    },
  };
}

/** `beforeTraffic` runs while the service has needed only a few connections. */
async function startServing({ onTestFinished }: TestContext, url: string, beforeTraffic?: () => Promise<unknown>) {
  const log: string[] = [];
  const start = (database: string): Promise<CairnService> => startCairn({ database, log: (line) => log.push(line) });
  let service = await start(url);
  onTestFinished(() => service.stop());
  const client = clientAt(() => service.url);
  await beforeTraffic?.();
  return {
    log,
    traffic: await startTraffic(client, onTestFinished),
    health: async (): Promise<number> => (await client.health()).status,
    /** The old service has no connections, so the new one can start first. */
    async restart(database: string): Promise<void> {
      const old = service;
      service = await start(database);
      onTestFinished(old.stop);
    },
  };
}

async function openStorage({ onTestFinished }: TestContext, url: string) {
  const storage = await openPostgres({ url, setting: "database", table: "cairn" }, () => {});
  onTestFinished(storage.close);
  return storage;
}
