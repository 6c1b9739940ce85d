// tags: slow needs-time
import { expect, it } from "vitest";
import { useInProcessService } from "../support/in-process.ts";
import type { RequestScope } from "../support/request-scope.ts";
import { enqueueBodies, expectOk, newQueue } from "../support/steps/moves.ts";

const service = useInProcessService();

const MESSAGES = 400;
const CONSUMERS = 20;
const LEASE_SECONDS = 30;
/** An available message must be delivered within this time. */
const FOUND_SECONDS = 10;

it("delivers each message once, and soon, when acquires are killed", async () => {
  const process = await service.process("one");
  const c = process.client;
  const queue = await newQueue(c, [], { leaseSeconds: LEASE_SECONDS });
  for (let i = 0; i < MESSAGES; i++) await enqueueBodies(c, queue, [String(i)]);

  let acquires = 0;
  let kills = 0;
  /** After how many calls to the table these requests are killed: some have leased a message by then. */
  const killedAfter = new Map<RequestScope, number>();
  process.onCall = async ({ request, index }, next) => {
    if (request.lambda === "queues/acquire" && index === 0 && ++acquires % 10 === 0) {
      killedAfter.set(request, (acquires / 10) % 2);
    }
    const answer = await next();
    if (killedAfter.get(request) === index) {
      kills++;
      request.stop();
    }
    return answer;
  };
  const accepted: string[] = [];
  let taken = 0;
  const consume = async () => {
    for (;;) {
      const answer = await c.acquire(queue, { maxMessages: 1 });
      if (answer.status === 503) continue;
      const [delivery] = expectOk(answer).deliveries;
      if (delivery === undefined) return;
      if (++taken % 20 === 0) expectOk(await c.release([delivery.deliveryId]));
      else {
        expectOk(await c.accept([delivery.deliveryId]));
        accepted.push(delivery.body);
      }
    }
  };
  const consumeFor = async (seconds: number) => {
    for (let second = 0; second < seconds; second++) {
      await Promise.all(Array.from({ length: CONSUMERS }, consume));
      service.wait(1_000);
    }
  };

  await consumeFor(FOUND_SECONDS);
  expect(kills).toBeGreaterThan(MESSAGES / 20);
  const { stats } = expectOk(await c.getQueue(queue));
  expect(stats).toMatchObject({ available: "0", leased: String(MESSAGES - accepted.length) });

  process.onCall = undefined;
  service.wait(LEASE_SECONDS * 1_000);
  await consumeFor(FOUND_SECONDS);
  expect(accepted.map(Number).toSorted((a, b) => a - b)).toEqual(Array.from({ length: MESSAGES }, (_, i) => i));
});
