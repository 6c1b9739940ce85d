import { setTimeout as sleep } from "node:timers/promises";
import type { Delivered } from "../../domain/delivery.ts";
import { MESSAGES_PER_CALL, PUSH_RUNNING_BYTES } from "../../domain/limits.ts";
import { leaseSecondsOf, messagesPerCall, type Push, samePush } from "../../domain/push.ts";
import { ignoreUnavailable, isRefusal } from "../../domain/refusal.ts";
import { logProblem } from "../../telemetry/log.ts";
import type { Targets, Waiter, WakeUps } from "../../transport/port.ts";
import type { Context } from "../core/context.ts";
import { splitWhile } from "../core/lists.ts";
import { acquire } from "../queues/acquire.ts";
import { FIRST_POLL_MS, LONGEST_POLL_MS } from "../queues/polling.ts";
import { changeQueue } from "../queues/queues.ts";
import { TargetHealth } from "./health.ts";
import type { Ownership } from "./ownership.ts";
import { settlePushed } from "./settle-pushed.ts";

interface StepContext extends Context {
  readonly toRing: Set<string>;
  waitForReplicas(): Promise<void>;
  drain(): Promise<void>;
}

/** One invocation of the dispatcher. */
export interface DispatcherRun {
  /** A context lasts 20 s, so each step opens its own. */
  readonly open: () => StepContext;
  readonly remainingMs: () => number;
  readonly targets: Targets;
}

/** Acquires the messages of a queue, calls its target, and settles them. */
export class Pump {
  readonly now: () => number;
  readonly #wakeUps: WakeUps | undefined;
  readonly #run: DispatcherRun;
  readonly #queue: string;
  readonly #health = new TargetHealth();
  readonly #calls = new Set<Promise<void>>();
  #runningBytes = 0;
  #push: Push | undefined;
  #onCallEnd: () => void = () => {};

  constructor(run: DispatcherRun, queue: string) {
    ({ now: this.now, wakeUps: this.#wakeUps } = run.open());
    this.#run = run;
    this.#queue = queue;
  }

  /** Another call might not end before this invocation does. */
  get isOutOfTime(): boolean {
    return this.#push !== undefined && this.#run.remainingMs() < leaseSecondsOf(this.#push) * 1000;
  }

  async step<T>(work: (context: StepContext) => Promise<T>): Promise<T> {
    const context = this.#run.open();
    try {
      return await work(context);
    } finally {
      context.toRing.delete(this.#queue);
      await context.drain();
    }
  }

  /** Ends the ownership when no call runs and no message comes. Waits for a first message until `pollUntilMs`. */
  async work(ownership: Ownership, pollUntilMs: number): Promise<void> {
    this.#health.failure = ownership.failure;
    const waiter = this.#wakeUps?.watch(this.#queue);
    try {
      await this.step((context) => context.queues.findCurrent(context, this.#queue));
      await this.#loop(ownership, pollUntilMs, waiter);
    } finally {
      waiter?.close(false);
      await Promise.all(this.#calls);
      await this.step((context) => ownership.end(context, this.#health.failure));
    }
  }

  async #loop(ownership: Ownership, pollUntilMs: number, waiter: Waiter | undefined): Promise<void> {
    let [untilMs, pauseMs] = [pollUntilMs, FIRST_POLL_MS];
    let pause: Promise<unknown> | undefined;
    for (;;) {
      // Both from before the search: a call that ends during it may free the next message of a group.
      const wasIdle = this.#calls.size === 0;
      const callEnd = new Promise<void>((resolve) => {
        this.#onCallEnd = resolve;
      });
      const found = await this.step((context) => this.#startCalls(context, ownership)).catch(ignoreUnavailable);
      if (found === "messages") {
        [untilMs, pauseMs] = [0, FIRST_POLL_MS];
        continue;
      }
      if (wasIdle && (found === "stop" || (found !== "wait" && this.now() >= untilMs))) return;
      pause ??= (waiter?.wait(pauseMs, true) ?? sleep(pauseMs)).then(() => {
        pause = undefined;
        pauseMs = Math.min(2 * pauseMs, LONGEST_POLL_MS);
      });
      await Promise.race([pause, callEnd]);
    }
  }

  /** One acquire serves all free slots, so that they don't compete for the oldest messages. */
  async #startCalls(context: StepContext, ownership: Ownership): Promise<"messages" | "none" | "wait" | "stop"> {
    const push = await this.#refresh(context, ownership);
    if (push === undefined || push.paused || ownership.isLost || this.isOutOfTime) return "stop";
    const [slots, size] = this.#health.isBroken ? [1, 1] : [push.concurrency, messagesPerCall(push)];
    const free = slots - this.#calls.size;
    if (free <= 0 || this.#runningBytes >= PUSH_RUNNING_BYTES || this.now() < this.#health.pausedUntilMs) return "wait";
    const messages = await acquire(context, {
      queue: this.#queue,
      maxMessages: Math.min(free * size, MESSAGES_PER_CALL),
      waitSeconds: 0,
      leaseSeconds: leaseSecondsOf(push),
      settle: "explicit",
      session: undefined,
      xid: undefined,
    });
    if (isRefusal(messages) || messages.length === 0) return "none";
    await context.waitForReplicas();
    for (const some of splitWhile(messages, ({ length }) => length < size)) this.#start(push, some);
    return "messages";
  }

  async #refresh(context: Context, ownership: Ownership): Promise<Push | undefined> {
    if (ownership.needsRenewal(this.now(), this.#health.failure)) await ownership.renew(context, this.#health.failure);
    const push = (await context.queues.find(context, this.#queue))?.settings.push;
    if (push !== this.#push && !samePush(push, this.#push)) this.#health.reset();
    this.#push = push;
    return push;
  }

  #start(push: Push, messages: readonly Delivered[]): void {
    const bytes = messages.reduce((sum, { message }) => sum + message.body.length, 0);
    const call = this.#call(push, messages)
      .catch((error) => logProblem("pushed messages were not settled; they return when their leases end", {}, error))
      .finally(() => {
        this.#calls.delete(call);
        this.#runningBytes -= bytes;
        this.#onCallEnd();
      });
    this.#calls.add(call);
    this.#runningBytes += bytes;
  }

  async #call(push: Push, messages: readonly Delivered[]): Promise<void> {
    const outcomes = await this.#run.targets.call(push, messages);
    this.#health.record(messages, outcomes, this.now());
    const reasons = outcomes.flatMap(({ reason }) => reason ?? []);
    if (reasons.length > 0) logProblem("a target did not take messages", { count: reasons.length, reason: reasons[0] });
    await this.step(async (context) => {
      if (outcomes.some(({ kind }) => kind === "gone")) await this.#pauseSubscription(context, push);
      await settlePushed(context, push.target, messages, outcomes);
    });
  }

  /** Not if an operator has set another target during the call. */
  async #pauseSubscription(context: Context, called: Push): Promise<void> {
    const current = await context.queues.findCurrent(context, this.#queue);
    if (samePush(current?.settings.push, called)) await changeQueue(context, this.#queue, { push: { paused: true } });
  }
}
