/**
 * An attempt calls the user's code for some messages, and waits for it. After an interruption, it waits only for as long as the table
 * in `interruptions.ts` says. A batch without a transaction counts as interrupted only if all its messages are, because the handler
 * can still finish the others.
 *
 * A call without a transaction is unguarded: nothing can undo its work, so its job must not run beside it. It keeps the job past its time
 * limit, and if the job is taken from it, the process doesn't start that job again until the call has ended.
 */

import { sharedByCopies } from "../brand.ts";
import { asMember } from "../cohorts/members.ts";
import { decisionIn, HandlerTimeoutError, RetryLater } from "../errors.ts";
import { handledMessages, type Message, watchedSignals } from "../message.ts";
import { isOnStack } from "../open-transaction.ts";
import { unref } from "../platform.ts";
import { jobNameOf } from "../print-error.ts";
import { noteValues } from "../results.ts";
import { HANDLER_TIMEOUT_SECONDS } from "../retry-policy.ts";
import { LONGEST_TIMER_MS, unlessAborted } from "../waiting.ts";
import { warnOnce } from "../warn.ts";
import { type CallKind, SLOW_CALLS } from "./declared.ts";
import type { Item, Report } from "./failures.ts";
import { INTERRUPTIONS, type Interruption, interrupt } from "./interruptions.ts";
import { noteEvidence } from "./outages.ts";

interface Rules {
  readonly timeoutSeconds: number | undefined;
  /** Infinite in a pushed function, which doesn't know its leases. Its own deadline limits each wait. */
  readonly leaseMs: number;
  /** The messages share a transaction, which an interruption of any of them rolls back. */
  readonly hasTransaction: boolean;
  /** An unguarded call has ignored its time limit. */
  readonly onOverdue?: (() => void) | undefined;
}

/** How long a job waits whose earlier handler still runs. */
const STILL_RUNNING_SECONDS = 5;
/** How long an unguarded call gets to heed its time limit, before it is reported. */
const HEEDING_MS = 1_000;

/** Those that run in this process, by job. */
export const unguardedCalls = sharedByCopies("unguardedCalls", new Map<string, Promise<unknown>>());

export class Attempt {
  /** The user's handler has seen the messages. */
  hasStarted = false;
  /** The user's code, while it runs. */
  running: Promise<unknown> | undefined;
  /** The message whose interruption has ended the attempt. */
  interrupted: Item<unknown> | undefined;
  readonly #items: readonly Item<unknown>[];
  readonly #rules: Rules;
  readonly #report: Report;
  readonly #givenUp = new AbortController();
  readonly #timers: NodeJS.Timeout[] = [];
  /** Awaits the unguarded call, if one has begun. */
  #unguarded: (() => Promise<unknown>) | undefined;
  /** An unguarded call runs past its time limit. */
  #isOverdue = false;

  constructor(items: readonly Item<unknown>[], rules: Rules, report: Report) {
    this.#items = items;
    this.#rules = rules;
    this.#report = report;
    for (const { leased, message } of items) {
      leased.attempt = this;
      handledMessages.set(message.deliveryId, message);
    }
  }

  /** A new attempt would repeat its work, so `stop` waits for it and for its last step by default, unless it awaits that `stop`. */
  mustFinish(): boolean {
    if (this.#unguarded !== undefined && isOnStack({ run: this.#unguarded })) this.#unguarded = undefined;
    return this.#unguarded !== undefined && !this.#isOverdue && this.interrupted === undefined;
  }

  /** Waits for the work, which uses `call`, and for the user's code. After an interruption, it fails with that and not with their errors. */
  async run(work: Promise<void>): Promise<void> {
    const { signal } = this.#givenUp;
    try {
      await unlessAborted(signal, work);
    } catch (error) {
      const { running } = this;
      // Without an interruption, a transaction fails before its function has ended only if the client has given up its connection.
      if (running !== undefined && this.interrupted === undefined) this.interrupt("lost connection", error);
      if (running !== undefined) await unlessAborted(signal, running).catch(() => {});
      throw this.interrupted === undefined ? error : this.interrupted.message.signal.reason;
    }
  }

  /** Calls the user's code, with its timeout. */
  async call(handler: () => unknown, kind?: CallKind): Promise<void> {
    const messages = this.#items.map(({ message }) => message);
    for (const { signal } of messages) signal.throwIfAborted();
    this.hasStarted = true;
    const first = messages[0] as Message;
    const jobs = kind === "unguarded" ? this.#items.map(jobOf) : [];
    for (const job of jobs) {
      while (unguardedCalls.has(job)) {
        if (Number.isFinite(this.#rules.leaseMs)) throw new RetryLater(STILL_RUNNING_SECONDS);
        // A function may be frozen between its events, so the earlier call can only end during this one.
        await unlessAborted(first.signal, Promise.allSettled([unguardedCalls.get(job)]));
      }
    }
    const run = async (): Promise<unknown> => {
      this.#watchTime(first, kind);
      return await handler();
    };
    if (kind === "unguarded") this.#unguarded = run;
    let returned: unknown;
    try {
      this.running = asMember(messages, run);
      for (const job of jobs) unguardedCalls.set(job, this.running);
      returned = await this.running;
    } catch (thrown) {
      const error = decisionIn(thrown, () => messages.length === 1 && this.#report(thrown, first));
      noteEvidence(error, false);
      throw error;
    } finally {
      this.running = undefined;
      this.#isOverdue = false;
      for (const job of jobs) unguardedCalls.delete(job);
      for (const timer of this.#timers.splice(0)) clearTimeout(timer);
    }
    if (kind === "unguarded") this.interrupted?.message.signal.throwIfAborted();
    noteValues(messages, returned);
  }

  /** Interrupts all messages. Call it only before the prepare: from then on, the commit record decides. */
  interrupt(why: Interruption, reason: unknown): void {
    const all = this.#items.map(({ leased }) => leased);
    this.interrupted ??= this.#items[0];
    interrupt(all, why, reason);
  }

  /** One of the messages was interrupted. If no code of the user runs, the others keep their signals, and can run again at once. */
  notice(why: Interruption): void {
    if (this.running === undefined) return;
    const first = this.#items.find(({ leased }) => leased.interruption !== undefined) as Item<unknown>;
    const others = this.#items.flatMap(({ leased }) => (leased.interruption === undefined ? leased : []));
    if (others.length > 0 && !this.#rules.hasTransaction) return;
    this.interrupted ??= first;
    const { message } = this.interrupted;
    if (others.length > 0) interrupt(others, "sibling", rolledBackWith(message.messageId));
    const { patience } = INTERRUPTIONS[why];
    const giveUp = (): void => {
      if (patience > 0 && !this.#givenUp.signal.aborted) this.#report(leftRunning(message.signal.reason), message);
      this.#givenUp.abort();
    };
    if (patience === 0) giveUp();
    else this.#after(patience * this.#rules.leaseMs, giveUp);
  }

  #watchTime(first: Message, kind: CallKind | undefined): void {
    const { timeoutSeconds: seconds = kind === "unguarded" ? undefined : HANDLER_TIMEOUT_SECONDS } = this.#rules;
    if (kind === "connected" || (kind === "unguarded" && seconds === undefined)) {
      const warn = (): void => {
        if (first.signal.aborted) return;
        const job = `. ${this.#items.length > 1 ? "Its batch begins with" : "It has"} the job ${jobNameOf(first)}`;
        warnOnce("CAIRN_SLOW_HANDLER", `a handler of queue ${first.queue} ${SLOW_CALLS[kind].text}`, job);
      };
      this.#after(SLOW_CALLS[kind].seconds * 1_000, warn);
    }
    if (seconds === undefined) return;
    if (kind === "unguarded") this.#limitUnguarded(seconds, { ...first });
    else this.#after(seconds * 1_000, () => this.interrupt("timeout", new HandlerTimeoutError(seconds)));
  }

  /**
   * A handler that has read `message.signal` may return early, with its work half done, so its attempt fails at the limit. Any other
   * returns only when it is done, and that counts, however late. So the signal aborts only once the handler has read it.
   */
  #limitUnguarded(seconds: number, copyForReport: Message): void {
    let hasReadSignal = false;
    const abortIfDue = (): void => {
      if (hasReadSignal && this.#isOverdue && !this.interrupted)
        this.interrupt("overdue", new HandlerTimeoutError(seconds));
    };
    for (const { message, leased } of this.#items) {
      watchedSignals.set(message, leased.lost.signal);
      const get = (): AbortSignal => {
        hasReadSignal = true;
        abortIfDue();
        return leased.lost.signal;
      };
      Object.defineProperty(message, "signal", { get });
    }
    this.#after(seconds * 1_000, () => {
      this.#isOverdue = true;
      abortIfDue();
      this.#after(HEEDING_MS, () => {
        this.#report(keepsItsJob(seconds), copyForReport);
        this.#rules.onOverdue?.();
      });
    });
  }

  /** A handler that was left running must not keep the process alive. */
  #after(ms: number, act: () => void): void {
    if (ms <= LONGEST_TIMER_MS) this.#timers.push(unref(setTimeout(act, ms)));
  }
}

const jobOf = ({ leased: { form }, message }: Item<unknown>): string =>
  `${message.queue} ${form.identity ?? form.sequence}`;

const keepsItsJob = (seconds: number): Error =>
  new Error(
    `the handler has run for more than ${seconds} s without a transaction, so it keeps its job until it returns: pass message.signal to its slow calls, or raise handlerTimeoutSeconds`,
  );

const rolledBackWith = (messageId: string): Error =>
  new Error(
    `its batch was rolled back, because message ${messageId} was cancelled or has lost its lease. It runs again, and uses up no delivery`,
  );

const leftRunning = (cause: unknown): Error =>
  new Error(
    "the handler still runs a whole lease after its signal has aborted, so the consumer no longer waits for it: pass message.signal to its slow calls",
    { cause },
  );
