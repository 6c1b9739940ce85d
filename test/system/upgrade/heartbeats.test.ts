// tags: nightly
/** Version 0.8 knows no heartbeat. Beside it, epochs count as they did, and no relay is wrongly reported. */
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { checkOut } from "../../../bench/support/release.ts";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { type CairnService, startCairn } from "../../../local/index.ts";
import { down, intercept } from "../../client/support/calls.ts";
import { driver } from "../../client/support/sql/postgres-driver.ts";
import { type Client, client } from "../../support/http/client.ts";
import { usePostgres } from "../../support/postgres.ts";
import { startService } from "../../support/servers/service.ts";
import { bodiesOf, newQueue } from "../../support/steps/moves.ts";
import { beat, newDatabaseId, outboxOf } from "../../support/steps/outboxes.ts";
import { callCairn } from "../cli/cairn.ts";
import { type Database, LONG, run, startRelay, untilSaid, useDatabase } from "../cli/relay.ts";
import { today, useRelease } from "./release-code.ts";

const release = useRelease("5e856ea7");
/** The service refuses to keep its store on a server with `fsync=off`. */
const store = usePostgres("fsync=on");
const newDatabase = useDatabase("postgres");

// Node loads it, because vitest transforms only files that have a tsconfig.json.
const load = createRequire(`${release}/client/src/`);
const old = { ...load("./index.ts"), ...load("./postgres.ts") };

const services: Awaited<ReturnType<typeof startService>>[] = [];
const urls = { older: "", newer: "" };
let older: Client;
let newer: Client;
beforeAll(async () => {
  const env = { DYNAMODB_ENDPOINT: undefined, SQS_ENDPOINT: undefined, CAIRN_DATABASE: store.url };
  for (const root of [release, today]) services.push(await startService({ root, env }));
  [urls.older, urls.newer] = services.map(({ baseUrl }) => baseUrl) as [string, string];
  [older, newer] = [client(urls.older), client(urls.newer)];
});
afterAll(() => Promise.all(services.map((service) => service.stop())));

const identityOf = async (database: Database) => {
  const [row] = await database.query("select id, turn from cairn_databases");
  return { id: String(row?.id), turn: Number(row?.turn) };
};

function poolOf({ url }: Database): pg.Pool {
  const pool = new pg.Pool({ connectionString: url });
  onTestFinished(() => pool.end());
  return pool;
}

async function expectRelayed(database: Database, c: Client): Promise<void> {
  const queue = await newQueue(c);
  await database.query(`insert into cairn_outbox (queue, body) values ('${queue}', '1')`);
  await expect.poll(() => bodiesOf(c, queue), LONG).toEqual(["1"]);
}

async function ownService(): Promise<CairnService> {
  const service = await startCairn();
  onTestFinished(service.stop);
  return service;
}

it("today's relay and command work with the older service", async () => {
  const database = await newDatabase();
  const env = { DATABASE_URL: database.url, CAIRN_URL: urls.older };
  const relay = startRelay(env, "--recover-seconds", "1");
  await untilSaid(relay, "Cairn relays from");
  await expectRelayed(database, older);
  await expect.poll(async () => (await identityOf(database)).turn, LONG).toBeGreaterThan(3);
  expect(await relay.kill("SIGTERM")).toBe(0);
  expect(relay.output()).not.toMatch(/ (warn|error) /);
  const { id, turn } = await identityOf(database);
  expect((await older.getSession(`db-${id}`)).body.epoch).toBe(turn);
  expect(await outboxOf(newer, id)).toBeUndefined();
  expect(await callCairn(["queues"], env)).toMatchObject({
    code: 0,
    out: expect.stringContaining("Relays were not checked"),
  });
  expect(await callCairn(["relay", "forget"], env)).toMatchObject({ code: 1, err: expect.stringContaining("too old") });
});

it("a relay whose heartbeats reach only the older server is not silent, until they end", async () => {
  const id = newDatabaseId();
  const relay = { periodSeconds: 4 };
  await beat(newer, id, relay);
  const { heardAt = "" } = (await outboxOf(newer, id))?.relay ?? {};
  // The older server has no clock that a test could advance.
  await sleep(Date.parse(heardAt) + 12_000 - Date.now());
  expect((await outboxOf(newer, id))?.relay?.silent).toBe(true);
  await beat(older, id, relay);
  expect((await outboxOf(newer, id))?.relay?.silent).toBe(false);
  // An application's heartbeat must not undo that.
  await beat(newer, id, {});
  expect((await outboxOf(newer, id))?.relay?.silent).toBe(false);
  await expect.poll(async () => (await outboxOf(newer, id))?.relay?.silent, LONG).toBe(true);
});

it.each([
  ["newer", "older"],
  ["older", "newer"],
  ["newer", "newer"],
] as const)("an attach that a proxy sends to the %s and then to the %s server counts once", async (first, second) => {
  const database = await newDatabase();
  await using cairn = new Cairn({ url: urls.newer });
  await using db = await withPostgres(cairn, poolOf(database), { outbox: true, recoverEverySeconds: 0 });
  const { fetch } = globalThis;
  let repeats = 0;
  intercept(({ path, body, headers = {} }) => {
    if (!("cairn-heartbeat" in headers)) return false;
    const send = (server: keyof typeof urls) => fetch(urls[server] + path, { method: "PUT", body, headers });
    repeats++;
    return send(first).then(({ ok }) => (ok ? send(second) : down()));
  });
  for (let i = 0; i < 3; i++) await db.recover();
  const { id, turn } = await identityOf(database);
  expect([repeats, (await newer.getSession(`db-${id}`)).body.epoch]).toEqual([3, turn]);
});

it("the older relay works with today's service, and promises nothing", async () => {
  const [database, { url, advanceTime }] = [await newDatabase(), await ownService()];
  const env = { DATABASE_URL: database.url, CAIRN_URL: url };
  const folder = mkdtempSync(join(tmpdir(), "cairn-release-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  checkOut("5e856ea7", folder, ["cli", "console", "docs/openapi.json"]);
  const relay = run(process.execPath, [`${folder}/cli/cairn.ts`, "relay"], env);
  await untilSaid(relay, "Cairn relays from");
  await expectRelayed(database, client(url));
  expect(await relay.kill("SIGTERM")).toBe(0);
  await advanceTime(120);
  const { id, turn } = await identityOf(database);
  expect((await client(url).getSession(`db-${id}`)).body.epoch).toBe(turn);
  expect(await callCairn(["queues"], env)).toMatchObject({ code: 0 });
});

it("the older client doesn't hide that today's relay is dead", async () => {
  const [database, { url, advanceTime }] = [await newDatabase(), await ownService()];
  await using db = await old.withPostgres(new old.Cairn({ url }), poolOf(database), {
    outbox: true,
    recoverEverySeconds: 0,
  });
  const { id } = await identityOf(database);
  const relay = startRelay({ DATABASE_URL: database.url, CAIRN_URL: url });
  await expect.poll(() => outboxOf(client(url), id), LONG).toHaveProperty("relay");
  await relay.kill();
  for (let i = 0; i < 3; i++) {
    await advanceTime(30);
    await db.recover();
  }
  expect((await outboxOf(client(url), id))?.relay?.silent).toBe(true);
});

it("a recovery makes the calls and writes of the older client, and one statement more", async () => {
  const { url } = await ownService();
  let calls: string[] = [];
  intercept(({ path, pass }) =>
    pass().then((response) => {
      calls.push(`${path.split("/")[1]} ${response.headers.get("consumed-capacity")}`);
      return response;
    }),
  );
  const costOf = async (code: typeof old) => {
    let statements = 0;
    const pool = driver.around(poolOf(await newDatabase()), (_, run) => run().finally(() => statements++));
    await using db = await code.withPostgres(new code.Cairn({ url }), pool, { outbox: true, recoverEverySeconds: 0 });
    await db.recover();
    [calls, statements] = [[], 0];
    await db.recover();
    return { calls: [...calls], statements };
  };
  const before = await costOf(old);
  expect(before.calls).toHaveLength(3);
  expect(await costOf({ Cairn, withPostgres })).toEqual({ calls: before.calls, statements: before.statements + 1 });
});
