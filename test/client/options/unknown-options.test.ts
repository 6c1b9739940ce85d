// tags: slow
/** A misspelled option stops no program, but its developer hears of it. */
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

const watchWarnings = () => {
  const spy = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => spy.mockRestore());
  return () =>
    spy.mock.calls.filter(([, options]) => Object(options).code === "CAIRN_UNKNOWN_OPTION").map(([text]) => text);
};

it("a wrong option of a message or a wrong setting is refused with the nearest name, and changes nothing", async () => {
  const warnings = watchWarnings();
  const service = await startCairn({ secret: {} } as object);
  onTestFinished(() => service.stop());
  const cairn = new Cairn({ url: service.url });
  const queue = cairn.queue("orders");
  await queue.create();
  const cases: [() => Promise<unknown>, string][] = [
    [() => queue.send(1, { delay: 5 } as object), "messages[0].delay is not a known field: did you mean delaySeconds?"],
    [() => cairn.transaction((tx) => tx.send(queue, 1, { groupId: "g" } as object)), "did you mean group?"],
    [() => cairn.exchange("amq.topic").publish("a", 1, { ttl: 5 } as object), "did you mean ttlSeconds?"],
    [() => queue.create({ maxDelivery: 3 } as object), "did you mean maxDeliveries?"],
    [() => queue.change({ rateLimit: { messages: 1, second: 1 } } as object), "did you mean seconds?"],
    [() => queue.change({ push: { batchsize: 1 } } as object), "did you mean batchSize?"],
    [() => queue.delete({ ifempty: true } as object), "did you mean ifEmpty?"],
    [async () => columnsOf({ queue: "orders" }, { body: "1", header: {} } as never), "did you mean headers?"],
  ];
  for (const [call, cause] of cases) await expect.soft(call()).rejects.toThrow(cause);

  expect(await queue.stats()).toMatchObject({ enqueued: 0 });
  expect(warnings()).toEqual(["startCairn() ignores the unknown option 'secret': did you mean secrets?"]);
});

it.each([
  [{ baseUrl: "http://127.0.0.1:1" }, "'baseUrl': did you mean url?"],
  [{ URL: "http://127.0.0.1:1" }, "'URL': did you mean url?"],
  [{ retryForSeconds: 3 }, "'retryForSeconds': did you mean retryForMs?"],
  [{ tokn: "secret" }, "'tokn': did you mean token?"],
  [{ toString: 1 }, "'toString': its options are { url, retryForMs, credentials, token, region }"],
])("new Cairn(%j) warns once, without the value", (options, end) => {
  const warnings = watchWarnings();
  for (let i = 0; i < 2; i++) new Cairn(options as never);
  expect(warnings()).toEqual([`new Cairn() ignores the unknown option ${end}`]);
});

it("each call with options warns, and does its work", async () => {
  const warnings = watchWarnings();
  const { name, cairn, open, bodies } = await newShop();
  const db = await open({ outBox: true } as never);
  await db.transaction((tx) => tx.send(name, "coffee"), { isolationLevel: "serializable" } as never);
  await expect.poll(bodies).toEqual(["coffee"]);
  const queue = cairn.queue(name, { shema: {} } as never);
  for await (const message of queue.deliveries({ lease: 5 } as never)) {
    await message.release({ delay: 60 } as never);
    break;
  }
  const handled = vi.fn();
  const consumer = db.consume(name, handled, { concurency: 2, batchSize: 5, waitSeconds: 1 } as never);
  await expect.poll(() => handled.mock.calls.length).toBe(1);
  await consumer.stop(5_000 as never);
  db.handler(handled, { retryDelay: 3 } as never);
  cairn.exchange(name, { type: "topic" } as never);
  tables("cairn", { outboxes: true } as never);
  fromKysely({} as never, { isolation: "serializable" } as never);
  await expect(withDynamo(cairn, new pg.Pool() as never, { tableName: "orders" } as never)).rejects.toThrow();

  expect(warnings()).toEqual([
    "withPostgres() ignores the unknown option 'outBox': did you mean outbox?",
    expect.stringMatching(/^transaction\(\) ignores the unknown option 'isolationLevel': .*set transaction isolation/),
    "cairn.queue() ignores the unknown option 'shema': did you mean schema?",
    "deliveries() ignores the unknown option 'lease': did you mean leaseSeconds?",
    "release() ignores the unknown option 'delay': did you mean delaySeconds?",
    "consume() ignores batchSize: call consumeBatch()",
    "a consumer ignores the unknown option 'concurency': did you mean concurrency?",
    "stop() ignores an argument of the type number: its options are { withinMs }",
    "db.handler() ignores the unknown option 'retryDelay': did you mean retryDelaySeconds?",
    "cairn.exchange() ignores the unknown option 'type': its options are { schema, serialize }",
    "tables() ignores the unknown option 'outboxes': did you mean outbox?",
    "fromKysely() ignores the unknown option 'isolation': did you mean isolationLevel?",
    "withDynamo() ignores the unknown option 'tableName': did you mean table?",
  ]);
});

it("the advice for an isolation level works, and correct options cause no warning", async () => {
  const warnings = watchWarnings();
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
  expect([level, warnings()]).toEqual(["serializable", []]);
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
