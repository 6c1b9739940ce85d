/** A call is repeated while DynamoDB has applied the first one's answer, but not its message. The sender's next message must not overtake that. */
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import { type Client, clientOf } from "../support/http/client.ts";
import { drain, expectOk } from "../support/steps/moves.ts";
import { newWorld, Process } from "./scheduler/process.ts";
import { Scheduler } from "./scheduler/scheduler.ts";
import { TornReads } from "./scheduler/torn-reads.ts";

const first = { body: "first", group: "g" };
const work = { enqueue: [{ queue: "q", messages: [first] }] };
const others = Array.from({ length: 99 }, (_, i) => ({ body: "other", group: `h${i}` }));

/** Each returns the call that is repeated. */
const calls: Record<string, (client: Client) => Promise<() => Promise<{ status: number }>>> = {
  "a commit": async (client) => {
    expectOk(await client.prepare("1.aa.", work));
    return () => client.commit("1.aa.");
  },
  "a commit in steps": async (client) => {
    expectOk(await client.prepare("1.aa.", { inSteps: true, enqueue: [{ queue: "q", messages: [first, ...others] }] }));
    return () => client.commit("1.aa.");
  },
  "a commit in one call": async (client) => () => client.commit("1.aa.", { onePhase: true, ...work }),
  "a send with an idempotency key": async (client) => () => client.enqueue("q", [first], { "idempotency-key": "k" }),
  "a send with a deduplication id": async (client) => () => client.enqueue("q", [{ ...first, deduplicationId: "d" }]),
};

describe.each([false, true])("if reads by key miss the message, too: %s", (isMissedByKey) => {
  it.each(Object.keys(calls))("a group stays in order after %s is repeated", async (name) => {
    const scheduler = new Scheduler(1);
    const world = await newWorld(scheduler);
    const { promise: isHalfApplied, resolve } = Promise.withResolvers<void>();
    let lags = 1;
    const torn = new TornReads(world.table, Math.random, (keys) => {
      const missed = keys.filter(({ sk }) => sk.startsWith("M#"));
      if (missed.length === 0 || lags-- <= 0) return undefined;
      resolve();
      return { missed, isMissedByKey, until: sleep(20_000) };
    });
    const client = clientOf(new Process({ ...world, torn }).fetch);
    const delivered = await scheduler.run(async () => {
      expectOk(await client.declare("q"), 201);
      const call = await calls[name]?.(client);
      const slow = call?.();
      await isHalfApplied;
      expect((await call?.())?.status).toBeLessThan(300);
      expectOk(await client.enqueue("q", [{ body: "second", group: "g" }]), 201);
      const early = await drain(client, "q");
      await slow;
      return [...early, ...(await drain(client, "q"))];
    });

    expect(delivered.map(({ body }) => body).filter((body) => body !== "other")).toEqual(["first", "second"]);
  });
});
