import type { KeyAndRow } from "./functions.ts";
import { nameOf, type RecordRow, type RowKey } from "./rows.ts";

export interface Guessable extends RowKey {
  readonly isLikelyNew: boolean;
}

const ROWS = 1_000;
/** A guess is sent with its write. */
const DIGITS_PER_ROW = 4_096;
/** A wrong guess costs a round trip. Where processes take turns on a record, most guesses would be wrong. */
const SKIPPED_AFTER_MISS = 20;

/** What records probably hold, from this process's last transactions. The database checks each guess. */
export class Guesses {
  /** By name, the oldest first. */
  readonly #rows = new Map<string, RecordRow>();
  #toSkip = 0;

  /** Undefined if a guess is unlikely to be right. */
  of(keys: readonly Guessable[]): readonly KeyAndRow[] | undefined {
    if (this.#toSkip > 0) return void this.#toSkip--;
    const rows = keys.map((key) => [key, this.#rows.get(nameOf(key))] as const);
    return rows.every(([key, row]) => row !== undefined || key.isLikelyNew) ? rows : undefined;
  }

  missed(): void {
    this.#toSkip = SKIPPED_AFTER_MISS;
  }

  learn(rows: Iterable<KeyAndRow>): void {
    for (const [key, row] of rows) {
      this.#rows.delete(nameOf(key));
      if (row?.item && row.item.length <= DIGITS_PER_ROW) this.#rows.set(nameOf(key), row);
    }
    for (const name of this.#rows.keys()) {
      if (this.#rows.size <= ROWS) return;
      this.#rows.delete(name);
    }
  }
}
