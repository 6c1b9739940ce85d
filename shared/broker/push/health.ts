import type { Delivered } from "../../domain/delivery.ts";
import type { PushFailure, PushOutcome } from "../../domain/push.ts";

const FAILURES_BEFORE_PAUSES = 5;
const FIRST_PAUSE_MS = 1_000;
const LONGEST_PAUSE_MS = 60_000;

/** A circuit breaker, so that a broken target does not use up the deliveries of a whole backlog. */
export class TargetHealth {
  failure: PushFailure | undefined;
  pausedUntilMs = 0;
  #failedCalls = 0;

  /** Then the target gets one message at a time. */
  get isBroken(): boolean {
    return this.#failedCalls >= FAILURES_BEFORE_PAUSES;
  }

  record(messages: readonly Delivered[], outcomes: readonly PushOutcome[], nowMs: number): void {
    if (outcomes.some(({ kind }) => kind === "accepted")) {
      this.failure = undefined;
      this.reset();
      return;
    }
    const { kind, reason } = outcomes[0] ?? {};
    if (reason !== undefined) this.failure = { sinceMs: this.failure?.sinceMs ?? nowMs, reason };
    // Retries have their own back-off. If they counted, a few bad messages would keep all others waiting.
    const counts = kind === "refused" || (kind === "failed" && messages.some(({ deliveries }) => deliveries === 1));
    // Calls that end during a pause began before it.
    if (!counts || nowMs < this.pausedUntilMs) return;
    const pauses = ++this.#failedCalls - FAILURES_BEFORE_PAUSES;
    if (pauses >= 0) this.pausedUntilMs = nowMs + Math.min(FIRST_PAUSE_MS * 2 ** pauses, LONGEST_PAUSE_MS);
  }

  reset(): void {
    this.#failedCalls = 0;
    this.pausedUntilMs = 0;
  }
}
