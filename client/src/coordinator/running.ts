/**
 * A pack is cheaper the more parts it has, so a transaction that is ready to prepare may wait a moment for the others that are running
 * in its process. That pays if they move in step. It only wastes time if one of them is slow, or waits for a row that the first one
 * has locked.
 *
 * This class counts the running transactions, and learns from each wait. It expects as many transactions as have recently run at
 * once. If one of them stays away until the wait times out, the next 8 calls don't wait, then 64, and then 256. Each wait that
 * succeeds halves that number.
 */

/** Fewer transactions don't wait for each other. */
const FEWEST = 4;
/** The transactions of a pushed event begin together, and each call that they save costs money. */
const FEWEST_IN_FUNCTIONS = 2;
const MOST_SKIPPED = 256;
const BACK_OFF_FACTOR = 8;

export class RunningTransactions {
  readonly #fewest: number;
  #running = 0;
  /** How many of them began after the latest one reached its prepare. They don't count as late, because they have only just begun. */
  #recent = { count: 0 };
  /** The most transactions that ran at once since a wait timed out. */
  #peak = 0;
  #backOff = 1;
  #callsToSkip = 0;

  constructor({ isFunction = false } = {}) {
    this.#fewest = isFunction ? FEWEST_IN_FUNCTIONS : FEWEST;
  }

  async during(transaction: () => Promise<void>): Promise<void> {
    const recent = this.#recent;
    recent.count++;
    this.#peak = Math.max(this.#peak, ++this.#running);
    await transaction().finally(() => {
      this.#running--;
      recent.count--;
    });
  }

  /** `lastShared` is the size of the last call. Its callers are about to begin their next transactions, even if none runs now. */
  isWorthWaiting(lastShared: number): boolean {
    return Math.max(this.#running, lastShared) >= this.#fewest && this.#callsToSkip <= 0;
  }

  /** For a prepare that meets no other. If a wait has timed out lately, the others are probably waiting for this one's rows. */
  get isWorthWaitingAlone(): boolean {
    return this.#backOff === 1 && this.isWorthWaiting(0);
  }

  /** Call when a transaction has reached its prepare. Returns whether all that are expected have gathered. */
  noteArrival(gathered: number): boolean {
    this.#recent = { count: 0 };
    return gathered >= this.#peak;
  }

  noteCall(): void {
    this.#callsToSkip--;
  }

  noteSuccess(): void {
    this.#backOff = Math.max(this.#backOff / 2, 1);
  }

  noteTimeout(gathered: number): void {
    this.#peak = this.#running;
    // No transaction is late: fewer are running than before.
    if (gathered + this.#recent.count >= this.#running) return;
    this.#backOff = Math.min(this.#backOff * BACK_OFF_FACTOR, MOST_SKIPPED);
    this.#callsToSkip = this.#backOff;
  }
}
