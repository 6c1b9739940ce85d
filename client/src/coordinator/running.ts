/**
 * A pack is cheaper the more parts it has, so a transaction that is ready to prepare may wait a moment for the others that are running
 * in its process. That pays if they move in step. It only wastes time if one of them is slow, or waits for a row that the first one
 * has locked.
 *
 * This class counts the running transactions, and learns from each wait. It expects as many transactions as have recently run at
 * once. If one of them stays away until the wait times out, the next 8 calls don't wait, then 64, and then 256. Each wait that
 * succeeds halves that number.
 *
 * With an embedded service, two transactions already wait for each other: several processes share the work, each runs only a few, and
 * each call costs the application's database several round trips. If one of so few has waited in vain for any other, they are out of
 * step, and the next 8 calls don't wait. If no other is even left in the process, they have met by chance, as those of web requests do,
 * and that number grows as it does for a late one. They also wait as long as a call has lately taken, if that is longer than usual: the
 * call and the transactions use the same process and database, so whatever slows the one down makes the others late.
 */

/** Fewer transactions don't wait for each other. */
const FEWEST = 4;
/** The transactions of a pushed event begin together, and each call that they save costs money. */
const FEWEST_IN_FUNCTIONS = 2;
const FEWEST_IF_EMBEDDED = 2;
const NEXT_PART_MS = 10;
const LONGEST_NEXT_PART_MS = 50;
/** The share of the latest call in the average duration. */
const WEIGHT_OF_CALL = 0.25;
const MOST_SKIPPED = 256;
const BACK_OFF_FACTOR = 8;

export class RunningTransactions {
  readonly #fewest: number;
  readonly #isEmbedded: boolean;
  #running = 0;
  /** Also those that wait for a connection or for their commit. */
  #unfinished = 0;
  /** How many of them began after the latest one reached its prepare. They don't count as late, because they have only just begun. */
  #recent = { count: 0 };
  /** The most transactions that ran at once since a wait timed out. */
  #peak = 0;
  #backOff = 1;
  #callsToSkip = 0;
  #callMs = 0;

  constructor({ isFunction = false, isEmbedded = false } = {}) {
    this.#isEmbedded = isEmbedded;
    this.#fewest = isFunction ? FEWEST_IN_FUNCTIONS : FEWEST;
  }

  /** Call when a transaction begins, and call the result when its branch has ended. */
  noteBegin(): () => void {
    this.#unfinished++;
    return () => void this.#unfinished--;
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
    const fewest = this.#isEmbedded ? FEWEST_IF_EMBEDDED : this.#fewest;
    return Math.max(this.#running, lastShared) >= fewest && this.#callsToSkip <= 0;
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

  noteDuration(callMs: number): void {
    this.#callMs += (Math.min(callMs, LONGEST_NEXT_PART_MS) - this.#callMs) * WEIGHT_OF_CALL;
  }

  /** How long the parts of a pack wait for the next one. */
  get nextPartMs(): number {
    return this.#isEmbedded ? Math.max(NEXT_PART_MS, Math.round(this.#callMs)) : NEXT_PART_MS;
  }

  noteSuccess(): void {
    this.#backOff = Math.max(this.#backOff / 2, 1);
  }

  noteTimeout(gathered: number): void {
    const isFewAndAlone = this.#isEmbedded && this.#peak < FEWEST && gathered === 1;
    const wasChance = isFewAndAlone && this.#unfinished <= 1;
    if (isFewAndAlone) this.#callsToSkip = BACK_OFF_FACTOR;
    this.#peak = this.#running;
    // No transaction is late: fewer are running than before.
    if (!wasChance && gathered + this.#recent.count >= this.#running) return;
    this.#backOff = Math.min(this.#backOff * BACK_OFF_FACTOR, MOST_SKIPPED);
    this.#callsToSkip = this.#backOff;
  }
}
