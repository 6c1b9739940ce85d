import { expect } from "vitest";
import type { Client } from "../http/client.ts";
import { unique } from "../names.ts";
import { expectOk, take } from "./moves.ts";
import { idsOf } from "./outcomes.ts";

export async function declaredQueue(c: Client, settings: object = {}): Promise<string> {
  const queue = unique();
  expectOk(await c.call("PATCH", `/queues/${queue}`, { body: { declare: true, ...settings } }));
  return queue;
}

/** Sends one batch whose bodies are these numbers, and leases each message for the attempt of its number. Returns the ids in that order. */
export async function takeAtAttempts(
  c: Client,
  queue: string,
  attempts: readonly number[],
  group?: string,
): Promise<string[]> {
  const messages = attempts.map((attempt) => ({ body: String(attempt), ...(group && { group }) }));
  expectOk(await c.enqueue(queue, messages), 201);
  const ids: string[] = [];
  for (let attempt = 1; attempt <= Math.max(...attempts); attempt++) {
    const taken = await take(c, queue, attempts.length, 600);
    const early = taken.filter(({ body }) => Number(body) > attempt);
    for (const one of taken) if (!early.includes(one)) ids[Number(one.sequence)] = one.deliveryId;
    if (early.length > 0) expectOk(await c.release(idsOf(early), { delaySeconds: 0 }));
  }
  expect(ids.filter(Boolean)).toHaveLength(attempts.length);
  return ids;
}
