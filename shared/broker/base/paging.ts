import { setTimeout as sleep } from "node:timers/promises";
import { text } from "../../records/item-reader.ts";
import { shards } from "../../records/keys.ts";
import type { Item, Key } from "../../records/write.ts";
import { type Query, type ScannableStore, type Store, Unavailable } from "../../store/port.ts";
import type { Context } from "./context.ts";

/** All items of a query. Reads a page only when the caller asks for it. */
export async function* queryPages(store: Pick<Store, "query">, query: Query): AsyncGenerator<readonly Item[]> {
  let { after } = query;
  do {
    const page = await store.query({ ...query, ...(after !== undefined && { after }) });
    yield page.items;
    after = page.next;
  } while (after !== undefined);
}

/** Leaves out the empty shards, if the store can find them in one round trip. A job would otherwise need one for each. */
export const withoutEmpty = async <Shard>(
  { store, readsAtOnce = 1 }: Context,
  all: readonly Shard[],
  queryOf: (shard: Shard) => Query,
): Promise<readonly Shard[]> => {
  if (readsAtOnce === 1) return all;
  const pages = await Promise.all(all.map((shard) => store.query({ ...queryOf(shard), limit: 1 })));
  return all.filter((_, i) => pages[i]?.items.length !== 0);
};

/** All records of the store. */
export async function* pagesOf(store: ScannableStore): AsyncGenerator<readonly Item[]> {
  let after: Key | undefined;
  do {
    const page = await store.scan(after);
    yield page.items;
    after = page.next;
  } while (after !== undefined);
}

/** No name sorts before this one. */
export const FIRST_NAME = "-";

export const pagesOfNames = ({ store }: Pick<Context, "store">, pk: string): AsyncGenerator<readonly Item[]> =>
  queryPages(store, { pk, from: FIRST_NAME });

/** A page of a list of names. */
export interface NameFilter {
  readonly prefix: string;
  readonly limit: number;
  /** Only names after this one. */
  readonly after?: string | undefined;
}

/** Records of all shards, in the order of the names that their sort keys begin with. */
export const recordsByName = (
  context: Context,
  pkOf: (shard: string) => string,
  filter: Omit<NameFilter, "limit">,
): AsyncGenerator<Item> => recordsInShards(context, shards.map(pkOf), rangeOfNames(filter));

type Range = Omit<Query, "pk"> & { readonly from: string; readonly to: string };

const rangeOfNames = ({ prefix, after }: Omit<NameFilter, "limit">): Range => ({
  // `#` and `$` sort before every character of a name, `~` after.
  from: after !== undefined && after >= prefix ? `${after}$` : prefix || FIRST_NAME,
  to: `${prefix}~`,
});

/** The records of several partitions, in the order of their sort keys. */
export async function* recordsInShards({ store }: Context, pks: readonly string[], range: Range): AsyncGenerator<Item> {
  if (range.from > range.to) return;
  const sources = pks.map((pk) => itemsOf(queryPages(store, { pk, ...range })));
  yield* mergeSorted(sources, (a, b) => text(a, "sk") < text(b, "sk"));
}

/** The same for sort keys of any characters, which a table orders by their bytes in UTF-8. */
export async function* recordsWithPrefix(
  { store }: Context,
  pks: readonly string[],
  { prefix, after = "", limit }: NameFilter,
): AsyncGenerator<Item> {
  // DynamoDB refuses to start at a key outside the range.
  const isInRange = after.startsWith(prefix);
  if (!isInRange && isBeforeInUtf8(prefix, after)) return;
  const range = { beginsWith: prefix, limit, ...(isInRange && { after }) };
  const sources = pks.map((pk) => itemsOf(queryPages(store, { pk, ...range })));
  yield* mergeSorted(sources, (a, b) => isBeforeInUtf8(text(a, "sk"), text(b, "sk")));
}

const isBeforeInUtf8 = (a: string, b: string): boolean => Buffer.compare(Buffer.from(a), Buffer.from(b)) < 0;

async function* itemsOf(pages: AsyncIterable<readonly Item[]>): AsyncGenerator<Item> {
  for await (const page of pages) yield* page;
}

/** The interval of the scheduled jobs. */
const RUN_MS = 60_000;

/** Each run of a job begins with another element, so that a slow one cannot delay the same others forever. */
export const rotateByTime = <T>(all: readonly T[], nowMs: number): readonly T[] => {
  const first = Math.floor(nowMs / RUN_MS) % all.length;
  return [...all.slice(first), ...all.slice(0, first)];
};

/** Merges sorted sources. Reads each one only as far as the caller iterates. */
export async function* mergeSorted<T>(
  sources: readonly AsyncGenerator<T>[],
  isBefore: (a: T, b: T) => boolean,
): AsyncGenerator<T> {
  const heads = await Promise.all(sources.map((source) => source.next()));
  for (;;) {
    let first: { readonly value: T; readonly source: number } | undefined;
    for (const [source, head] of heads.entries()) {
      if (head.done !== true && (first === undefined || isBefore(head.value, first.value))) {
        first = { value: head.value, source };
      }
    }
    if (first === undefined) return;
    yield first.value;
    const next = await sources[first.source]?.next();
    if (next !== undefined) heads[first.source] = next;
  }
}

/**
 * Yields at once, and then after waits that double from `firstMs` to `longestMs`, because each poll costs a read. Ends at
 * `untilMs`, or when the caller has stopped waiting.
 */
export async function* pollWithBackoff(
  { now, isOver }: { readonly now: () => number; readonly isOver?: () => boolean },
  untilMs: number,
  firstMs: number,
  longestMs: number,
  pause: (ms: number) => Promise<unknown> = sleep,
): AsyncGenerator<undefined> {
  yield;
  for (let pauseMs = firstMs; ; pauseMs = Math.min(pauseMs * 2, longestMs)) {
    const leftMs = untilMs - now();
    if (leftMs <= 0) return;
    await pause(Math.min(pauseMs, leftMs));
    if (isOver?.()) return;
    yield;
  }
}

/**
 * Returns undefined for an unreadable record, so that it cannot stop work on others. `Unavailable` is not the fault of the
 * record, and is thrown.
 */
export const tryRead = <T>(read: () => T): T | undefined => {
  try {
    return read();
  } catch (error) {
    if (error instanceof Unavailable) throw error;
    return undefined;
  }
};
