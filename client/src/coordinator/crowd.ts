/** Fewer transactions don't wait for each other. */
const FEWEST = 4;
/** After waits that timed out, 8, 64 and then so many calls don't wait. */
const MOST_SKIPPED = 256;
const BACK_OFF_FACTOR = 8;

/**
 * Says whether a prepare should wait for those of the other running transactions. That pays if they move in step. It doesn't if
 * some take long, or wait for a row or a connection that the first one has.
 */
export class Crowd {
  #running = 0;
  /** The most transactions that ran at once since a wait timed out. */
  #peak = 0;
  #backOff = 1;
  #callsToSkip = 0;

  async during(transaction: () => Promise<void>): Promise<void> {
    this.#peak = Math.max(this.#peak, ++this.#running);
    await transaction().finally(() => this.#running--);
  }

  get isWorthWaiting(): boolean {
    return this.#running >= FEWEST && this.#callsToSkip <= 0;
  }

  isComplete(gathered: number): boolean {
    return gathered >= this.#peak;
  }

  noteCall(): void {
    this.#callsToSkip--;
  }

  noteSuccess(): void {
    this.#backOff = Math.max(this.#backOff / 2, 1);
  }

  noteTimeout(): void {
    this.#backOff = Math.min(this.#backOff * BACK_OFF_FACTOR, MOST_SKIPPED);
    this.#callsToSkip = this.#backOff;
    this.#peak = this.#running;
  }
}
