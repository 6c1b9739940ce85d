// tags: slow
/** A misspelled option is refused before its call does anything. */
import pg from "pg";
import { expect, it, onTestFinished, vi } from "vitest";
import { fromKysely } from "../../../client/src/databases/postgres/adapters/kysely.ts";
import { withDynamo } from "../../../client/src/dynamodb.ts";
import { Cairn } from "../../../client/src/index.ts";
import { columnsOf } from "../../../client/src/outbox/rows.ts";
import { tables } from "../../../client/src/postgres.ts";
import { startCairn } from "../../../local/index.ts";
import { useShops } from "../support/shop.ts";

const newShop = useShops();

it("a wrong option of a message or a wrong setting is refused with the nearest name, and changes nothing", async () => {
  await expect(startCairn({ secret: {} } as object)).rejects.toThrow("has no option 'secret': did you mean secrets?");
  const service = await startCairn();
  onTestFinished(() => service.stop());
  const cairn = new Cairn({ url: service.url });
  const queue = cairn.queue("orders");
  await queue.declare();
  const cases: [() => Promise<unknown>, string][] = [
    [() => queue.send(1, { delay: 5 } as object), "messages[0].delay is not a known field: did you mean delaySeconds?"],
    [() => cairn.transaction((tx) => tx.send(queue, 1, { groupId: "g" } as object)), "did you mean group?"],
    [() => cairn.exchange("amq.topic").publish("a", 1, { ttl: 5 } as object), "did you mean ttlSeconds?"],
    [() => queue.declare({ maxDelivery: 3 } as object), "did you mean maxDeliveries?"],
    [() => queue.change({ rateLimit: { messages: 1, second: 1 } } as object), "did you mean seconds?"],
    [() => queue.change({ push: { batchsize: 1 } } as object), "did you mean batchSize?"],
    [() => queue.delete({ ifempty: true } as object), "did you mean ifEmpty?"],
    [async () => columnsOf({ queue: "orders" }, { body: "1", header: {} } as never), "did you mean headers?"],
  ];
  for (const [call, cause] of cases) await expect.soft(call()).rejects.toThrow(cause);

  expect(await queue.stats()).toMatchObject({ enqueued: 0 });
});

it.each([
  [{ baseUrl: "http://127.0.0.1:1" }, "'baseUrl': did you mean url?"],
  [{ URL: "http://127.0.0.1:1" }, "'URL': did you mean url?"],
  [{ retryForSeconds: 3 }, "'retryForSeconds': did you mean retryForMs?"],
  [{ tokn: "secret" }, "'tokn': did you mean token?"],
  [{ toString: 1 }, "'toString': its options are { url, retryForMs, credentials, token, region }"],
])("new Cairn(%j) is refused, without the value", (options, end) => {
  expect(() => new Cairn(options as never)).toThrow(new TypeError(`new Cairn() has no option ${end}`));
});

it("each call refuses an unknown option, and does nothing", async () => {
  const { name, cairn, queue, open, bodies } = await newShop();
  const [db, work] = [await open(), vi.fn()];
  const { value: delivery } = await queue.send("tea").then(() => queue.deliveries().next());
  const cases: [() => unknown, string | RegExp][] = [
    [() => open({ outBox: true } as never), "withPostgres() has no option 'outBox': did you mean outbox?"],
    [() => db.transaction(work, { isolationLevel: "serializable" } as never), /'isolationLevel': .*set transaction/],
    [() => cairn.queue(name, { shema: {} } as never), "cairn.queue() has no option 'shema': did you mean schema?"],
    [() => queue.deliveries({ lease: 5 } as never), "deliveries() has no option 'lease': did you mean leaseSeconds?"],
    [() => delivery.release({ delay: 60 }), "release() has no option 'delay': did you mean delaySeconds?"],
    [() => db.consume(name, work, { batchSize: 5 } as never), "consume() has no option batchSize: call consumeBatch()"],
    [() => db.consume(name, work, { concurency: 2 } as never), "has no option 'concurency': did you mean concurrency?"],
    [() => db.stop(5_000 as never), "stop() takes no number as its options: its options are { withinMs }"],
    [() => db.handler(work, { retryDelay: 3 } as never), "'retryDelay': did you mean retryDelaySeconds?"],
    [() => cairn.exchange(name, { type: "topic" } as never), "'type': its options are { schema, serialize }"],
    [() => tables("cairn", { outboxes: true } as never), "tables() has no option 'outboxes': did you mean outbox?"],
    [() => fromKysely({} as never, { isolation: "serializable" } as never), "did you mean isolationLevel?"],
    [() => withDynamo(cairn, new pg.Pool() as never, { tableName: "orders" } as never), "did you mean table?"],
  ];
  for (const [call, text] of cases) await expect.soft(Promise.try(call)).rejects.toThrow(text);

  await delivery.accept();
  expect([work.mock.calls, await bodies()]).toEqual([[], []]);
});

it("the advice for an isolation level works, and an option that is undefined counts as absent", async () => {
  const { name, open } = await newShop();
  const db = await open({ outbox: true, recoverEverySeconds: 0, isolation: undefined } as never);
  const level = await db.transaction(
    async (tx) => {
      await tx.query("set transaction isolation level serializable");
      await tx.send(name, "coffee");
      return (await tx.query("show transaction_isolation")).rows[0].transaction_isolation;
    },
    { retries: 1 },
  );
  await db.flush({ withinMs: 30_000 });
  expect(level).toBe("serializable");
});

it("an unknown option is refused where ignoring it would change or delete messages", async () => {
  const { name, cairn, bodies } = await newShop();
  const queue = cairn.queue(name);
  await queue.send("coffee");
  await expect(queue.send("tea", { delay: 5 } as never)).rejects.toThrow("delay");
  await expect(queue.purge(undefined, { status: "retrying" } as never)).rejects.toThrow("status");
  await expect(queue.messages({ status: "retrying" } as never).next()).rejects.toThrow("status");
  expect(await bodies()).toEqual(["coffee"]);
});
