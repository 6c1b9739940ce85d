import { describe, expect, test } from "vitest";
import { deferred } from "../../support/http/client.ts";
import { useInProcessService } from "../../support/in-process.ts";
import { unique } from "../../support/names.ts";
import { bodiesOf, drain, expectOk, newQueue, take } from "../../support/steps/moves.ts";
import { allRecords } from "../../support/tables/all-records.ts";
import { commitsOn, holdCalls } from "../../support/tables/held-calls.ts";

const service = useInProcessService();

describe("Two workers that execute the same command", () => {
  test("complete it with the first one's answer, although the second finds the queue full", async () => {
    const one = await service.process("one");
    await one.restart();
    const c = one.client;
    const name = unique("session");
    const exchange = unique("exchange");
    expectOk(await c.declareExchange(exchange, { type: "fanout" }), 201);
    const stored = await newQueue(c, [], { messageDurability: "always", maxMessages: 1 });
    const sent = await newQueue(c, [], { messageDurability: "never" });
    for (const queue of [stored, sent]) expectOk(await c.bind(exchange, { queue }), 201);
    deferred(await (await c.attached(name)).later.publish(exchange, [{ body: "1" }]));
    const begun: number[] = [];
    const held = holdCalls(one, ({ request: { lambda, number }, index, operation, input }) => {
      if (lambda !== "worker/commands") return undefined;
      if (index === 0 && begun.length < 2) begun.push(number);
      if (operation === "SendMessageBatch") return "the first has stored its message, and sends the other";
      const readsCapacity = operation === "GetItem" && JSON.stringify(input).includes('"CAPACITY#');
      return readsCapacity && number === begun[1] ? "the second reads the free capacity" : undefined;
    });
    const worked = one.runWorker("twice at once");
    await held.held("the first has stored its message, and sends the other");
    await held.held("the second reads the free capacity");
    held.release("the second reads the free capacity");
    await expect
      .poll(async () => expectOk(await c.completions(name)).completions.length, { timeout: 1_000 })
      .toBe(1)
      .catch(() => {});
    held.release("the first has stored its message, and sends the other");
    await worked;
    expect(expectOk(await c.completions(name)).completions).toMatchObject([{ commandId: "1", status: 201 }]);
    expect(await bodiesOf(c, stored)).toEqual(["1"]);
    expect(await bodiesOf(c, sent)).toEqual(["1"]);
  });

  test("dead-letter its message once, and leave no second copy of the body", async () => {
    const one = await service.process("one");
    await one.restart(await service.newTable());
    const c = one.client;
    const dead = await newQueue(c);
    const queue = await newQueue(c, ["b".repeat(3_000)], { deadLetterQueue: dead });
    const ids = (await take(c, queue, 1)).map(({ deliveryId }) => deliveryId);
    deferred(await (await c.attached(unique("session"))).later.reject(ids));
    const commits: number[] = [];
    const held = holdCalls(one, (call) => {
      if (call.request.lambda !== "worker/commands" || !commitsOn(call, dead)) return undefined;
      commits.push(call.request.number);
      return commits.length === 1 ? "the first commits" : "the second commits";
    });
    const worked = one.runWorker("twice at once");
    await held.held("the first commits");
    await held.held("the second commits");
    held.release("the first commits");
    held.release("the second commits");
    await worked;
    expect(await chunks()).toBe(1);
    expect(await drain(c, dead)).toHaveLength(1);
    expect(await chunks()).toBe(0);
  });
});

const chunks = async (): Promise<number> => {
  const records = await allRecords(service.store());
  return records.filter(({ pk }) => String(pk).startsWith("PAYLOAD#")).length;
};
