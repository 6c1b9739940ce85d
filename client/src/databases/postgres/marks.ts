import type { Marks } from "../../transaction.ts";
import type { Rows } from "./database.ts";
import { hasCode } from "./errors.ts";

export type Query = (text: string, values?: readonly unknown[]) => Promise<Rows>;

/** An SQL condition: this connection is in a transaction that the client has marked, or in one around it. */
export const IS_INSIDE = "coalesce(current_setting('cairn.mark_0', true), '') <> ''";

let transactions = 0;

/**
 * Shows what other code has done to a transaction. A mark is a setting that is local to the transaction, so PostgreSQL undoes it
 * with its savepoint. Mark 0 is set before anything else: it is lost only when the transaction ends.
 */
export class TransactionMarks implements Marks {
  readonly #query: Query;
  /** Tells these marks from those of an earlier part of the same outer transaction. */
  readonly #value = `'${++transactions}'`;
  #count = 0;
  #shared: Promise<number> | undefined;
  /** An SQL condition: mark 0 is still there. */
  readonly isIntact: string = `current_setting('cairn.mark_0', true) = ${this.#value}`;

  constructor(query: Query) {
    this.#query = query;
  }

  /** Messages that are sent together share a mark: no savepoint can have been awaited between them. */
  set(): Promise<number> {
    if (this.#shared !== undefined) return this.#shared;
    const mark = this.#count++;
    // Not `select set_config`: after a query, the transaction could not set its isolation level.
    this.#shared = this.#query(`set local cairn.mark_${mark} = ${this.#value}`).then(() => mark);
    queueMicrotask(() => this.separate());
    return this.#shared;
  }

  /** A statement follows, which may be a savepoint. */
  separate(): void {
    this.#shared = undefined;
  }

  async remaining(): Promise<ReadonlySet<number>> {
    const marks = Array.from({ length: this.#count }, (_, mark) => `current_setting('cairn.mark_${mark}', true)`);
    const text = `select array_positions(array[${marks.join()}], ${this.#value})::text as kept`;
    const [row] = await this.#query(text).catch((cause) => {
      if (!hasCode(cause, /^25P02$/)) throw cause;
      throw new Error("nothing was committed: a statement of the transaction had failed", { cause });
    });
    const kept = new Set(
      String(row?.kept)
        .match(/\d+/g)
        ?.map((position) => Number(position) - 1),
    );
    if (!kept.has(0)) throw endedByOthers();
    return kept;
  }
}

export const endedByOthers = (): Error =>
  new Error(
    "other code has run COMMIT, ROLLBACK or RESET ALL in the transaction, so rows may be committed without their messages: " +
      "let that code use a savepoint, and throw to roll back",
  );
