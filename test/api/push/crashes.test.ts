// tags: not-on-postgres-store
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { messagesOf, type Pushed, pushing } from "./simulated.ts";

test("a message that ends a function's process gets its last call alone, and is the only dead letter", async () => {
  const handled: string[] = [];
  const invoke = async (records: readonly Pushed[]) => {
    if (records.some(({ body }) => body === "2")) return { kind: "failed", reason: "Runtime.ExitError" } as const;
    handled.push(...records.map(({ body }) => body));
    return { result: undefined };
  };
  await pushing({ invoke }, { maxDeliveries: 3 }, async ({ send, until, call, bodiesOn }) => {
    await send(messagesOf(40));
    await until(async () => {
      const { settled, deadLettered } = (await call("GET", "/queues/orders")).stats;
      return Number(settled) + Number(deadLettered) === 40;
    });
    expect(await bodiesOn("failed")).toEqual(["2"]);
    expect(handled).toHaveLength(39);
  });
});

test("a message that a webhook refuses shows why, and is pushed at once when its delay is ended", async () => {
  let status = 422;
  await pushing({ post: async () => new Response(null, { status }) }, { maxDeliveries: 9 }, async (orders) => {
    const retrying = async () => (await orders.call("GET", "/queues/orders/messages?state=retrying")).messages;
    await orders.send(messagesOf(1));
    await orders.until(async () => (await retrying())[0]?.lastFailure?.deliveryCount === 4);
    expect(await retrying()).toMatchObject([{ lastFailure: { reason: "the webhook answered 422" } }]);
    status = 200;
    await orders.call("POST", "/queues/orders/delays/end", { sequences: ["0"] });
    await orders.until(async () => (await orders.call("GET", "/queues/orders")).stats.settled === "1", 10);
  });
});

test("messages that a webhook keeps postponing don't starve the others", async () => {
  const tried = new Set<string>();
  const post = async (body: string) => {
    tried.add(/job-\w+/.exec(body)?.[0] ?? "");
    await sleep(1_000);
    return new Response(null, { status: 422 });
  };
  await pushing({ post }, { maxDeliveries: 100, concurrency: 1 }, async ({ send, until }) => {
    for (const message of messagesOf(30, "job-")) await send([message]);
    await until(() => tried.size === 30, 35);
    expect(tried.size).toBe(30);
  });
});
