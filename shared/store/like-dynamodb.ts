/** DynamoDB's conditions, limits, pages and prices, for the stores that keep whole records in SQL: SQLite and PostgreSQL. */
import { SORT_KEY_BYTES } from "../domain/limits.ts";
import { applyUpdates, meetsCondition } from "../records/evaluate.ts";
import { keyOf } from "../records/keys.ts";
import { type Item, itemBytes, type Key, type UpdateWrite, type Write } from "../records/write.ts";
import { type CommitResult, type Consistency, needsToken, withWriteId } from "./port.ts";
import type { Receipt } from "./receipt.ts";

/** Bytes that a query or scan reads for one page. */
export const PAGE_BYTES = 1024 * 1024;
const ITEM_BYTES = 400 * 1024;
const PARTITION_KEY_BYTES = 2048;

/** `DynamoStore` adds a random `w` to each single write. The same attribute here keeps record sizes and costs equal. */
const WRITE_ID = "embedded";

export interface Stored {
  readonly bytes: number;
  /** Decodes the record. */
  item(): Item;
}

/** The records within a transaction. */
export interface Records {
  get(key: Key): Stored | undefined;
  /** Returns the record's size. */
  put(key: Key, item: Item): number;
  remove(key: Key): void;
}

export const isSingleWrite = (writes: readonly Write[]): boolean => writes.length === 1 && !writes.some(needsToken);

/** Other writes need only the size of the record that they replace. */
export const needsItem = (write: Write): boolean => write.kind === "update" || write.require.length > 0;

/** A transaction costs twice as much as a single write. */
export const applyCommit = (records: Records, receipt: Receipt, writes: readonly Write[]): CommitResult =>
  isSingleWrite(writes) ? apply(records, receipt, writes, 1, WRITE_ID) : apply(records, receipt, writes, 2);

/** Returns the changed attributes, or undefined if a condition failed. */
export const applyIncrement = (records: Records, receipt: Receipt, write: UpdateWrite): Item | undefined => {
  const item = apply(records, receipt, [write], 1).done ? records.get(write.key)?.item() : undefined;
  const { set = [], add = [] } = write.change;
  return item && Object.fromEntries([...set, ...add].map(([[attribute]]) => [attribute, item[attribute]]));
};

const apply = (
  records: Records,
  receipt: Receipt,
  writes: readonly Write[],
  price: 1 | 2,
  writeId?: string,
): CommitResult => {
  const found = writes.map(({ key }) => records.get(checked(key)));
  const items = writes.map((write, i) => (needsItem(write) ? found[i]?.item() : undefined));
  const failures = writes.flatMap((write, i) =>
    write.require.every((term) => meetsCondition(term, items[i])) ? [] : [{ write, found: items[i] }],
  );
  if (failures.length > 0) {
    receipt.refused(writes, new Map(failures.map((failure) => [failure.write, failure.found])), price === 2);
    return { done: false, failures, repeated: false };
  }
  for (const [i, write] of writes.entries()) {
    const after = applyWrite(records, writeId === undefined ? write : withWriteId(write, writeId), items[i]);
    receipt.wrote({ CapacityUnits: price * unitsOf(Math.max(found[i]?.bytes ?? 0, after), 1024) });
  }
  return { done: true };
};

/** Returns the record's size after the write. */
const applyWrite = (records: Records, write: Write, item: Item | undefined): number => {
  switch (write.kind) {
    case "put":
      return records.put(write.key, { ...write.item, ...write.key });
    case "update":
      return records.put(write.key, applyUpdates(item ?? { ...write.key }, write.change));
    case "delete":
      records.remove(write.key);
      return 0;
    case "check":
      return 0;
  }
};

export const chargeRead = (receipt: Receipt, bytes: number, consistency: Consistency = "strong"): void =>
  receipt.read({ CapacityUnits: unitsOf(bytes, 4096) * (consistency === "strong" ? 1 : 0.5) });

/** DynamoDB charges for each started block, and at least for one. */
const unitsOf = (bytes: number, block: number): number => Math.max(1, Math.ceil(bytes / block));

/** Reads one page. `last` is set if there may be more records. */
export const pageOf = (
  rows: Iterable<Stored>,
  limit = Number.POSITIVE_INFINITY,
): { readonly items: readonly Item[]; readonly bytes: number; readonly last?: Key } => {
  const items: Item[] = [];
  let bytes = 0;
  for (const row of rows) {
    const item = row.item();
    items.push(item);
    bytes += row.bytes;
    if (items.length === limit || bytes >= PAGE_BYTES) return { items, bytes, last: keyOf(item) };
  }
  return { items, bytes };
};

/** Throws if the record is too large. */
export const sizeOf = (item: Item): number => {
  const bytes = itemBytes(item);
  if (bytes > ITEM_BYTES) throw new Error(`a record has ${bytes} bytes, more than ${ITEM_BYTES}`);
  return bytes;
};

export const ttlOf = (item: Item): number | null => (typeof item.ttl === "number" ? item.ttl : null);

export const checked = (key: Key): Key => {
  for (const [part, most] of [
    [key.pk, PARTITION_KEY_BYTES],
    [key.sk, SORT_KEY_BYTES],
  ] as const) {
    const bytes = Buffer.byteLength(part);
    if (bytes === 0 || bytes > most) throw new Error(`a key has ${bytes} bytes, not 1 to ${most}`);
  }
  return key;
};
