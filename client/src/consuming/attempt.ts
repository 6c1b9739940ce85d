/**
 * An attempt calls the user's code for some messages, and waits for it. After an interruption, it waits only for as long as the table
 * in `interruptions.ts` says. A batch without a transaction counts as interrupted only if all its messages are, because the handler
 * can still finish the others.
 */

import { asMember } from "../cohorts/members.ts";
import { HandlerTimeoutError } from "../errors.ts";
import { handledMessages, type Message } from "../message.ts";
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
  readonly leaseMs: number;
  /** The messages share a transaction, which an interruption of any of them rolls back. */
  readonly hasTransaction: boolean;
}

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
  /** The calls of a long job share its timeout. The time between them doesn't count. */
  #spentMs = 0;

  constructor(items: readonly Item<unknown>[], rules: Rules, report: Report) {
    this.#items = items;
    this.#rules = rules;
    this.#report = report;
    for (const { leased, message } of items) {
      leased.attempt = this;
      handledMessages.set(message.deliveryId, message);
    }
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
    const { timeoutSeconds = kind === "long" ? undefined : HANDLER_TIMEOUT_SECONDS } = this.#rules;
    if (kind === "connected" || (kind === "long" && timeoutSeconds === undefined)) {
      const { seconds, text } = SLOW_CALLS[kind];
      const warn = (): void => {
        if (first.signal.aborted) return;
        const job = `. ${messages.length > 1 ? "Its batch begins with" : "It has"} the job ${jobNameOf(first)}`;
        warnOnce("CAIRN_SLOW_HANDLER", `a handler of queue ${first.queue} ${text}`, job);
      };
      this.#after(seconds * 1_000 - this.#spentMs, warn);
    }
    if (timeoutSeconds !== undefined) {
      const timeOut = (): void => this.interrupt("timeout", new HandlerTimeoutError(timeoutSeconds));
      this.#after(timeoutSeconds * 1_000 - this.#spentMs, timeOut);
    }
    const startMs = performance.now();
    try {
      this.running = Promise.resolve(asMember(messages, handler));
      noteValues(messages, await this.running);
    } catch (error) {
      noteEvidence(error, false);
      throw error;
    } finally {
      this.running = undefined;
      this.#spentMs += performance.now() - startMs;
      for (const timer of this.#timers.splice(0)) clearTimeout(timer);
    }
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

  /** A handler that was left running must not keep the process alive. */
  #after(ms: number, act: () => void): void {
    if (ms <= LONGEST_TIMER_MS) this.#timers.push(unref(setTimeout(act, Math.max(ms, 0))));
  }
}

const rolledBackWith = (messageId: string): Error =>
  new Error(
    `its batch was rolled back, because message ${messageId} was cancelled or has lost its lease. It runs again, and uses up no delivery`,
  );

const leftRunning = (cause: unknown): Error =>
  new Error(
    "the handler still runs a whole lease after its signal has aborted, so the consumer no longer waits for it: pass message.signal to its slow calls",
    { cause },
  );
