import type { Delivered } from "../../domain/delivery.ts";
import type { PushOutcome } from "../../domain/push.ts";

/** So many blocked calls in a row make one delivery. With their back-off, they take up to a minute and a half. */
const BLOCKS_PER_DELIVERY = 8;
/** Less than a tick, so that the dispatcher stays, and keeps its counts. */
const LONGEST_BACK_OFF_SECONDS = 30;

/** Counts how often each message was blocked. One that is the cause of that must neither repeat for ever, nor hold up the others. */
export class BlockedMessages {
  readonly #times = new Map<string, number>();

  has({ sequence }: Delivered): boolean {
    return this.#times.has(sequence);
  }

  countsIfBlocked({ sequence }: Delivered): boolean {
    return this.#times.get(sequence) === BLOCKS_PER_DELIVERY - 1;
  }

  /** Returns the outcome by which to settle the message. */
  record(message: Delivered, outcome: PushOutcome): PushOutcome {
    const { kind } = outcome;
    if (kind === "refused" || kind === "untried") return outcome;
    if (kind !== "blocked" || this.countsIfBlocked(message)) {
      this.#times.delete(message.sequence);
      return kind === "blocked" ? { ...outcome, kind: "declined" } : outcome;
    }
    const times = this.#times.get(message.sequence) ?? 0;
    this.#times.set(message.sequence, times + 1);
    return { ...outcome, backOffSeconds: Math.min(2 ** times, LONGEST_BACK_OFF_SECONDS) };
  }
}
