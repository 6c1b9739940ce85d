/**
 * A send commits or rolls back exactly as an INSERT at the same point of the transaction would, and so does an accept
 * or a change of a timer. The client marks that point with a local setting, so `RESET ALL` fails the transaction. A
 * send after a failed statement is undone by the next rollback to a savepoint, and with postgres.js it fails the whole
 * transaction. If an ORM turns the transaction into a savepoint, its messages wait for the outer commit.
 */

import type { Marks } from "../../queues/collector.ts";
import { endsWithin, nextTurn } from "../../waiting.ts";
import type { Rows } from "../sql/connection.ts";
import { hasCode, statementFailed, unlessFailedBefore } from "./errors.ts";
import { setLocal } from "./settings.ts";

export type Query = (text: string, values?: readonly unknown[]) => Promise<Rows>;

/** An SQL condition: this connection is in a transaction that the client has marked, or in one around it. */
export const IS_INSIDE = "coalesce(current_setting('cairn.mark_0', true), '') <> ''";

/** How long a send waits for its mark. */
const BLOCKED_MS = 250;
/** Further marks share one setting. A session never forgets a setting's name, and each new one takes longer to add. */
const OWN_SETTINGS = 32;
const SHARED = "current_setting('cairn.marks', true)";
/** Pgpool-II sends a statement with a volatile function, or with the documented prefix, to the primary, which alone has all marks. */
export const ON_PRIMARY = "random() as cairn_primary";

/**
 * Shows what other code has done to a transaction. A mark is a setting that is local to the transaction, so PostgreSQL undoes it
 * with its savepoint. Mark 0 is set before other code can reach the connection: it is lost only when the transaction ends.
 * Until then nothing can be undone, so no statement is spent on marks.
 *
 * A send queues its mark on the connection at once, where an INSERT in its place would be. Only that position decides its fate.
 */
export class TransactionMarks implements Marks {
  readonly #query: Query;
  readonly #mayDo: boolean;
  readonly #keepsOrder: boolean;
  /** Tells these marks from those of an earlier part of the same outer transaction. */
  readonly #number: number;
  readonly #value: string;
  #count = 0;
  /** The number of marks whose sends have stopped waiting for them. */
  #overdue = 0;
  #first: Promise<unknown> | undefined;
  #shared: Promise<number> | undefined;
  /** An SQL condition: no rollback to a savepoint has made the answer of `remaining` wrong. */
  #isNewestKept: string | undefined;
  /** The server's id of the transaction, if `remaining` has found that it has written. */
  transactionId: string | undefined;

  /** `keepsOrder`: no later statement can overtake a mark that has not been awaited. */
  constructor(query: Query, mayDo: boolean, keepsOrder: boolean, number: number) {
    this.#number = number;
    this.#value = `'${number}'`;
    this.#keepsOrder = keepsOrder;
    this.#query = query;
    this.#mayDo = mayDo;
  }

  /** Other code may have reached the connection. */
  get isWatched(): boolean {
    return this.#first !== undefined;
  }

  /** An SQL condition: mark 0 is still there, and so are all that `remaining` has found. */
  get isIntact(): string {
    return this.#isNewestKept ?? (this.#first === undefined ? "true" : this.#has(0));
  }

  /** Sets mark 0, unless it is set. Call it before each statement that may be a savepoint, or may end the transaction. */
  watch(): Promise<unknown> {
    this.noteStatement();
    this.#first ??= this.#setNext();
    // `remaining` reports a failure.
    this.#first.catch(() => {});
    return this.#first;
  }

  /** The application runs a statement. A later send must not share a mark that lies before it. */
  noteStatement(): void {
    this.#shared = undefined;
  }

  /** Messages that are sent together share a mark: no savepoint can have been awaited between them. */
  async set(): Promise<number> {
    if (this.#first === undefined) return 0;
    this.#shared ??= this.#setOrQueue();
    // Jest's fake timers stop `queueMicrotask`.
    void Promise.resolve().then(() => {
      this.#shared = undefined;
    });
    return this.#shared;
  }

  async remaining(): Promise<ReadonlySet<number>> {
    if (this.#first === undefined) return new Set([0]);
    const marks = Array.from(
      { length: Math.min(this.#count, OWN_SETTINGS) },
      (_, mark) => `current_setting('cairn.mark_${mark}', true)`,
    );
    const text = `select array_positions(array[${marks.join()}], ${this.#value})::text as kept, ${SHARED} as shared, ${this.isIntact} as intact,
                         txid_current_if_assigned()::text as id from ${ON_PRIMARY}`;
    const [row] = await this.#first
      .then(() => this.#query(text))
      .catch((cause) => {
        if (!hasCode(cause, /^25P02$/)) throw cause;
        throw statementFailed({ cause });
      });
    const kept = new Set(
      String(row?.kept)
        .match(/\d+/g)
        ?.map((position) => Number(position) - 1),
    );
    if (row?.intact !== true) throw endedByOthers();
    if (typeof row.id === "string") this.transactionId = row.id;
    const ranges = [...String(row?.shared).matchAll(new RegExp(`(\\d+)-(\\d+):${this.#number}\\b`, "g"))];
    const newest = ranges.at(-1)?.[0];
    // A rollback to a savepoint removes the newest marks first.
    this.#isNewestKept = newest ? `${SHARED} like '% ${newest}'` : this.#has(Math.max(...kept));
    for (const [, from, to] of ranges) for (let mark = Number(from); mark <= Number(to); mark++) kept.add(mark);
    return kept;
  }

  /**
   * Like `remaining`, but saves its statement if `write` succeeds. That gets an SQL condition which holds if no mark is lost. It
   * returns the transaction's id if it has written under that condition.
   */
  async remainingAfter(write: (isNoneLost: string) => Promise<string | undefined>): Promise<ReadonlySet<number>> {
    if (this.#first === undefined || this.#count > OWN_SETTINGS) return this.remaining();
    const all = Array.from({ length: this.#count }, (_, mark) => mark);
    const isNoneLost = all.map((mark) => this.#has(mark)).join(" and ");
    const id = await this.#first.then(() => write(isNoneLost)).catch(unlessFailedBefore);
    if (!id) return this.remaining();
    this.transactionId = id;
    this.#isNewestKept = isNoneLost;
    return new Set(all);
  }

  #has(mark: number): string {
    return `current_setting('cairn.mark_${mark}', true) = ${this.#value}`;
  }

  /**
   * An open cursor blocks the connection, and its reader may be waiting for this send. So a send doesn't wait long for its mark.
   * Behind an overdue mark it waits only for one turn of the event loop, in which an ORM passes the statement on to its driver.
   */
  async #setOrQueue(): Promise<number> {
    const mark = this.#count;
    const setting = this.#setNext().catch(unlessFailedBefore);
    if (!this.#keepsOrder) return setting.then(() => mark);
    if (this.#overdue === 0 && (await endsWithin(BLOCKED_MS, setting))) return mark;
    this.#overdue++;
    this.#first = Promise.all([this.#first, setting.finally(() => this.#overdue--)]).then(() => {});
    this.#first.catch(() => {});
    await nextTurn();
    return mark;
  }

  #setNext(): Promise<unknown> {
    const mark = this.#count++;
    if (mark >= OWN_SETTINGS) {
      // The setting lists ranges, so it grows only with rollbacks. This mark extends the last range, or else begins one.
      const added = ` ${mark}-${mark}:${this.#number}`;
      const value = `replace(concat(${SHARED}, '${added}'), '-${mark - 1}:${this.#number}${added}', '-${mark}:${this.#number}')`;
      return this.#query(setLocal([{ name: "cairn.marks", value }], this.#mayDo));
    }
    // Not in a DO block: after one, the transaction could not set its isolation level.
    return this.#query(`set local cairn.mark_${mark} = ${this.#value}`);
  }
}

/** Whether this is a single statement that can neither set a savepoint nor end its transaction. */
export const isOrdinary = (text: string): boolean =>
  /^\s*(select|insert|update|delete|merge|with)\b[^;]*(;\s*)?$/i.test(text);

export const endedByOthers = (): Error =>
  new Error(
    "other code has run COMMIT, ROLLBACK or RESET ALL in the transaction, so rows may be committed without their messages: " +
      "let that code use a savepoint, and throw to roll back",
  );
