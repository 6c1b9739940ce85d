/** An application whose transactions each write a row and send a message. */
export interface Case {
  readonly name: string;
  /** Callers that begin one transaction after the other, or the concurrency of the consumer. */
  readonly atOnce?: number;
  /** Instead of callers: transactions that arrive at random, whether or not the earlier ones have ended. */
  readonly perSecond?: number;
  /** The transactions are those of `db.consume`. */
  readonly consumes?: true;
  /** Most handlers take 2 ms, some 200 ms, and one lasts for the whole run. */
  readonly varies?: true;
  /** All transactions update one row. */
  readonly hasHotRow?: true;
  /** Each transaction waits for another one, which it begins. */
  readonly nests?: true;
  /** The share of COMMITs that take 200 ms. */
  readonly slowCommits?: number;
  /** One COMMIT lasts for the rest of the run. */
  readonly hangs?: true;
  /** The share of COMMITs that a constraint refuses. */
  readonly failingCommits?: number;
}

/** The pool has pg's default size, 10. */
export const cases: readonly Case[] = [
  { name: "one caller alone", atOnce: 1 },
  { name: "more callers than connections", atOnce: 20 },
  { name: "handlers of varied length", atOnce: 10, varies: true },
  { name: "handlers of varied length, db.consume", atOnce: 10, varies: true, consumes: true },
  { name: "random arrivals", perSecond: 120, varies: true },
  { name: "a hot row", atOnce: 10, hasHotRow: true },
  { name: "nested transactions", atOnce: 4, nests: true },
  { name: "slow COMMITs", atOnce: 10, slowCommits: 0.02 },
  { name: "a hung COMMIT", atOnce: 10, hangs: true },
  { name: "failing COMMITs", atOnce: 10, failingCommits: 0.04 },
  { name: "failing COMMITs, db.consume", atOnce: 10, failingCommits: 0.04, consumes: true },
];
