// tags: slow nightly-on-mariadb
/** Each option of a `db` and of its transactions, with each kind of database. */
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { KyselyOptions } from "../../../client/src/databases/postgres/adapters/kysely.ts";
import type { DynamoOptions, DynamoTransaction } from "../../../client/src/dynamodb.ts";
import type { DeadlineOptions, Outgoing, Queue } from "../../../client/src/index.ts";
import type { MysqlOptions } from "../../../client/src/mysql.ts";
import type { PostgresOptions, TransactionOptions } from "../../../client/src/postgres.ts";
import { onlyOnce } from "../support/benches.ts";
import { eventOf } from "../support/events.ts";
import { intercept, unhurried } from "../support/shop.ts";
import { driver } from "../support/sql/database.ts";
import { type Store, useStores } from "./stores.ts";
import { checkOtherFiles, type Elsewhere, rowsOf, type Table } from "./table.ts";

const { cairn, newQueue, open } = useStores();

type Check = (store: Store, queue: Queue) => Promise<void>;

/** A send would use the outbox on MySQL. A timer needs two phases in each database. */
const setTimer = (queue: Queue) => (tx: Outgoing) => tx.schedule(queue, "k", "x", { inSeconds: 3_600 });

/** The commits and the recoveries from now on. A recovery begins with the list of branches. */
function watchSteps(): readonly string[] {
  const steps: string[] = [];
  intercept(({ path }) => {
    if (path === "/dtx") steps.push("recovery");
    if (path.endsWith("/commit")) steps.push("commit");
    return false;
  });
  return steps;
}

type Shared = Pick<PostgresOptions, keyof PostgresOptions & keyof DynamoOptions>;

const shared: Table<Shared & TransactionOptions & DeadlineOptions, Check> = {
  async serverless(store, queue) {
    const steps = watchSteps();
    const db = await open(store, { serverless: true, recoverEverySeconds: 3_600 });
    await db.transaction(setTimer(queue), unhurried);
    // A server would have begun its recovery at the start.
    await expect.poll(() => steps).toContain("recovery");
    expect(steps[0]).toBe("commit");
  },
  async waitUntil(store, queue) {
    const steps = watchSteps();
    const kept: Promise<unknown>[] = [];
    const db = await open(store, { waitUntil: (work) => void kept.push(work), recoverEverySeconds: 3_600 });
    await db.transaction(setTimer(queue), unhurried);
    expect(kept).not.toEqual([]);
    await Promise.all(kept);
    expect(steps).toContain("recovery");
  },
  async recoverEverySeconds(store) {
    const steps = watchSteps();
    await open(store, { recoverEverySeconds: 0.01 });
    // With the default, these would take longer than a poll waits.
    await expect.poll(() => steps.length).toBeGreaterThan(4);
  },
  async onError(store, queue) {
    const onError = vi.fn();
    const failure = new Error("the bank is down");
    const db = await open(store, { onError });
    await queue.send("a");
    const call = (verb: string, path: string, body?: object) => cairn().connection.call(verb, path, { body });
    await db.handler(() => Promise.reject(failure))(await eventOf({ name: queue.name, call }));
    expect(onError.mock.calls).toEqual([[failure]]);
  },
  async withinMs(store) {
    const [reached, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    intercept(({ path, pass }) => {
      if (path !== "/dtx") return false;
      reached.resolve();
      return released.promise.then(pass);
    });
    const db = await open(store, { recoverEverySeconds: 3_600, onError() {} });
    onTestFinished(() => released.resolve());
    await reached.promise;
    const stopped = vi.fn();
    void db.stop({ withinMs: 0 }).then(stopped);
    // With the default, it would wait 30 s for the recovery.
    await expect.poll(() => stopped, { timeout: 25_000 }).toHaveBeenCalled();
  },
  async retries(store, queue) {
    const db = await open(store);
    let runs = 0;
    const conflicting = async (tx: Outgoing): Promise<void> => {
      await setTimer(queue)(tx);
      runs++;
      if (store === "SQL") throw Object.assign(new Error("a conflict"), driver.conflict);
      (tx as DynamoTransaction).check({ Key: { id: "none" }, ConditionExpression: "attribute_exists(id)" });
    };
    await expect(db.transaction(conflicting, { retries: 2 })).rejects.toThrow();
    expect(runs).toBe(3);
  },
  async signal(store, queue) {
    const db = await open(store);
    const aborting = new AbortController();
    const work = (tx: Outgoing) => setTimer(queue)(tx).then(() => aborting.abort(new Error("the caller has left")));
    await expect(db.transaction(work, { signal: aborting.signal })).rejects.toThrow("the caller has left");
    expect(await queue.timer("k")).toBeUndefined();
  },
  async context(store, queue) {
    const db = await open(store);
    const committed = vi.fn();
    // Without a context, the transaction waits only a second for this call.
    intercept(({ path, pass }) => path.endsWith("/commit") && sleep(1_500).then(pass).finally(committed));
    await db.transaction(setTimer(queue), { context: { getRemainingTimeInMillis: () => 200_000 } });
    expect(committed).toHaveBeenCalled();
  },
};

describe.each(["SQL", ...onlyOnce("DynamoDB")] as Store[])("%s", (store) => {
  it.each(rowsOf<Check>(shared))("%s", async (_, check) => check(store, await newQueue()));
});

checkOtherFiles("withPostgres", {
  packs: "coordinator/packs-or-not.test.ts",
  schema: "databases/postgres/schema.test.ts",
  createTables: "databases/postgres/schema.test.ts",
  outbox: "outbox/outbox.test.ts",
  outboxWaitMs: "platforms.test.ts",
  databaseTimeoutMs: "databases/sql/silent-connections.test.ts",
} satisfies Table<Omit<PostgresOptions, keyof Shared>, Elsewhere>);

checkOtherFiles("withMysql", {
  schema: "databases/mysql/tables.test.ts",
  createTables: "databases/mysql/tables.test.ts",
  outboxWaitMs: "platforms.test.ts",
  databaseTimeoutMs: "databases/sql/silent-connections.test.ts",
} satisfies Table<Omit<MysqlOptions, keyof Shared>, Elsewhere>);

checkOtherFiles("withDynamo", {
  table: "databases/dynamodb/dynamodb.test.ts",
  key: "databases/dynamodb/dynamodb.test.ts",
  ttlAttribute: "databases/dynamodb/dynamodb.test.ts",
  prefix: "databases/dynamodb/dynamodb.test.ts",
} satisfies Table<Omit<DynamoOptions, keyof Shared>, Elsewhere>);

checkOtherFiles("fromKysely", {
  pool: "databases/sql/ended-transactions.test.ts",
  isolationLevel: "databases/postgres/adapters.test.ts",
} satisfies Table<KyselyOptions, Elsewhere>);
