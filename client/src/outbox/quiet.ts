/**
 * Tells a process that sends now and then from one that sends all the time. A quiet one can afford to wait for Cairn, and a busy one
 * shares its hand-overs. Only the pauses between transactions count, because a loop that waits for a distant Cairn has a low rate, too.
 */

/** So many transactions may follow each other closely. */
const BURST = 20;
/** A pause of this length makes room for one more. */
const PAUSE_MS = 50;
/** A function has one request at a time, so the rest of that request lies between two transactions, however high the load is. */
const FUNCTION_PAUSE_MS = 500;

export class Quiet {
  readonly #pauseMs: number;
  #count = 0;
  #endedAtMs = 0;

  constructor(isFunction = false) {
    this.#pauseMs = isFunction ? FUNCTION_PAUSE_MS : PAUSE_MS;
  }

  /** For a transaction that has begun at this time. */
  isQuiet(startMs: number): boolean {
    return this.#countAt(startMs) < BURST;
  }

  /** Call it when a transaction that has sent is about to return. */
  note(startMs: number, endMs: number): void {
    this.#count = Math.min(this.#countAt(startMs) + 1, 2 * BURST);
    this.#endedAtMs = endMs;
  }

  #countAt(startMs: number): number {
    return Math.max(0, this.#count - Math.max(0, startMs - this.#endedAtMs) / this.#pauseMs);
  }
}
