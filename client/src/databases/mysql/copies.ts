/**
 * MySQL commits a transaction at many statements, and any procedure may do so. The messages that the transaction holds in memory
 * would miss that commit. So before each statement that isn't known to be safe, the client inserts a copy of each held message.
 *
 * If the statement commits, the copies are the messages, and the rest of the transaction is rolled back. If it doesn't, the copies
 * are deleted at the end, and the held messages get their place as usual. A rollback to a savepoint can remove a copy but not its
 * earlier send, so each set of copies has a mark, and is inserted again if that is lost.
 */
import { type Held, type HeldRows, lateRowOf } from "../sql/held-rows.ts";
import type { Guard } from "./guard.ts";
import type { Query } from "./pool.ts";
import type { MysqlSending } from "./sending.ts";
import { isOrdinary } from "./text.ts";

interface Copied {
  readonly mark: number;
  /** This set and the earlier ones cover so many of the held messages. */
  readonly count: number;
  readonly ids: readonly string[];
}

export class Copies {
  readonly #guard: Guard;
  readonly #held: HeldRows;
  readonly #sending: MysqlSending;
  readonly #sets: Copied[] = [];

  constructor(guard: Guard, held: HeldRows, sending: MysqlSending) {
    this.#guard = guard;
    this.#held = held;
    this.#sending = sending;
  }

  /** What must run before this statement of the application, if anything. */
  before(text: string): ((query: Query) => Promise<void>) | undefined {
    const count = this.#held.all.length;
    if (count === 0 || isOrdinary(text) || isAboutSavepoints(text)) return undefined;
    return (query) => this.#insertUpTo(count, query);
  }

  /** Call it after the last statement of the application, with the marks that remain. */
  async delete(remaining: ReadonlySet<number>): Promise<void> {
    const ids = this.#sets.filter(({ mark }) => remaining.has(mark)).flatMap(({ ids }) => ids);
    if (ids.length > 0) await this.#sending.deleteCopies(ids);
  }

  async #insertUpTo(count: number, query: Query): Promise<void> {
    const { markers } = this.#guard;
    // A rollback removes the newest marks first.
    for (const { mark } of [...this.#sets].reverse()) {
      if (await markers.has(mark, query)) break;
      this.#sets.pop();
    }
    const uncopied: readonly Held[] = await Promise.all(this.#held.all.slice(this.#sets.at(-1)?.count, count));
    if (uncopied.length === 0) return;
    const mark = await this.#guard.set(query);
    const ids: string[] = [];
    for (const held of uncopied) {
      if (await markers.has(held.mark, query)) ids.push(await this.#sending.insertCopy(lateRowOf(held), query));
    }
    this.#sets.push({ mark, count, ids });
  }
}

const isAboutSavepoints = (text: string): boolean =>
  /^\s*(savepoint|release\s+savepoint|rollback)\b[^;]*(;\s*)?$/i.test(text);
