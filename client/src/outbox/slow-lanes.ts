/**
 * A prepare succeeds or fails as a whole. So once Cairn has refused rows, their lane is _slow_: it is closed to the common hand-overs,
 * and gets its own. Those begin with one row, because only a single row shows whether its queue is missing or full, or whether the row
 * is wrong. After each success they double, and after the refusal of a single row the lane rests. It is an ordinary lane again when it
 * is empty, or has reached the full size.
 */
import type { CairnError } from "../errors.ts";
import { MESSAGES_PER_CALL } from "../sending/limits.ts";
import type { Row } from "./rows.ts";

/** The rest doubles with each refusal in a row. */
export const REST_MS = { least: 25, most: 2_000 };

export interface Refusal {
  readonly error: CairnError;
  readonly atMs: number;
}

interface Lane {
  readonly most: number;
  /** The last refusal of a single row. */
  readonly refusal?: Refusal | undefined;
  /** Set until a row gets through. `question` is the number of the one that the refusal answers. */
  readonly rest?: { readonly ms: number; readonly question: number };
}

export class SlowLanes {
  /** In the order of their turns. */
  readonly #lanes = new Map<string, Lane>();
  #questions = 0;

  get names(): readonly string[] {
    return [...this.#lanes.keys()];
  }

  /** Numbers a hand-over, or a caller that doesn't trust the refusals of earlier ones. A clock would not do, because tests stop it. */
  nextQuestion(): number {
    return ++this.#questions;
  }

  refusalOf(name: string): Refusal | undefined {
    return this.#lanes.get(name)?.refusal;
  }

  /** Whether Cairn has refused the lane's first row since this question. */
  isResting(name: string, since = 0): boolean {
    return (this.#lanes.get(name)?.rest?.question ?? -1) >= since;
  }

  /** The time until the next turn. Infinite without a slow lane. */
  get dueInMs(): number {
    return Math.min(...Array.from(this.#lanes.values(), dueAtMs)) - performance.now();
  }

  takeTurn(since?: number): { readonly only: string; readonly most: number } | undefined {
    for (const [only, lane] of this.#lanes) {
      if (this.isResting(only, since) && performance.now() < dueAtMs(lane)) continue;
      this.#lanes.delete(only);
      this.#lanes.set(only, lane);
      return { only, most: lane.most };
    }
    return undefined;
  }

  /** Its own hand-over has taken so many rows. */
  noteTaken(name: string, count: number, isEmpty: boolean): void {
    const lane = this.#lanes.get(name);
    if (lane === undefined || isEmpty || count === MESSAGES_PER_CALL) this.#lanes.delete(name);
    else if (count > 0)
      this.#lanes.set(name, { refusal: lane.refusal, most: Math.min(2 * lane.most, MESSAGES_PER_CALL) });
  }

  /** Cairn has refused these rows together. Unless it has named a destination, all their lanes are suspects. */
  noteSuspects(rows: readonly Row[], { message }: CairnError): void {
    const named = rows.filter(({ destination }) => message.includes(destination));
    for (const [name, own] of Map.groupBy(named.length > 0 ? named : rows, ({ destination }) => destination)) {
      const lane = this.#lanes.get(name);
      this.#lanes.set(name, { refusal: lane?.refusal, most: Math.min(lane?.most ?? 1, Math.ceil(own.length / 2)) });
    }
  }

  /** Cairn has refused the first row of the lane alone. */
  noteRefusal(name: string, error: CairnError, question: number): void {
    const ms = Math.min(Math.max(2 * (this.#lanes.get(name)?.rest?.ms ?? 0), REST_MS.least), REST_MS.most);
    this.#lanes.set(name, { most: 1, refusal: { error, atMs: performance.now() }, rest: { ms, question } });
  }
}

const dueAtMs = ({ refusal, rest }: Lane): number => (refusal && rest ? refusal.atMs + rest.ms : 0);
