/** What idle consumers of a shared store cost, and what they must still notice. The processes share a table, in virtual time. */
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { describe, expect, it } from "vitest";
import { inMemory } from "../../local/storage/memory.ts";
import { TickingWakeUps } from "../../local/storage/postgres/ticking-wake-ups.ts";
import { listBranches } from "../../shared/broker/dtx/list.ts";
import { recoverAll } from "../../shared/broker/dtx/recovery.ts";
import { announceAdded } from "../../shared/broker/messages/backlog/added.ts";
import { sweepAll } from "../../shared/broker/messages/upkeep/sweep-job.ts";
import { changeQueue, deleteQueue } from "../../shared/broker/queues/queues.ts";
import { acquire } from "../../shared/broker/queues/receive/acquire.ts";
import type { Acquire } from "../../shared/broker/queues/receive/progress.ts";
import { notifyAllWorkers } from "../../shared/broker/sessions/notify-worker.ts";
import type { Message } from "../../shared/domain/message.ts";
import type { Queue } from "../../shared/domain/queue.ts";
import { isRefusal, Unavailable } from "../../shared/domain/refusal.ts";
import { createService, type ServiceParts } from "../../shared/runtime/service.ts";
import type { Reading } from "../../shared/store/port.ts";
import type { Rest, WakeCause } from "../../shared/transport/port.ts";
import { attachedSession, started } from "../support/steps/branches.ts";
import { declared, messageOf, put } from "../support/steps/messages.ts";
import { aroundStore } from "../support/tables/around-store.ts";
import { inSimulatedTime } from "./scheduler/scheduler.ts";

const EXTRA_MS = 300_000;

/** Each call of its store takes `callMs`, and those of one moment count as one round trip. */
class Process extends TickingWakeUps {
  readonly trips = new Set<number>();
  readonly notified: WakeCause[] = [];
  checks = 0;
  callMs = 1;
  aheadMs = 0;
  isBehindPooler = false;
  isDown = false;
  other: Process | undefined;
  readonly home = { hold: undefined as "copy" | undefined, checkIfMoved: () => undefined };
  readonly #parts: ServiceParts;
  readonly #service;

  constructor(parts: ServiceParts) {
    super((rests) => this.#findChanged(rests));
    this.#parts = parts;
    const counted = aroundStore(parts.store(), async (_, next) => {
      if (this.isDown) throw new Unavailable("down");
      this.trips.add(Date.now());
      await sleep(this.callMs);
      return next();
    });
    const store = () => Object.assign(parts.store(), counted);
    const clock = () => Date.now() + this.aheadMs;
    const own = { store, clock, wakeUps: this, readsAtOnce: 40, checksFormat: true, home: this.home };
    this.#service = createService({ ...parts, ...own, history: "all" });
  }

  get isNotified(): boolean {
    return !this.isBehindPooler;
  }

  protected notifyOthers(queue: string, cause: WakeCause, messages?: number): void {
    this.notified.push(cause);
    if (this.other?.isNotified) this.other.hear(queue, cause, messages);
  }

  call(remainingMs = () => 30_000, extraWaitMs = 0) {
    return this.#service.openCall(remainingMs, new AbortController().signal, extraWaitMs);
  }

  /** Like the call of an embedded consumer. */
  async askForLong(queue: Queue) {
    await this.checkFormat();
    return this.ask(queue, {}, this.call(undefined, EXTRA_MS));
  }

  checkFormat = (): Promise<void> => this.#service.checkFormat("read");

  async send(queue: Queue, ...messages: readonly (string | Message)[]): Promise<void> {
    await announceAdded(this.call(), [await put(this.call(), queue, messages)]);
  }

  ask({ name }: Queue, options: Partial<Acquire> = {}, call = this.call()) {
    const usual = { maxMessages: 1, waitSeconds: 20, settle: "explicit", session: undefined, xid: undefined } as const;
    return acquire(call, { queue: name, ...usual, ...options });
  }

  /** Asks until it gets a message or a refusal. */
  async consume(queue: Queue, options: Partial<Acquire> = {}): Promise<void> {
    for (let calls = 0; calls < 20; calls++) {
      const answer = await this.ask(queue, options);
      if (isRefusal(answer) || answer.length > 0) return;
    }
  }

  async #findChanged(rests: readonly Rest<Reading>[]): Promise<readonly Rest[]> {
    this.checks++;
    if (this.isDown) throw new Unavailable("down");
    const changed: Rest[] = [];
    for (const rest of rests)
      for (const { query, items } of rest.readings)
        if (!isDeepStrictEqual((await this.#parts.store().query(query)).items, items)) changed.push(rest);
    return changed;
  }
}

const simulated = (work: (one: Process, other: Process, queue: Queue) => Promise<void>) => () =>
  inSimulatedTime(async () => {
    const parts = await inMemory(() => Date.now());
    const [one, other] = [new Process(parts), new Process(parts)];
    one.other = other;
    other.other = one;
    await work(one, other, await declared(one.call())).finally(parts.close);
  });

const msUntil = async (event: Promise<unknown>): Promise<number> => {
  const startMs = Date.now();
  await event;
  return Date.now() - startMs;
};

/** In a consumer's second call, shortly after a tick. */
const settle = () => sleep(25_100);

const AT_ONCE_MS = 50;
const AT_TICK_MS = 1_050;

describe("idle consumers", () => {
  it(
    "share one check a second, and read nothing else, even with reminders, a pause, and long polls that expire",
    simulated(async (one) => {
      for (let n = 0; n < 12; n++) {
        const queue = await declared(one.call(), n === 0 ? { paused: true } : {});
        if (n % 2) await one.send(queue, messageOf("later", { delaySeconds: 3_600, group: "g" }));
        void one.consume(queue);
        await sleep(170);
      }
      one.trips.clear();
      one.checks = 0;
      await sleep(60_000);
      expect({ checks: one.checks, trips: one.trips.size }).toEqual({ checks: 60, trips: 0 });
    }),
  );

  it(
    "poll together beside running jobs, and get those when their leases end",
    simulated(async (one, other) => {
      const consumers: Promise<void>[] = [];
      for (let n = 0; n < 5; n++) {
        const queue = await declared(other.call());
        await other.send(queue, "a");
        await other.ask(queue, { leaseSeconds: 12 });
        consumers.push(one.consume(queue));
        await sleep(170);
      }
      one.trips.clear();
      await sleep(10_000);
      expect(one.trips.size).toBeLessThanOrEqual(20);
      expect(await msUntil(Promise.all(consumers))).toBeLessThan(2_000 + AT_TICK_MS);
    }),
  );

  for (const [where, mostMs] of [
    ["with notifications", AT_TICK_MS],
    ["behind a pooler", 300],
  ] as const)
    it(
      `find a message whose wake-up was lost, ${where}`,
      simulated(async (one, other, queue) => {
        one.isBehindPooler = where === "behind a pooler";
        const consumer = one.consume(queue);
        await settle();
        await put(other.call(), queue, ["a"]);
        expect(await msUntil(consumer)).toBeLessThan(mostMs);
      }),
    );

  it(
    "get a delayed message when it is due, between two ticks",
    simulated(async (one, other, queue) => {
      const consumer = one.consume(queue);
      await settle();
      await other.send(queue, messageOf("a", { delaySeconds: 30 }));
      expect(await msUntil(consumer)).toBeLessThan(30_000 + AT_ONCE_MS);
    }),
  );

  it(
    "notice that the clock has stepped past a delay",
    simulated(async (one, _, queue) => {
      await one.send(queue, messageOf("a", { delaySeconds: 3_600 }));
      const consumer = one.consume(queue);
      await settle();
      one.aheadMs = 3_600_000;
      expect(await msUntil(consumer)).toBeLessThan(AT_TICK_MS);
    }),
  );

  it(
    "notice without a notification that their queue was deleted",
    simulated(async (one, other, queue) => {
      other.other = undefined;
      const consumer = one.consume(queue);
      await settle();
      await deleteQueue(other.call(), queue.name, { ifEmpty: false, ifUnused: false });
      expect(await msUntil(consumer)).toBeLessThan(AT_TICK_MS);
    }),
  );

  it(
    "report an outage",
    simulated(async (one, _, queue) => {
      const consumer = one.consume(queue);
      await settle();
      one.isDown = true;
      expect(await msUntil(expect(consumer).rejects.toThrow("down"))).toBeLessThan(AT_TICK_MS);
    }),
  );

  it(
    "get a message at once that was sent between two of their calls",
    simulated(async (one, other, queue) => {
      await one.ask(queue);
      await other.send(queue, "a");
      expect(await msUntil(one.consume(queue))).toBeLessThan(AT_ONCE_MS);
    }),
  );

  it(
    "go on resting after a lone message, and still find one whose wake-up was lost",
    simulated(async (one, other, queue) => {
      const first = one.consume(queue);
      await settle();
      await other.send(queue, "a");
      await first;
      one.trips.clear();
      const second = one.consume(queue);
      await sleep(500);
      expect(one.trips.size).toBe(0);
      await put(other.call(), queue, ["b"]);
      expect(await msUntil(second)).toBeLessThan(AT_TICK_MS);
    }),
  );

  for (const pauseMs of [0, 1, 2, 3, 4, 6, 10])
    it(
      `get a second message at once that was sent ${pauseMs} ms after a lone one`,
      simulated(async (one, other, queue) => {
        const consumer = one.consume(queue).then(() => one.consume(queue));
        await settle();
        await Promise.all([other.send(queue, "a"), sleep(pauseMs).then(() => other.send(queue, "b"))]);
        expect(await msUntil(consumer)).toBeLessThan(AT_ONCE_MS);
      }),
    );

  it(
    "leave their rest to no call with a short wait, and to no late one",
    simulated(async (one, other) => {
      for (const [pauseMs, waitSeconds] of [
        [0, 0],
        [0, 1],
        [2_000, 20],
      ] as const) {
        const queue = await declared(one.call());
        await one.ask(queue);
        await sleep(pauseMs);
        await put(other.call(), queue, ["a"]);
        expect(await msUntil(one.ask(queue, { waitSeconds }))).toBeLessThan(AT_ONCE_MS);
      }
    }),
  );
});

describe("an embedded consumer's call", () => {
  /** Its first call searches, and so has the usual length. The timers confirm the format. */
  const secondCall = async (one: Process, queue: Queue) => {
    expect(await msUntil(one.askForLong(queue))).toBeLessThan(20_000 + AT_TICK_MS);
    const stopTimers = one.onTick(() => ({ readings: [] }), one.checkFormat);
    return { answer: one.askForLong(queue), stopTimers };
  };

  it(
    "stays open while it rests",
    simulated(async (one, _, queue) => {
      const { answer } = await secondCall(one, queue);
      expect(await msUntil(answer)).toBeCloseTo(20_000 + EXTRA_MS, -3);
    }),
  );

  it(
    "gets a late message at once",
    simulated(async (one, other, queue) => {
      const { answer } = await secondCall(one, queue);
      await sleep(200_100);
      await other.send(queue, "a");
      expect(await msUntil(expect(answer).resolves.toHaveLength(1))).toBeLessThan(AT_ONCE_MS);
    }),
  );

  it(
    "ends after a late search that finds nothing, and leaves its rest",
    simulated(async (one, other, queue) => {
      const { answer } = await secondCall(one, queue);
      await sleep(200_100);
      await other.send(queue, messageOf("later", { delaySeconds: 3_600 }));
      expect(await msUntil(answer)).toBeLessThan(AT_TICK_MS);
      expect(await msUntil(one.askForLong(queue))).toBeGreaterThan(EXTRA_MS);
    }),
  );

  it(
    "ends when the store is held",
    simulated(async (one, _, queue) => {
      const { answer } = await secondCall(one, queue);
      await sleep(100_000);
      one.home.hold = "copy";
      expect(await msUntil(answer)).toBeLessThan(AT_TICK_MS);
    }),
  );

  it(
    "ends when nothing has confirmed the format for a minute",
    simulated(async (one, _, queue) => {
      const { answer, stopTimers } = await secondCall(one, queue);
      await sleep(100_000);
      stopTimers();
      expect(await msUntil(answer)).toBeLessThan(60_000 + AT_TICK_MS);
    }),
  );
});

describe("the questions to a tick", () => {
  for (const isBehindPooler of [false, true])
    it(
      `are asked once a second, in the check of the consumers, ${isBehindPooler ? "behind" : "without"} a pooler`,
      simulated(async (one, _, queue) => {
        one.isBehindPooler = isBehindPooler;
        void one.consume(queue);
        await settle();
        const answers: boolean[] = [];
        const stop = one.onTick(
          () => ({ readings: [] }),
          (hasChanged) => answers.push(hasChanged),
        );
        one.checks = 0;
        await sleep(3_000);
        stop();
        await sleep(2_000);
        expect([answers, one.checks]).toEqual([[false, false, false], isBehindPooler ? 20 : 5]);
      }),
    );

  it(
    "count as changed if the tick fails",
    simulated(async (one) => {
      one.isDown = true;
      expect(await new Promise((resolve) => one.onTick(() => ({ readings: [] }), resolve))).toBe(true);
    }),
  );
});

describe("a process with an idle consumer", () => {
  for (const [maxMessages, bodies] of [
    [1, ["a"]],
    [3, ["a", "b"]],
  ] as const)
    it(
      `wakes no other for ${bodies.length} of its own messages, if it has room for ${maxMessages}`,
      simulated(async (one, _, queue) => {
        const consumer = one.consume(queue, { maxMessages });
        await settle();
        await one.send(queue, ...bodies);
        expect(await msUntil(consumer)).toBeLessThan(AT_ONCE_MS);
        expect(one.notified).toEqual([]);
      }),
    );

  for (const sends of [[["a", "b"]], [["a"], ["b"]]])
    it(
      `wakes the others if that consumer is full, with ${sends.length} sends`,
      simulated(async (one, other, queue) => {
        const consumers = Promise.all([one.consume(queue), other.consume(queue)]);
        await settle();
        await Promise.all(sends.map((bodies) => one.send(queue, ...bodies)));
        // The loser of a race waits for a pick list.
        expect(await msUntil(consumers)).toBeLessThan(250);
      }),
    );

  it(
    "wakes the others if that consumer has hung up",
    simulated(async (one, other, queue) => {
      let remainingMs = 30_000;
      void one.ask(
        queue,
        {},
        one.call(() => remainingMs),
      );
      const consumer = other.consume(queue);
      await sleep(1_100);
      remainingMs = 0;
      await one.send(queue, "a");
      expect(await msUntil(consumer)).toBeLessThan(AT_ONCE_MS);
    }),
  );

  it(
    "tells the others of changed settings and of commits, which end no rest",
    simulated(async (one, other, queue) => {
      await one.send(queue, messageOf("later", { delaySeconds: 3_600, group: "g" }));
      void one.consume(queue);
      void other.consume(queue);
      await settle();
      await changeQueue(one.call(), queue.name, { leaseSeconds: 7 });
      await sleep(100);
      other.trips.clear();
      one.wake(queue.name, "commit");
      await sleep(100);
      expect([one.notified, other.trips.size]).toEqual([["settings", "commit"], 0]);
    }),
  );
});

it(
  "the sweep of 80 queues with dead-letter queues shares its round trips",
  simulated(async (one, other, dead) => {
    const queues: Queue[] = [];
    while (queues.length < 80)
      queues.push(await declared(one.call(), { deadLetterQueue: dead.name, messageTtlSeconds: 1 }));
    await sweepAll(other.call());
    expect(other.trips.size).toBeLessThan(45);

    for (const queue of queues) await one.send(queue, "a");
    await sleep(2_000);
    await sweepAll(other.call());
    expect(await one.ask(dead, { maxMessages: 100, waitSeconds: 0 })).toHaveLength(80);
  }),
);

it(
  "recovery passes all empty shards in one round trip, and reads the others",
  simulated(async (one, other) => {
    await recoverAll(other.call());
    await notifyAllWorkers(other.call());
    await listBranches(other.call(), "prepared", 10);
    expect(other.trips.size).toBe(3);

    const xid = await started(one.call(), await attachedSession(one.call()));
    expect((await listBranches(other.call(), "active", 10)).branches).toMatchObject([{ xid }]);
  }),
);

it(
  "a search on a slow store does not read a backlog of waiting messages again and again",
  simulated(async (one, other, queue) => {
    for (let n = 0; n < 120; n++) await put(one.call(), queue, ["a"]);
    await one.ask(queue, { maxMessages: 120, leaseSeconds: 3_600 });
    other.callMs = 100;
    expect(await other.ask(queue, { waitSeconds: 0 })).toEqual([]);
    expect(other.trips.size).toBeLessThan(25);
  }),
);
