/** Fewer transactions don't wait for each other. */
const FEWEST = 4;
/** After waits for a late transaction, 8, 64 and then so many calls don't wait. */
const MOST_SKIPPED = 256;
const BACK_OFF_FACTOR = 8;

/**
 * Says whether a prepare should wait for those of the other running transactions. That pays if they move in step. It doesn't if
 * some take long, or wait for a row that the first one has.
 */
export class Crowd {
  #running = 0;
  /** The running transactions that have begun since the last one arrived at its prepare. They have had no time to be late. */
  #recent = { count: 0 };
  /** The most transactions that ran at once since a wait timed out. */
  #peak = 0;
  #backOff = 1;
  #callsToSkip = 0;

  async during(transaction: () => Promise<void>): Promise<void> {
    const recent = this.#recent;
    recent.count++;
    this.#peak = Math.max(this.#peak, ++this.#running);
    await transaction().finally(() => {
      this.#running--;
      recent.count--;
    });
  }

  /** `lastShared`: the size of the last call. Those transactions are about to return, even if none runs now. */
  isWorthWaiting(lastShared: number): boolean {
    return Math.max(this.#running, lastShared) >= FEWEST && this.#callsToSkip <= 0;
  }

  /** For a prepare that meets no other. After a timeout, the others are probably waiting for its rows. */
  get isWorthWaitingAlone(): boolean {
    return this.#backOff === 1 && this.isWorthWaiting(0);
  }

  /** Returns whether the crowd is complete. */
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
    // None is late: the crowd has only become smaller.
    if (gathered + this.#recent.count >= this.#running) return;
    this.#backOff = Math.min(this.#backOff * BACK_OFF_FACTOR, MOST_SKIPPED);
    this.#callsToSkip = this.#backOff;
  }
}
