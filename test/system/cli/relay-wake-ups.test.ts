// tags: slow needs-pgbouncer
/** A sender on PostgreSQL wakes the relay. `python/tests/test_wake_up.py` has the sender's side. */
import { readFileSync } from "node:fs";
import pg from "pg";
import { expect, it, onTestFinished } from "vitest";
import { listenOn, WakeUps } from "../../../local/relay/wake-ups.ts";
import { useHttpApi } from "../../support/http-api.ts";
import { startPgbouncer, startPostgres, urlOf } from "../../support/servers/postgres.ts";
import { bodiesOf, newQueue } from "../../support/steps/moves.ts";
import { type Database, gateTo, LONG, startRelay, untilSaid, useDatabase } from "./relay.ts";

const service = await useHttpApi();
const newDatabase = useDatabase("postgres");

const LISTENERS =
  "from pg_stat_activity where datname = current_database() and state = 'idle' and query like 'listen%'";
const untilListening = (database: Database) =>
  expect.poll(() => database.query(`select pid ${LISTENERS}`), LONG).toHaveLength(1);

const source = readFileSync(new URL("../../../local/relay/wake-ups.ts", import.meta.url), "utf8");
const WAKE_UP = String(/select pg_notify.*?;/s.exec(source)?.[0]).replaceAll("\n *", "");

it("the documented statement wakes a relay that would not poll for an hour, even during a hand-over", async () => {
  const [database, queue] = [await newDatabase(), await newQueue(service.client)];
  const env = { DATABASE_URL: database.url, CAIRN_URL: service.baseUrl };
  const relay = startRelay(env, "--poll-ms", "3600000", "--recover-seconds", "3600");
  const insert = (body: string) => `insert into cairn_outbox (queue, body) values ('${queue}', '${body}');`;
  const arrived = (...bodies: string[]) => expect.poll(() => bodiesOf(service.client, queue), LONG).toEqual(bodies);
  await untilSaid(relay, "Cairn relays from");
  await untilListening(database);
  // The first recovery ends with a hand-over, which binds the outbox to the store.
  await expect.poll(() => database.query("select id from cairn_outbox_lock"), LONG).toHaveLength(1);
  await database.query(insert("1") + WAKE_UP);
  await arrived("1");

  // This hand-over has read its rows, and waits to write its commit record.
  const blocker = new pg.Client(database.url);
  await blocker.connect();
  onTestFinished(() => blocker.end());
  await blocker.query("begin; lock table cairn.cairn_transactions in share mode");
  await database.query(insert("2") + WAKE_UP);
  const waiting = "select from pg_stat_activity where wait_event = 'relation' and query like 'with recorded%'";
  await expect.poll(() => database.query(waiting), LONG).toHaveLength(1);
  await database.query(insert("3") + WAKE_UP);
  await blocker.query("commit");
  await arrived("1", "2", "3");
  expect(await relay.kill("SIGTERM")).toBe(0);
});

it("wake-ups that keep coming cause no more polls than the usual pace, and a later one counts at once", async () => {
  const slept: number[] = [];
  const wakeUps = new WakeUps(new AbortController().signal, async (ms, signal) => {
    if (!signal?.aborted) slept.push(ms);
  });
  const wakeAndPause = () => {
    wakeUps.wake();
    return wakeUps.pause(500);
  };
  for (let i = 0; i < 7; i++) expect(await wakeAndPause()).toBe(true);
  expect(slept.splice(0)).toEqual([10, 20, 40, 80, 100, 100]);
  expect([await wakeUps.pause(500), await wakeAndPause(), slept]).toEqual([false, true, [100, 400]]);
});

it("listens again after its connection is lost, and gives it back at the stop", async () => {
  const database = await newDatabase();
  const gate = await gateTo(database.url);
  const pool = new pg.Pool({ connectionString: gate.url }).on("error", () => {});
  const stopping = new AbortController();
  let wakeUps = 0;
  const listening = listenOn(pool, { onWakeUp: () => wakeUps++, everyMs: 20, signal: stopping.signal });
  const expectWoken = async () => {
    const before = wakeUps;
    await expect.poll(() => database.query("notify cairn_outbox").then(() => wakeUps), LONG).toBeGreaterThan(before);
  };
  await expectWoken();
  gate.close();
  await expect.poll(() => gate.refusals, LONG).toBeGreaterThan(1);
  gate.open();
  await expectWoken();
  stopping.abort();
  await listening;
  expect(pool.totalCount).toBe(0);
  await pool.end();
});

it("leaves no LISTEN on a connection that a pooler lends to others", async () => {
  const server = await startPostgres("fsync=off");
  onTestFinished(server.stop);
  const pooler = await startPgbouncer(server, { setting: "default_pool_size = 1" });
  onTestFinished(pooler.stop);
  const pool = new pg.Pool({ connectionString: urlOf(pooler) });
  onTestFinished(() => pool.end());
  await listenOn(pool, { onWakeUp() {}, everyMs: 20, signal: new AbortController().signal });
  expect((await pool.query("select pg_listening_channels()")).rows).toEqual([]);
});
