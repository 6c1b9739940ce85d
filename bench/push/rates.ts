import { setTimeout as sleep } from "node:timers/promises";
import type { Client } from "../support/client.ts";
import { bodies } from "../support/material.ts";
import { HANDLER_MS, inScene, type Scene, subscribe } from "./scene.ts";

export interface Load {
  readonly concurrency: number;
  readonly batchSize: number;
  readonly messages: number;
  /** Messages of one send. They share a record. */
  readonly perSend: number;
  readonly groups?: number;
}

export const loads: readonly Load[] = [
  { concurrency: 1, batchSize: 1, messages: 100, perSend: 1 },
  { concurrency: 5, batchSize: 1, messages: 400, perSend: 1 },
  { concurrency: 5, batchSize: 10, messages: 1_000, perSend: 1 },
  { concurrency: 5, batchSize: 10, messages: 3_000, perSend: 100 },
  { concurrency: 32, batchSize: 1, messages: 1_000, perSend: 1 },
  { concurrency: 5, batchSize: 1, messages: 200, perSend: 1, groups: 10 },
];

/** Messages a second, while a backlog is drained. */
export const ratesOf = async (load: Load): Promise<{ readonly pulled: number; readonly pushed: number }> => ({
  pulled: await rateOf(load, ({ c }, queue) => pull(c, queue, load)),
  pushed: await rateOf(load, async ({ aws, fetch }, queue) => {
    await subscribe(fetch, queue, { concurrency: load.concurrency, batchSize: load.batchSize });
    await aws.asleep();
    return performance.now();
  }),
});

/** `drain` returns when it was done. */
const rateOf = (
  { messages, perSend, groups }: Load,
  drain: (scene: Scene, queue: string) => Promise<number>,
): Promise<number> =>
  inScene(async (scene) => {
    const { c, table } = scene;
    const queue = await c.newQueue();
    await table.prepare(async () => {
      for (let sent = 0; sent < messages; sent += perSend) {
        await c.enqueue(queue, bodies(perSend, 300), () => (groups ? { group: `g${sent % groups}` } : {}));
      }
    });
    const beginMs = performance.now();
    const endMs = await drain(scene, queue);
    if ((await c.unsettled(queue)) > 0) throw new Error("messages were left on the queue");
    return (messages * 1_000) / (endMs - beginMs);
  });

const pull = async (c: Client, queue: string, { concurrency, batchSize, messages }: Load): Promise<number> => {
  let [left, endMs] = [messages, 0];
  const consume = async (): Promise<void> => {
    while (left > 0) {
      const deliveries = await c.acquire(queue, batchSize, 1);
      if (deliveries.length === 0) continue;
      left -= deliveries.length;
      await sleep(HANDLER_MS);
      await c.accept(deliveries);
      endMs = performance.now();
    }
  };
  await Promise.all(Array.from({ length: concurrency }, consume));
  return endMs;
};
