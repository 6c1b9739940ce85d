import { setTimeout as sleep } from "node:timers/promises";
import type { Units } from "../support/client.ts";
import { bodies } from "../support/material.ts";
import { inScene, type Scene, subscribe } from "./scene.ts";

/** Returns how many messages it has sent. */
type Traffic = (scene: Scene, queue: string) => Promise<number>;

const sending =
  (sends: number, perSend: number, everyMs: number): Traffic =>
  async ({ c }, queue) => {
    const send = (i: number): Promise<void> => sleep(i * everyMs).then(() => c.enqueue(queue, bodies(perSend, 300)));
    await Promise.all(Array.from({ length: sends }, (_, i) => send(i)));
    return sends * perSend;
  };

export const traffics: Readonly<Record<string, Traffic>> = {
  "each message wakes the dispatcher": sending(40, 1, 250),
  "100 single messages a second": sending(500, 1, 10),
  "100 messages a second, sent together": sending(10, 100, 1_000),
};

/** Of one message, from its send to its removal, with the subscription's defaults. */
export const unitsOf = (traffic: Traffic): Promise<Units> =>
  inScene(async (scene) => {
    const { aws, c, fetch, table } = scene;
    const queue = await c.newQueue();
    await subscribe(fetch, queue);
    await aws.asleep();
    const before = { ...table.counts };
    const messages = await traffic(scene, queue);
    await aws.asleep();
    return { wru: (table.counts.wru - before.wru) / messages, rru: (table.counts.rru - before.rru) / messages };
  });
