/**
 * With the store in the same database, a hand-over needs no branch and no commit record: it reads the oldest rows without a lock, and
 * one statement then stores their messages and deletes them. That statement does nothing if another hand-over has come in between.
 *
 * Only the usual case takes this way. Anything else is left to two phases, which are safe after any failure here, because the rows
 * and their messages change together. They also find the failure's cause, and report it.
 */
import type { Glance, LastHandOver, Source } from "./port.ts";
import { countFitting, messageIn, type Row, sorted } from "./rows.ts";

export interface Step {
  readonly result: "done" | "more" | "locked";
  /** Those that it has handed over. */
  readonly rows: readonly Row[];
  /** Another process seems to have taken the rows before these. */
  readonly followsOther: boolean;
}

export class OneStep {
  readonly #source: Source;
  readonly #commit: (last: LastHandOver) => Promise<void>;
  /** The first row of the last hand-over that has lost a race. */
  #racedId: string | undefined;
  /** The last row of the hand-over before, if that was one step. */
  #lastId: bigint | undefined;
  /** After so many rows were unfit, the next ones probably are, too. So they aren't read twice. */
  #unfitRows: number | undefined;

  /** `commit` makes sure that the branch of a hand-over in two phases is committed. */
  constructor(source: Source, commit: (last: LastHandOver) => Promise<void>) {
    this.#source = source;
    this.#commit = commit;
  }

  /** Undefined if the hand-over must take two phases. It never rejects. */
  async take(most: number): Promise<Step | undefined> {
    return this.#unfitRows === undefined ? this.#take(most).catch(() => undefined) : undefined;
  }

  /** A hand-over in two phases has taken so many rows. */
  noteTwoPhases(rows: number): void {
    this.#lastId = undefined;
    if (rows <= Math.ceil((this.#unfitRows ?? 0) / 2)) this.#unfitRows = undefined;
  }

  async #take(most: number): Promise<Step | undefined> {
    const { identity, outbox, coordinator } = this.#source;
    identity.refuseCopy();
    if (coordinator.connection.parts.isStopped) return undefined;
    const glance = await outbox.glance?.(identity.storeId, most);
    if (glance === undefined) return undefined;
    const [first] = glance.rows;
    // Two phases forget the last branch.
    if (first === undefined) return glance.lastGtrid ? undefined : { result: "done", rows: [], followsOther: false };
    await this.#commit(glance);
    return this.#move(glance, first.id);
  }

  async #move(glance: Glance, firstId: string): Promise<Step | undefined> {
    const all = glance.rows.map(messageIn);
    const messages = all.slice(0, countFitting(all));
    const rows = glance.rows.slice(0, messages.length);
    const moved = await glance.move(rows, { accepted: [], sent: sorted(messages) });
    if (moved === "unfit") this.#unfitRows = rows.length;
    // If no other hand-over has taken the row since, that may have been no race.
    if (moved === "unfit" || (moved === "raced" && firstId === this.#racedId)) return undefined;
    if (moved === "raced") {
      this.#racedId = firstId;
      return { result: "locked", rows: [], followsOther: true };
    }
    const followsOther = this.#lastId !== undefined && BigInt(firstId) > this.#lastId + 1n;
    this.#lastId = BigInt((rows.at(-1) as Row).id);
    return { result: glance.hasMore || rows.length < all.length ? "more" : "done", rows, followsOther };
  }
}
