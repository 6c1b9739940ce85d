// tags: not-on-postgres-store
/** In AWS, the dispatcher lets messages gather after an event that was not full. All times are simulated. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { failing, messagesOf, type Pushed, pushing } from "./simulated.ts";

type Scene = Parameters<typeof pushing>[2];

/** Returns the size of each event, and its time since the scene began. */
const eventsOf = async (count: number, push: Record<string, number>, scene: Scene) => {
  const events: { readonly size: number; readonly atMs: number }[] = [];
  let [startMs, taken] = [0, 0];
  const invoke = (records: readonly Pushed[]) => {
    events.push({ size: records.length, atMs: Date.now() - startMs });
    taken += records.length;
    return sleep(15, failing([]));
  };
  await pushing({ invoke }, push, async (orders) => {
    startMs = Date.now();
    await scene(orders);
    await orders.until(() => taken === count);
  });
  return events;
};

test("the first message is pushed at once, and a steady stream in one event each 100 ms", async () => {
  const events = await eventsOf(50, {}, async ({ send }) => {
    for (const message of messagesOf(50)) await send([message]).then(() => sleep(20));
  });

  expect(events[0]?.atMs).toBeLessThan(20);
  expect(events.length).toBeLessThanOrEqual(11);
  expect(events.at(-1)?.atMs).toBeLessThan(1_100);
});

test.each<[string, Record<string, number>, readonly object[]]>([
  ["full events", { batchSize: 2 }, messagesOf(40)],
  ["the messages of a group", {}, messagesOf(10).map((message) => ({ ...message, group: "customer" }))],
  ["messages that are too large to fill an event", {}, messagesOf(15, "x".repeat(1_000_000))],
])("nothing gathers after %s", async (_, push, messages) => {
  const events = await eventsOf(messages.length, push, async ({ send }) => {
    await Promise.all(messages.map((message) => send([message])));
  });

  expect(events.length).toBeGreaterThan(4);
  const pausesMs = events.slice(1).map(({ atMs }, i) => atMs - (events[i]?.atMs ?? 0));
  expect(Math.max(...pausesMs)).toBeLessThan(100);
});
