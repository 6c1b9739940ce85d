/** The table in PostgreSQL, which any number of processes share. Limits, pages and costs are those of DynamoDB. */
import { keyText } from "../../records/keys.ts";
import type { Item, Key, UpdateWrite, Write } from "../../records/write.ts";
import type { Troubles } from "../client.ts";
import { applyCommit, applyIncrement, chargeRead, checked, pageOf } from "../like-dynamodb.ts";
import {
  type CommitResult,
  type Consistency,
  checkCommit,
  type Page,
  type Query,
  type ScannableStore,
  type ScanPage,
} from "../port.ts";
import { Receipt } from "../receipt.ts";
import type { Database } from "./database.ts";
import { Reads, ROWS_PER_PAGE, ROWS_PER_SCAN } from "./reads.ts";
import { Writes } from "./writes.ts";

/** Shared by all calls of the process. */
export interface PostgresTable {
  readonly reads: Reads;
  readonly writes: Writes;
}

export const tableIn = (database: Database): PostgresTable => ({
  reads: new Reads(database),
  writes: new Writes(database),
});

/** Created for each call, to count its consumed capacity. */
export class PostgresStore implements ScannableStore {
  readonly receipt = new Receipt();
  readonly #table: PostgresTable;

  constructor(table: PostgresTable) {
    this.#table = table;
  }

  /** Nothing to wait for: each write is complete when its call returns. */
  async drain(): Promise<void> {}

  /** A database throttles nothing. */
  takeTroubles(): Troubles {
    return { throttles: 0, throttled: [], retries: 0 };
  }

  async read(key: Key, consistency: Consistency = "strong"): Promise<Item | undefined> {
    const { pk, sk } = checked(key);
    const [row] = await this.#table.reads.range({ pk, from: sk, to: sk, limit: 1 });
    chargeRead(this.receipt, row?.bytes ?? 0, consistency);
    return row?.item();
  }

  readAll(keys: readonly Key[], consistency: Consistency = "strong"): Promise<readonly (Item | undefined)[]> {
    const distinct = new Map(keys.map((key) => [keyText(key), key]));
    const found = new Map([...distinct].map(([name, key]) => [name, this.read(key, consistency)]));
    return Promise.all(keys.map((key) => found.get(keyText(key))));
  }

  async query(query: Query): Promise<Page> {
    const { items, bytes, last } = pageOf(await this.#table.reads.range(query), query.limit ?? ROWS_PER_PAGE);
    chargeRead(this.receipt, bytes, query.consistency);
    return { items, ...(last !== undefined && { next: last.sk }) };
  }

  async scan(after?: Key): Promise<ScanPage> {
    const { items, bytes, last } = pageOf(await this.#table.reads.scan(after), ROWS_PER_SCAN);
    chargeRead(this.receipt, bytes);
    return { items, ...(last !== undefined && { next: last }) };
  }

  commit(writes: readonly Write[]): Promise<CommitResult> {
    checkCommit(writes);
    if (writes.length === 0) return Promise.resolve({ done: true });
    return this.#table.writes.apply(writes, (records) => applyCommit(records, this.receipt, writes));
  }

  incrementCounter(write: UpdateWrite): Promise<Item | undefined> {
    return this.#table.writes.apply([write], (records) => applyIncrement(records, this.receipt, write));
  }
}
