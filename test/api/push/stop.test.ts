// tags: slow not-on-postgres-store
/** An operator stops the service while a dispatcher runs. All times are simulated. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { failing, messagesOf, pushing, type Receivers } from "./simulated.ts";

/** Targets that need Cairn, and so fail during its stop. `takes` is asked at each call. */
const kinds: Record<string, (takes: () => Promise<boolean>) => Receivers> = {
  "a function that fails": (takes) => ({ invoke: async () => ((await takes()) ? failing([]) : { kind: "failed" }) }),
  "a function that reports failures": (takes) => ({
    invoke: async (records) => failing((await takes()) ? [] : records),
  }),
  "a webhook": (takes) => ({ post: async () => new Response(null, { status: (await takes()) ? 200 : 500 }) }),
  "an SQS queue": (takes) => ({ send: async (entries) => ((await takes()) ? { Successful: entries } : {}) }),
};

test.each(Object.entries(kinds))(
  "a stop uses up no delivery of %s, and push continues after it",
  async (_, receivers) => {
    let [isStopped, taken] = [false, 0];
    const takes = async () => {
      await sleep(500);
      taken += Number(!isStopped);
      return !isStopped;
    };
    await pushing(receivers(takes), { batchSize: 1 }, async ({ aws, send, bodiesOn }) => {
      aws.isStopped = async () => isStopped;
      await send(messagesOf(60));
      await sleep(3_200);
      isStopped = true;
      const stopMs = Date.now();
      await aws.asleep();
      expect(Date.now() - stopMs).toBeLessThan(2_000);
      expect(taken).toBeLessThan(60);

      isStopped = false;
      await aws.tick();
      await aws.asleep();
      expect([taken, await bodiesOn("failed")]).toEqual([60, []]);
    });
  },
);

test.each([
  ["has a backlog", messagesOf(400)],
  ["waits for a delay", [{ body: "later", delaySeconds: 55 }]],
])("a dispatcher that %s ends within 12 s, and starts no other", async (_, messages) => {
  await pushing({ invoke: () => sleep(500, failing([])) }, { batchSize: 1 }, async ({ aws, send }) => {
    await send(messages);
    await sleep(10_500);
    aws.isStopped = async () => true;
    aws.bells.length = 0;
    const stopMs = Date.now();
    await aws.asleep();

    expect(Date.now() - stopMs).toBeLessThan(12_000);
    expect(aws.bells).toEqual([]);
  });
});

test("a check that fails is no stop, and a short run makes none", async () => {
  await pushing({ invoke: () => sleep(500, failing([])) }, { batchSize: 1 }, async ({ aws, send, bodiesOn }) => {
    const check = vi.fn(() => Promise.reject(new Error("throttled")));
    aws.isStopped = check;
    await send(messagesOf(5));
    await aws.asleep();
    expect(check).not.toHaveBeenCalled();

    await send(messagesOf(250));
    await aws.asleep();
    expect([check.mock.calls.length, await bodiesOn("orders")]).toEqual([2, []]);
  });
});
