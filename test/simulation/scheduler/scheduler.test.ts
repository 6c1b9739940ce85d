// tags: slow

import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, it } from "vitest";
import { pause } from "../../../client/src/waiting.ts";
import { clientOf } from "../../support/http/client.ts";
import { drain, expectOk } from "../../support/steps/moves.ts";
import { type FaultName, faults } from "./faults.ts";
import { newWorld, Process } from "./process.ts";
import { randomFrom } from "./random.ts";
import { inSimulatedTime, oldestFirst, Scheduler, START_MS, type Step } from "./scheduler.ts";

/** Three callers enqueue at once, in a random order. The first transaction has the fault. */
const enqueueWith = async (seed: number, name: FaultName) => {
  const scheduler = new Scheduler(seed);
  const world = await newWorld(scheduler);
  const client = clientOf(new Process(world).fetch);
  const random = randomFrom(seed);
  const left = [faults[name]];
  return scheduler.run(async () => {
    const queue = "q";
    expectOk(await client.declare(queue), 201);
    scheduler.strategy = (ready) => {
      const step = ready[Math.floor(random() * ready.length)] as Step;
      return { step, fault: step.operation === "TransactWriteItems" ? left.pop() : undefined };
    };
    const answers = await Promise.all(
      ["a", "b", "c"].map((body) => scheduler.spawn(body, () => client.enqueue(queue, [{ body }]))),
    );
    scheduler.strategy = oldestFirst;
    await scheduler.idle();
    const rows = world.table.rows();
    return {
      answered: answers.filter(({ status }) => status === 201).length,
      rows,
      stored: (await drain(client, queue)).length,
    };
  });
};

it("fails a run in which an actor waits in real time", async () => {
  const inRealTime = () => once(AbortSignal.timeout(1), "abort");

  await expect(inSimulatedTime(inRealTime)).rejects.toThrow("an actor has set a real timer");
});

it("gives virtual time to a module that was imported before the scheduler", async () => {
  const startMs = Date.now();
  const anHourLater = () => pause(3_600_000, new AbortController().signal).then(() => Date.now());

  expect(await inSimulatedTime(anHourLater)).toBeGreaterThanOrEqual(startMs + 3_600_000);
});

it("repeats a run from its seed", async () => {
  const first = await enqueueWith(1, "response lost");
  expect(await enqueueWith(1, "response lost")).toEqual(first);
  expect(await enqueueWith(2, "response lost")).not.toEqual(first);
});

it.each([
  ["stopped before it", 2, 2],
  ["stopped after it", 2, 3],
  ["stopped during it, and the write arrives late", 2, 3],
  ["response lost", 3, 3],
  ["every response lost", 2, 3],
  ["response lost, frozen until the transaction token has expired", 2, 3],
  ["throttled", 3, 3],
  ["in conflict", 3, 3],
  ["5xx every time", 2, 2],
] as const)("%s: %i of 3 enqueues are answered, and %i stored", async (name, answered, stored) => {
  expect(await enqueueWith(1, name)).toMatchObject({ answered, stored });
});

it("lets a day pass without waiting", async () => {
  expect(await new Scheduler(1).run(() => sleep(86_400_000).then(Date.now))).toBe(START_MS + 86_400_000);
});

it("holds an actor's timers while it is frozen, and lets those of others fire", async () => {
  const scheduler = new Scheduler(1);
  const fired: string[] = [];
  const tick = (name: string, frozenMs: number) =>
    scheduler.spawn(name, async (actor) => {
      actor.frozenUntilMs = START_MS + frozenMs;
      const timer = setInterval(() => fired.push(`${name} ${Date.now() - START_MS}`), 10);
      await sleep(25);
      clearInterval(timer);
    });
  await scheduler.run(() => Promise.all([tick("frozen", 100), tick("awake", 0)]).then(() => scheduler.idle()));
  expect(fired).toEqual(["awake 10", "awake 20", "frozen 100"]);
});

it("stops its time during real work, and runs one piece of it at a time", async () => {
  const scheduler = new Scheduler(1);
  const ended: string[] = [];
  const note = (name: string) => () => ended.push(`${name} ${Date.now() - START_MS}`);
  await scheduler.run(() =>
    Promise.all([
      sleep(1).then(note("timer")),
      scheduler.outside(() => sleep(20)).then(note("slow")),
      scheduler.outside(async () => {}).then(note("quick")),
    ]),
  );
  expect(ended).toEqual(["slow 0", "quick 0", "timer 1"]);
});

it("fails when no actor can continue", async () => {
  await expect(new Scheduler(1).run(() => new Promise(() => {}))).rejects.toThrow("all actors wait");
});
