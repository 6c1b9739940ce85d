/**
 * A transaction's marks have a number as their value, which tells them from those of an earlier part of the same outer transaction.
 * SET LOCAL takes no parameters, and `pg_stat_statements` can keep an entry for each of its texts. With a new number each time, these
 * entries would evict those of the application. So a number is used again, once no rollback can bring its marks back.
 */
import type { Watch } from "../sql/watchdog.ts";

export interface MarkNumber {
  readonly value: number;
  /** Only the first call counts. */
  release(): void;
}

let highest = 0;

/** The client's own transactions release their numbers without a proof of their end, so the application's never get those. */
const free: Readonly<Record<Watch["owner"], number[]>> = { application: [], client: [] };

export const takeMarkNumber = (owner: Watch["owner"]): MarkNumber => {
  const value = free[owner].pop() ?? ++highest;
  let isReleased = false;
  return {
    value,
    release() {
      if (!isReleased) free[owner].push(value);
      isReleased = true;
    },
  };
};
