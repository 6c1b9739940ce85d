/**
 * In DynamoDB, a read of several records is only read-committed, even if it is strongly consistent. This tears such reads in two ways:
 *
 * - A read takes time. A query sees its first records as they were when it was sent, and the others as they are when it is answered.
 *   A BatchGetItem sees each record at either time.
 * - A transaction takes time. Until its caller has the response, queries may miss some of its changes. That ends as soon as another
 *   call reads or writes one of those records by its key, because such calls are serializable with transactions.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { keyText } from "../../../shared/records/keys.ts";
import type { Key } from "../../../shared/records/write.ts";
import { isBefore, keyIn, rangeOf, writeOf } from "./expressions.ts";
import type { Random } from "./random.ts";
import { type Call, pageOf, type Row, type Table } from "./table.ts";

/** The records of a transaction that queries still see as they were before it. */
type Hidden = readonly { readonly key: Key; readonly before: Row | undefined }[];

/** Decides which records of a transaction the queries miss, and until when. Undefined if they see all at once. */
export type Lag = (
  keys: readonly Key[],
) => { readonly missed: readonly Key[]; readonly until: Promise<unknown> } | undefined;

const SLOW_TRANSACTIONS = 0.25;
const LONGEST_TRANSACTION_MS = 1_000;

export class TornReads {
  readonly #table: Table;
  readonly #random: Random;
  readonly #lag: Lag;
  readonly #hidden = new Set<Hidden>();

  constructor(table: Table, random: Random, lag: Lag = lagAtRandom(random)) {
    this.#table = table;
    this.#random = random;
    this.#lag = lag;
  }

  /** Call when a request is sent. The result answers it. */
  begin(call: Call): (nowMs: number) => Promise<object> {
    if (call.operation === "Query") {
      const early = this.#visibleTo(call);
      return async () => this.#query(call, early);
    }
    const keys = keysOf(call);
    if (call.operation === "BatchGetItem") {
      const early = this.#byKeys(keys);
      const [name = ""] = Object.keys(call.input.RequestItems ?? {});
      return async () => {
        const rows = this.#byKeys(keys).map((row, i) => (this.#random() < 0.5 ? early[i] : row));
        return { Responses: { [name]: rows.flatMap((row) => (row === undefined ? [] : [row.attributes])) } };
      };
    }
    return async (nowMs) => {
      const before = this.#byKeys(keys);
      const response = this.#table.answer(call, nowMs);
      const changes = keys.map((key, i) => ({ key, before: before[i] }));
      const lag = keys.length > 1 ? this.#lag(keys) : undefined;
      if (lag !== undefined)
        await this.#hide(
          changes.filter(({ key }) => lag.missed.includes(key)),
          lag.until,
        );
      return response;
    };
  }

  async #hide(hidden: Hidden, until: Promise<unknown>): Promise<void> {
    this.#hidden.add(hidden);
    await until;
    this.#hidden.delete(hidden);
  }

  #byKeys(keys: readonly Key[]): readonly (Row | undefined)[] {
    const names = new Set(keys.map(keyText));
    for (const hidden of this.#hidden) {
      if (hidden.some(({ key }) => names.has(keyText(key)))) this.#hidden.delete(hidden);
    }
    return keys.map(({ pk, sk }) => this.#table.rowsOf(pk).find((row) => row.sk === sk));
  }

  #visibleTo({ input }: Call): readonly Row[] {
    const { pk } = rangeOf(input);
    const hidden = [...this.#hidden].flat().filter(({ key }) => key.pk === pk);
    if (hidden.length === 0) return this.#table.rowsOf(pk);
    const shown = this.#table.rowsOf(pk).filter(({ sk }) => !hidden.some(({ key }) => key.sk === sk));
    return [...shown, ...hidden.flatMap(({ before }) => before ?? [])].sort((a, b) => (isBefore(a.sk, b.sk) ? -1 : 1));
  }

  #query(call: Call, early: readonly Row[]): object {
    const { includes } = rangeOf(call.input);
    const inRange = (rows: readonly Row[]) => rows.filter(({ sk }) => includes(sk));
    const late = this.#visibleTo(call);
    const changes = early === late ? [] : inRange([...without(early, late), ...without(late, early)]);
    const cut = changes[Math.floor(this.#random() * changes.length)]?.sk;
    const rows =
      cut === undefined
        ? late
        : [...early.filter(({ sk }) => isBefore(sk, cut)), ...late.filter(({ sk }) => !isBefore(sk, cut))];
    return pageOf(inRange(rows), call.input.Limit);
  }
}

const lagAtRandom =
  (random: Random): Lag =>
  (keys) =>
    random() < SLOW_TRANSACTIONS
      ? { missed: keys.filter(() => random() < 0.5), until: sleep(random() ** 3 * LONGEST_TRANSACTION_MS) }
      : undefined;

const without = (rows: readonly Row[], others: readonly Row[]): readonly Row[] => {
  const known = new Set(others);
  return rows.filter((row) => !known.has(row));
};

const keysOf = ({ input: { Key, Item, RequestItems = {}, TransactItems = [] } }: Call): readonly Key[] => [
  ...[Key, Item].flatMap((one) => (one === undefined ? [] : keyIn(one))),
  ...Object.values(RequestItems).flatMap(({ Keys }) => Keys.map(keyIn)),
  ...TransactItems.flatMap((item) => Object.entries(item).map((entry) => writeOf(...entry).key)),
];
