// tags: slow nightly-on-mariadb
/** An error with the code of an outage excuses an attempt only if it has struck the job's own transaction. */
import { ProvisionedThroughputExceededException } from "@aws-sdk/client-dynamodb";
import { expect, it, onTestFinished } from "vitest";
import { withDynamo } from "../../../client/src/dynamodb.ts";
import type { Message } from "../../../client/src/index.ts";
import type { PushHandler, Transaction } from "../../../client/src/postgres.ts";
import { useDynamo } from "../support/dynamo.ts";
import { eventOf } from "../support/events.ts";
import { useInlineService } from "../support/inline-service.ts";
import { insert, type Shop, useShops } from "../support/shop.ts";
import { allAdapters } from "../support/sql/adapters.ts";
import { byDialect, isPostgres } from "../support/sql/database.ts";
import { postgresOnly } from "../support/sql/server.ts";
import { endOwnConnection } from "../support/sql/statements.ts";

const newShop = useShops(useInlineService());
const dynamo = useDynamo();

/** A pushed function says in its answer how it has judged a failure. */
const verdictOf = async (shop: Shop, handler: PushHandler) => {
  await shop.queue.send("a");
  const { batchItemFailures, cairn } = await handler(await eventOf(shop));
  expect(batchItemFailures).toHaveLength(1);
  return cairn === undefined ? "counted" : "excused";
};
const noRetry = { retryDelaySeconds: 3_600 };

const raise = (code: string) => `do 'begin raise sqlstate ''${code}''; end'`;
const fullDisk = byDialect({ postgres: raise("53100"), mysql: "signal sqlstate 'HY000' set mysql_errno = 1021" });

it.for(Object.keys(allAdapters))("%s: only the faults of a job's own connection are excused", async (title) => {
  const shop = await newShop();
  const orm = await (allAdapters[title] as (typeof allAdapters)[string])(shop);
  const db = await shop.open<unknown>({}, orm.pool ?? orm.database);
  const other = shop.newPool();
  const after = (work: (tx: Transaction<unknown>) => unknown) =>
    verdictOf(
      shop,
      db.handler((_, tx) => work(tx), noRetry),
    );

  expect(await after(() => other.query(fullDisk))).toBe("counted");
  expect(await after(() => other.query(endOwnConnection))).toBe("counted");
  if (isPostgres) {
    expect(await after((tx) => tx.query("select $1::text, $2::text", ["one"]))).toBe("counted");
    // A foreign table's server is down, and a statement needs too much space.
    for (const code of ["08006", "53400"]) expect(await after((tx) => tx.query(raise(code)))).toBe("counted");
  }
  expect(await after((tx) => tx.query(fullDisk))).toBe("excused");
  expect(await after((tx) => tx.query(endOwnConnection))).toBe("excused");
});

it("neither part of a long job runs again for the fault of another connection", async () => {
  const shop = await newShop();
  const db = await shop.open();
  let runs = 0;
  const fail = async () => {
    runs++;
    await shop.admin.query(fullDisk);
    return () => {};
  };
  expect(await verdictOf(shop, db.longHandler(fail, noRetry))).toBe("counted");
  expect(
    await verdictOf(
      shop,
      db.longHandler(() => fail, noRetry),
    ),
  ).toBe("counted");
  expect(runs).toBe(2);
});

postgresOnly.it("a job with one attempt and a parameter too few runs once", async () => {
  const { open, queue, quick, errors, expectEmpty } = await newShop({ maxDeliveries: 1 });
  await queue.send("a");
  await using _ = (await open()).consume(queue, (_, tx) => tx.query("select $1::text, $2::text", ["one"]), quick);
  await expectEmpty();
  expect(errors).toEqual([expect.stringContaining("supplies 1 parameters")]);
});

postgresOnly.it("a read-only connection is excused even after a rollback to a savepoint", async () => {
  const shop = await newShop();
  const handler = (await shop.open()).handler(async (_, tx) => {
    await tx.query("set transaction read only");
    await tx.query("savepoint nested");
    await tx.query(insert, ["a"]).finally(() => tx.query("rollback to savepoint nested"));
  });
  expect(await verdictOf(shop, handler)).toBe("excused");
});

postgresOnly.it("DynamoDB: a throttled read is excused, but not the throttling of another service", async () => {
  const shop = await newShop();
  await dynamo.createTable(shop.name);
  const db = await withDynamo(shop.cairn, dynamo.client(), { table: shop.name, recoverEverySeconds: 0, onError() {} });
  onTestFinished(() => db.stop());
  const after = (error: Error) =>
    verdictOf(
      shop,
      db.handler(() => Promise.reject(error), noRetry),
    );
  const fields = { message: "slow down", $metadata: { httpStatusCode: 400 } };

  expect(await after(Object.assign(new Error(), fields, { name: "ThrottlingException" }))).toBe("counted");
  expect(await after(new ProvisionedThroughputExceededException(fields))).toBe("excused");
});

it("a handler without a transaction is excused only for the outage's own errors, and its consumer goes on", async () => {
  const shop = await newShop();
  const pool = shop.newPool({ user: await shop.createUser() });
  const db = await shop.open({}, pool);
  const attempts: Record<string, number[]> = { writes: [], mails: [] };
  const allowWrites = await shop.refuseWrites();
  await shop.queue.sendAll([{ body: "writes" }, { body: "mails" }]);
  const handle = async ({ body, deliveryCount }: Message): Promise<void> => {
    const runs = attempts[String(body)]?.push(deliveryCount);
    if (runs === 1 && body === "mails") throw new Error("no such address");
    if (runs === 1) await db.transaction((tx) => tx.query(insert, ["a"]));
  };
  await using _ = shop.queue.consume(handle, { ...shop.quick, retryDelaySeconds: 0 });

  await expect.poll(() => attempts).toEqual({ writes: [1, 1], mails: [1, 2] });
  await allowWrites();
  await shop.expectEmpty();
});
