/**
 * Lets functions share their hand-overs. A function has one request and is frozen when it returns, so it can't gather rows in the
 * background as a server does. If each handed over its own row, each message would cost two calls and two transactions.
 *
 * So after its commit, a function asks the database which of three roles it has:
 *
 * - Another function is collecting. This one returns at once.
 * - Others are sending, and none is collecting. This one is the collector: it waits under a lock, and then hands over all rows.
 *   So is one whose process has met other senders within the last second.
 * - It is alone, and hands over without a wait.
 *
 * No row is missed, because a function asks after its commit, and the collector looks for rows after it has released the lock. The lock
 * lasts for one statement, so a collector that freezes or dies doesn't keep it. Its rows then wait for the next hand-over.
 *
 * A plain job can also go straight to Cairn, which is cheaper unless others share the hand-over. Only a hand-over shows whether they do.
 * So a busy process tries some, and keeps to them as long as it meets others. A loop in a lone function is busy, too, but meets none.
 *
 * The lock only saves work: order and exactly-once delivery rest on the claim and the commit record. If the
 * database refuses it, each function hands over its own rows. A lease in the outbox's row would cost a write for each
 * turn, and outlast a dead collector. A waiting function never commits another's branch, because such commits conflict.
 */
import { messageOf } from "../errors.ts";
import { joinable } from "../platform.ts";
import type { Source } from "./port.ts";

/** How long the collector waits for rows. A hand-over costs about as much as ten transactions. */
export const LONGEST_COLLECT_MS = 100;

/** How long a process assumes that others are still sending, after it has met them. */
const OTHERS_MS = 1_000;
/** A process keeps to the outbox for `TRIES` transactions after it has met others. A busy one tries as many in each `TRIES_EVERY`. */
const TRIES = 10;
const TRIES_EVERY = 50;

export class Collecting {
  readonly #source: Source;
  /** The role that this process is asking for, or has. True if it hands over. */
  #role: Promise<boolean> | undefined;
  #hasReported = false;
  #othersUntilMs = 0;
  /** The transactions that are left to try the outbox. It is negative while a busy process waits for its next tries. */
  #triesLeft = TRIES - TRIES_EVERY;

  constructor(source: Source) {
    this.#source = source;
  }

  /** Whether plain jobs should become rows. Call it once for each transaction that sends. */
  isWorthSharing(isQuiet: boolean): boolean {
    if (!isQuiet && this.#triesLeft <= TRIES - TRIES_EVERY) this.#triesLeft = TRIES;
    return this.#triesLeft-- > 0;
  }

  /**
   * Call this after a commit of `sent` rows. `handOver` gets whether this process must hand over all rows that are committed by then.
   * Concurrent transactions of a process share one role, or each would hold up the others with a wait on a connection of their pool.
   */
  async share(sent: number, handOver: (isNeeded: Promise<boolean>) => Promise<void>): Promise<void> {
    let own = undefined as Promise<boolean> | undefined;
    let hasEnded = false;
    const giveUp = (): void => {
      hasEnded = true;
      if (this.#role === own) this.#role = undefined;
    };
    const ask = async (): Promise<boolean> => {
      // A collector that an earlier question has found may have looked for rows before this commit.
      while (joinable(this.#role) !== undefined) if (await this.#role) return true;
      if (hasEnded) return false;
      own = this.#collect(sent).then((isNeeded) => {
        if (!isNeeded) giveUp();
        return isNeeded;
      });
      this.#role = own;
      return own;
    };
    await handOver(ask()).finally(giveUp);
  }

  /** At moderate load, most functions find no other's row, although one would arrive during a wait. So a process remembers others. */
  noteOthers(): void {
    this.#othersUntilMs = performance.now() + OTHERS_MS;
    this.#triesLeft = TRIES;
  }

  async #collect(sent: number): Promise<boolean> {
    const { outbox, coordinator } = this.#source;
    try {
      // Its own rows then count as those of others.
      const isNeeded = await outbox.collect(performance.now() < this.#othersUntilMs ? 0 : sent, LONGEST_COLLECT_MS);
      if (!isNeeded) this.noteOthers();
      return isNeeded;
    } catch (cause) {
      const message = `this function could not share its hand-over with others, so it hands over itself: ${messageOf(cause)}`;
      if (!this.#hasReported) coordinator.background.report(new Error(message, { cause }));
      this.#hasReported = true;
      // It may have had the lock, so that others have left their rows to it.
      return true;
    }
  }
}
