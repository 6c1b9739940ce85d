// tags: slow needs-pgbouncer nightly-on-newest-postgres
/** With the store in the same database, one statement stores the messages of the outbox's rows, and deletes those. */
import pg from "pg";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { outboxOf } from "../../../client/src/postgres.ts";
import { openPostgres } from "../../../local/storage/postgres/open.ts";
import { putHold } from "../../../shared/records/format.ts";
import { startPgbouncer, startStandby } from "../../support/servers/postgres.ts";
import { makeSynchronous, startWire, useDatabase } from "../postgres/rig.ts";
import { open } from "./opening.ts";
import { useApplications } from "./rig.ts";

const newApp = await useApplications();
const replicated = await useDatabase("synchronous_commit=off");

/** Only a flush hands over. The first one binds the outbox to the store. */
async function start(pool: pg.Pool) {
  const log: string[] = [];
  const opened = await open(pool, {
    outbox: true,
    recoverEverySeconds: 0,
    log: (line, level) => level === "info" || log.push(line),
  });
  const send = (body: unknown, more = {}, queue = "jobs") => outboxOf(pool).send(queue, body, more);
  await opened.cairn.queue("first").declare();
  for (const body of ["binds", "forgets that branch"]) await send(body, {}, "first").then(() => opened.db.flush());
  const calls = vi.spyOn(opened.cairn.connection, "call");
  const prepares = () => calls.mock.calls.filter(([, path]) => path.endsWith("/prepare")).length;
  /** Runs after the next hand-over has read its rows. */
  const beforeMove = (act: () => Promise<unknown>) => {
    const sql = opened.cairn.connection.storeSql ?? expect.unreachable("the store is not in PostgreSQL");
    const { send: move } = sql;
    vi.spyOn(sql, "send").mockImplementationOnce((...given) => act().then(() => move(...given)));
  };
  return { ...opened, pool, log, send, prepares, beforeMove };
}

const upTo = (length: number) => Array.from({ length }, (_, n) => n);

it("a quiet hand-over claims with one prepared statement, moves with another, and has no branch", async () => {
  // The store's connections keep the method that they were made with.
  const query = vi.spyOn(pg.Client.prototype, "query");
  const { db, send, bodies, prepares, errors } = await start((await newApp()).pool);
  await send(1).then(() => db.flush());
  await send(2, { key: "k" });
  query.mockClear();
  await db.flush();
  const texts = query.mock.calls.map(([given]: readonly unknown[]) => String(Object(given).text ?? given));
  query.mockRestore();

  expect(texts.filter((text) => /EXECUTE write_beside/.test(text))).toHaveLength(2);
  expect(texts.filter((text) => /^begin/i.test(text))).toEqual([]);
  expect([await bodies(), prepares(), errors]).toEqual([[1, 2], 0, []]);
  expect(await db.outbox()).toMatchObject({ waiting: 0 });
});

it("keeps a message's time", async () => {
  const { db, jobs, send, prepares } = await start((await newApp()).pool);
  const at = new Date(Date.now() + 3_600_123);
  await send("later", { at });
  await db.flush();

  const [message] = await Array.fromAsync(jobs.messages({ state: "delayed" }));
  expect([new Date(message?.availableAt ?? 0), prepares()]).toEqual([at, 0]);
});

it("drops duplicates, keeps large bodies, and gives each round a record", async () => {
  const { cairn, db, send, bodies, prepares } = await start((await newApp()).pool);
  const large = "é".repeat(200_000);
  for (const body of [large, "duplicate"]) await send(body, { deduplicationId: "d" }).then(() => db.flush());
  expect(await bodies()).toEqual([large]);

  await cairn.queue("many").declare();
  await db.transaction((tx) => Promise.all(upTo(60).map((n) => tx.send("many", n))));
  await db.flush();
  const round = async (maxMessages: number) => {
    const body = { maxMessages, ahead: true };
    const answer = await cairn.connection.call<{ deliveries: unknown[] }>("POST", "/queues/many/deliveries", { body });
    return answer.deliveries.length;
  };
  // The second round ends before the second record.
  expect([await round(10), await round(25), await round(25), prepares()]).toEqual([10, 15, 25, 0]);
});

it("leaves a missing queue, an exchange, an invalid row and too many groups to two phases", async () => {
  const { pool, cairn, db, send, bodies } = await start((await newApp()).pool);
  await cairn.connection.call("PUT", "/exchanges/amq.topic/bindings", { body: { queue: "jobs", bindingKey: "k" } });
  await outboxOf(pool).publish("amq.topic", "k", "published");
  await db.flush();
  await db.transaction((tx) => Promise.all(upTo(120).map((n) => tx.send("jobs", n, { group: `${n}` }))));
  await db.flush();
  await send("waits", {}, "missing");
  await pool.query("insert into cairn.cairn_outbox (queue) values ('jobs')");
  await send("last");

  await expect(db.flush()).rejects.toThrow("rows remain");
  expect(await db.outbox()).toMatchObject({ waiting: 1, setAside: 1 });
  expect((await bodies()).toSorted()).toEqual([...upTo(120), "last", "published"].toSorted());
});

it("writes nothing to a held store", async () => {
  const { now } = Date;
  const clock = vi.spyOn(Date, "now");
  onTestFinished(() => clock.mockRestore());
  const { pool, url } = await newApp();
  const { db, send, bodies } = await start(pool);
  const storage = await openPostgres({ url, setting: "database", table: "cairn", allowFsyncOff: true }, () => {});
  onTestFinished(storage.close);
  const hold = { sinceMs: Date.now(), unsureUntilMs: 0, isNew: false };
  await storage.store().commit([putHold(hold, undefined, Date.now())]);
  // The service reads its hold every 30 s.
  clock.mockImplementation(() => now() + 31_000);
  await send("waits");

  await expect(db.flush({ withinMs: 2_000 })).rejects.toThrow("was not handed over");
  expect([await bodies(), (await db.outbox()).waiting]).toEqual([[], 1]);
});

it("takes two phases if the store is in another database", async () => {
  const [{ pool }, { embed, pool: ofStore }] = await Promise.all([newApp(), newApp()]);
  // It has an outbox of the same name.
  await open(ofStore, { recoverEverySeconds: 0 }).then(({ db }) => db.flush());
  await outboxOf(ofStore).send("jobs", "of the other database");
  const { db, bodies } = await open(pool, { service: await embed(), recoverEverySeconds: 0 });
  for (const n of [1, 2])
    await outboxOf(pool)
      .send("jobs", n)
      .then(() => db.flush());

  expect(await bodies()).toEqual([1, 2]);
});

describe("another hand-over", () => {
  it("that takes the rows first leaves no duplicate, and no wrong count", async () => {
    const { pool, newPool } = await newApp();
    const { db, jobs, send, bodies, beforeMove } = await start(pool);
    const other = await open(newPool(), { recoverEverySeconds: 0 });
    await send(1, { group: "g" });
    beforeMove(() => other.db.flush());
    await db.flush();

    expect(await bodies()).toEqual([1]);
    expect(await jobs.stats()).toMatchObject({ available: 1 });
  });

  it("in two phases is not overtaken before its commit", async () => {
    const { pool, newPool } = await newApp();
    const { db, send, bodies, prepares } = await start(pool);
    const other = await open(newPool(), { recoverEverySeconds: 0 });
    const [reached, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const call = other.cairn.connection.call.bind(other.cairn.connection);
    other.cairn.connection.call = async (method, path, options) => {
      if (path.endsWith("/commit")) await Promise.all([reached.resolve(), resumed.promise]);
      return call(method, path, options);
    };
    await send(1, { group: "g" });
    // An exchange needs two phases.
    await outboxOf(pool).publish("amq.topic", "nowhere", "dropped");
    const flushing = other.db.flush();
    await reached.promise;
    await send(2, { group: "g" });
    await db.flush().finally(resumed.resolve);
    await flushing;

    expect([await bodies(), prepares()]).toEqual([[1, 2], 0]);
  });

  it("of a frozen process leaves the newer rows that have got its ids", async () => {
    const { pool, db, send, bodies, beforeMove } = await start((await newApp()).pool);
    await pool.query("truncate cairn.cairn_outbox restart identity");
    await pool.query(
      "insert into cairn.cairn_outbox (queue, body, created_at) values ('jobs', '1', now() - interval '1 s')",
    );
    // As a failover does that loses the row.
    beforeMove(() => pool.query("truncate cairn.cairn_outbox restart identity").then(() => send(2)));
    await db.flush();

    expect(await bodies()).toEqual([2]);
  });
});

describe("a trouble of the outbox is no outage of the store", () => {
  it("a migration locks it", async () => {
    const { pool, db, jobs, send, bodies, log, beforeMove } = await start((await newApp()).pool);
    const locker = await pool.connect();
    onTestFinished(() => locker.release(true));
    await send(2);
    beforeMove(() => locker.query("begin; lock cairn.cairn_outbox"));
    const flushing = db.flush();
    const ownWait = "select from pg_stat_activity where wait_event = 'relation' and application_name <> 'cairn'";
    await expect.poll(async () => (await pool.query(ownWait)).rowCount).toBe(1);
    await jobs.send(1);
    await locker.query("commit");
    await flushing;

    expect([await bodies(), log]).toEqual([[1, 2], []]);
  });

  it("a trigger keeps its rows, so none is sent", async () => {
    const { pool, db, jobs, send, log } = await start((await newApp()).pool);
    await pool.query(`create function keep() returns trigger language plpgsql as 'begin return null; end';
                      create trigger keep before delete on cairn.cairn_outbox for each row execute function keep()`);
    await send("kept");

    await expect(db.flush({ withinMs: 2_000 })).rejects.toThrow();
    expect([await jobs.stats(), log]).toMatchObject([{ available: 0 }, []]);
  });
});

it("through a pooler, processes that race send each row once and in order", async () => {
  const { server, newPool } = await newApp();
  const pooler = await startPgbouncer(server);
  onTestFinished(pooler.stop);
  // Each name makes a service of its own.
  const first = await start(newPool(pooler.connection));
  const second = await start(newPool({ ...pooler.connection, host: "localhost" }));
  for (const n of upTo(20)) {
    await first.send(n, { group: "g" });
    await Promise.all([first.db.flush(), second.db.flush()]);
  }

  expect([await first.bodies(), first.errors, second.errors]).toEqual([upTo(20), [], []]);
  expect(first.prepares() + second.prepares()).toBeLessThan(20);
});

it("sends nothing twice if the statement's answer is lost", async () => {
  const { server, newPool } = await newApp();
  const wire = await startWire(server);
  const { db, send, bodies } = await start(newPool(wire.server.connection));
  await send("x".repeat(2_000));
  wire.loseAnswerTo(/claimed as/);
  await db.flush();

  expect(await bodies()).toEqual(["x".repeat(2_000)]);
});

it("waits for the synchronous standby, whatever the database's default is", async () => {
  const link = await startWire(replicated.server);
  const standby = await startStandby(link.server);
  onTestFinished(standby.stop);
  await makeSynchronous(replicated.server);
  const pool = new pg.Pool(replicated.server.connection);
  onTestFinished(() => pool.end());
  const { db, send, bodies, prepares, beforeMove } = await start(pool);
  await send(1, { deduplicationId: "d" }).then(() => db.flush());
  // A duplicate takes no position, so the hand-over's statement is the only write.
  await send(2, { deduplicationId: "d" });
  beforeMove(async () => link.pause());
  const flushing = db.flush();
  const waits = "select from pg_stat_activity where wait_event = 'SyncRep' and query ~ 'write_beside|claimed as'";
  await expect.poll(() => replicated.sql(waits)).toHaveLength(1);
  link.resume();
  await flushing;

  expect([await bodies(), prepares()]).toEqual([[1], 0]);
});
