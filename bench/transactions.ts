import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { PgBoss } from "pg-boss";
import { fromPool } from "../client/src/adapters/pg.ts";
import { Cairn } from "../client/src/index.ts";
import { withPostgres } from "../client/src/postgres.ts";
import { type PostgresServer, startPostgres } from "../test/support/servers/postgres.ts";
import { startService } from "../test/support/servers/service.ts";
import { stopOnInterrupt } from "./support/interrupt.ts";
import { type Rate, rateOf } from "./support/rate.ts";

/** One way to write a row and send a message together. */
interface Way {
  readonly name: string;
  readonly limits: string;
  transact(): Promise<unknown>;
  /** Starts what works beside the callers. */
  start?(): void;
  /** Messages of committed transactions that are not sent yet. */
  waiting?(): Promise<number>;
  stop(): Promise<void>;
}

const CALLERS = [1, 20] as const;
const insertOrder = "insert into orders (item) values ($1)";
const order = { item: "coffee", note: "x".repeat(250) };

/** Statements and HTTP calls of this process. */
const roundTrips = { statements: 0, calls: 0 };

class CountedClient extends pg.Client {
  override query = ((...given: Parameters<pg.Client["query"]>) => {
    roundTrips.statements += 1;
    return super.query(...given);
  }) as pg.Client["query"];
}

const countCall = (): void => {
  roundTrips.calls += 1;
};

const withCairn = async (pool: pg.Pool, cairn: Cairn): Promise<Way> => {
  const db = await withPostgres(cairn, pool, { recoverEverySeconds: 0 });
  return {
    name: "cairn-client/postgres",
    limits: "needs Cairn when a transaction commits",
    transact: () =>
      db.transaction(async (tx) => {
        await tx.query(insertOrder, [order.item]);
        await tx.send("orders", order);
      }),
    stop: () => db.stop(),
  };
};

const RELAYED_AT_ONCE = 100;
const RELAY_PAUSE_MS = 50;

const withOutbox = async (pool: pg.Pool, cairn: Cairn): Promise<Way> => {
  await pool.query("create table outbox (id bigserial primary key, body jsonb not null)");
  const database = fromPool(pool);
  const queue = cairn.queue("orders");
  const relay = (): Promise<number> =>
    database.transaction(async (client) => {
      const text = `select id, body from outbox order by id limit ${RELAYED_AT_ONCE} for update skip locked`;
      const { rows } = await client.query(text);
      await queue.sendAll(rows.map(({ body }) => ({ body })));
      await client.query("delete from outbox where id = any($1)", [rows.map(({ id }) => id)]);
      return rows.length;
    });
  let isStopped = false;
  const relayAll = async (): Promise<void> => {
    while (!isStopped) if ((await relay()) === 0) await sleep(RELAY_PAUSE_MS);
  };
  let relaying: Promise<void> | undefined;
  return {
    name: "outbox table and relay",
    limits: "sends a message twice when the relay dies before its delete; the relay polls, and sends after the commit",
    transact: () =>
      database.transaction(async (client) => {
        await client.query(insertOrder, [order.item]);
        await client.query("insert into outbox (body) values ($1)", [order]);
      }),
    start: () => {
      relaying = relayAll();
    },
    waiting: async () => (await pool.query("select count(*)::int as count from outbox")).rows[0].count,
    stop: async () => {
      isStopped = true;
      await relaying;
    },
  };
};

const withPgBoss = async (pool: pg.Pool, _: Cairn, { connection }: PostgresServer): Promise<Way> => {
  const boss = new PgBoss({ ...connection, schedule: false });
  boss.on("error", (error) => console.error(error));
  await boss.start();
  await boss.createQueue("orders");
  const database = fromPool(pool);
  return {
    name: "pg-boss",
    limits: "its workers poll the same database, and each needs access to it",
    transact: () =>
      database.transaction(async (client) => {
        await client.query(insertOrder, [order.item]);
        const db = { executeSql: (text: string, values?: unknown[]) => client.query(text, values) };
        await boss.send("orders", order, { db });
      }),
    stop: () => boss.stop({ graceful: false }),
  };
};

/** Measures a transaction with one row and one message, done in three ways, with one caller and with many. */
export const measureTransactions = async (print: (line: string) => void, secondsEach = 5): Promise<void> => {
  const service = await startService({ env: { DYNAMODB_ENDPOINT: undefined, SQS_ENDPOINT: undefined } });
  const postgres = await startPostgres();
  const pool = new pg.Pool({ ...postgres.connection, max: Math.max(...CALLERS) + 1, Client: CountedClient });
  // Connections that are still closing break when the server stops.
  pool.on("error", () => {});
  let way: Way | undefined;
  const stop = stopOnInterrupt(async () => {
    await way?.stop();
    await pool.end();
    await postgres.stop();
    await service.stop();
  });
  try {
    const cairn = new Cairn({ url: service.baseUrl });
    await cairn.queue("orders").create();
    await pool.query("create table orders (id bigserial primary key, item text not null)");
    print(`A transaction with one row and one message, ${secondsEach} s each. PostgreSQL runs with fsync.`);
    print(lineOf("", ["callers", "a second", "p50 ms", "p99 ms", "not sent"], "statements + HTTP calls"));
    const limits: string[] = [];
    for (const begin of [withCairn, withOutbox, withPgBoss]) {
      way = await begin(pool, cairn, postgres);
      const trips = await roundTripsOf(way);
      way.start?.();
      for (const callers of CALLERS) {
        const rate = await rateOf(Array<Way["transact"]>(callers).fill(way.transact), secondsEach);
        const waiting = (await way.waiting?.()) ?? 0;
        print(lineOf(way.name, [String(callers), ...figuresOf(rate), String(waiting)], trips));
      }
      limits.push(`${way.name}: ${way.limits}.`);
      // Its background work would slow down the next.
      await way.stop();
      way = undefined;
    }
    for (const line of limits) print(line);
  } finally {
    await stop();
  }
};

/** Those that the caller of a transaction waits for. */
const roundTripsOf = async (way: Way): Promise<string> => {
  // The first transaction also opens connections and fills caches.
  await way.transact();
  Object.assign(roundTrips, { statements: 0, calls: 0 });
  subscribe("undici:request:create", countCall);
  await way.transact();
  unsubscribe("undici:request:create", countCall);
  return `${roundTrips.statements} + ${roundTrips.calls}`;
};

const figuresOf = ({ perSecond, p50Ms, p99Ms }: Rate): readonly string[] =>
  [perSecond, p50Ms, p99Ms].map((figure) => figure.toFixed(1));

const lineOf = (name: string, figures: readonly string[], trips: string): string =>
  `${name.padEnd(24)}${figures.map((figure) => figure.padStart(10)).join("")}${trips.padStart(26)}`;
