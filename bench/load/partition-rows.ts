import { setTimeout as sleep } from "node:timers/promises";
import { client } from "../support/client.ts";
import { bodies } from "../support/material.ts";
import type { AwsService } from "./aws-service.ts";
import { costOfEach, Ledger } from "./drain.ts";
import type { LoadRow } from "./load-row.ts";

/** The table's limits are so much lower than AWS's, so that a slow machine can exceed them four times. */
export const LIMITS_DIVISOR = 20;
/** What one partition key of AWS's allows: a message needs 4 of its 1,000 WRU a second. */
const MESSAGES_PER_SECOND = 250 / LIMITS_DIVISOR;

/** In the first seconds the queue may still adapt to the load. */
const ADAPTING_MS = 8_000;
const MEASURED_MS = 10_000;

/** Each loop passes one message a second through the queue, or fewer if that takes longer. */
const growingLoad = (): readonly LoadRow<AwsService>[] => {
  let queue = "";
  // A row may leave messages to the next.
  const ledger = new Ledger();
  let enqueued = 0;
  return [1, 2, 4].map((times) => ({
    name: `one queue, ${times}× the load of a partition key`,
    measure: async (service) => {
      const { fetch, table } = service;
      const loops = Math.round(times * MESSAGES_PER_SECOND);
      queue ||= await client(fetch).newQueue();
      const beginMs = performance.now() + ADAPTING_MS;
      const endMs = beginMs + MEASURED_MS;
      let passed = 0;
      const loop = async (_: unknown, i: number) => {
        const c = client(fetch);
        await sleep((1_000 * i) / loops);
        while (performance.now() < endMs) {
          const nextMs = performance.now() + 1_000;
          try {
            await c.enqueue(queue, bodies(1, 300));
            enqueued++;
            const deliveries = await c.acquire(queue, 1, 5);
            ledger.delivered(deliveries);
            if (deliveries.length > 0) await c.accept(deliveries);
            ledger.accepted(deliveries);
            if (performance.now() > beginMs && performance.now() < endMs) passed += deliveries.length;
          } catch (error) {
            ledger.failed(error);
          }
          await sleep(Math.max(0, nextMs - performance.now()));
        }
      };
      const acceptedBefore = ledger.size;
      const cost = await costOfEach(service, async () => {
        await Promise.all(Array.from({ length: loops }, loop));
        return ledger.size - acceptedBefore;
      });
      const perSecond = (passed * 1_000) / MEASURED_MS;
      const checks = await table.prepare(() => ledger.limits(fetch, queue, enqueued));
      return {
        perSecond,
        scaled: perSecond * LIMITS_DIVISOR,
        ...cost,
        limits: [...checks, { of: "of the load", measured: perSecond / loops, atLeast: 0.8 }],
      };
    },
  }));
};

export const partitionRows = growingLoad();
