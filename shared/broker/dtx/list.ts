import { applyTimeouts, type StateName, stateNameOf } from "../../domain/branch.ts";
import { partXid, partXids, stemOf } from "../../domain/pack.ts";
import type { ListCursor } from "../../domain/recovery.ts";
import type { Xid } from "../../domain/xid.ts";
import { readBranch } from "../../records/branch.ts";
import { text } from "../../records/item-reader.ts";
import { branchPk, branchPrefix, shards } from "../../records/keys.ts";
import type { Item } from "../../records/write.ts";
import type { Context } from "../base/context.ts";
import { queryPages, tryRead, withoutEmpty } from "../base/paging.ts";

/** From the key, so that it is known even if the record is unreadable. */
export const xidIn = (item: Item): string => String(item.sk).slice(branchPrefix.length);

/** `prepared`: in doubt, or decided by an operator. `active`: all others. */
export type ListedState = "prepared" | "active";

export interface ListedBranch {
  readonly xid: Xid;
  readonly state: StateName;
  readonly session: string;
  /** Of a prepared branch. */
  readonly preparedAtMs?: number;
  /** Of an early part: see `Branch.early`. */
  readonly early?: number | undefined;
  /** An operator has decided it, and its transaction manager has asked for the other outcome. */
  readonly contradicted?: true | undefined;
  /** Of a branch that still has to be prepared or rolled back. */
  readonly deadlineMs?: number;
}

export interface ListPage {
  readonly branches: readonly ListedBranch[];
  /** The xids of branches whose record can't be read: one of them may be prepared. */
  readonly unreadable: readonly string[];
  /** Where the next page begins, if there may be more. */
  readonly next?: ListCursor;
}

/**
 * `GET /dtx`, in the order of the keys. Pages begin after a key, so a branch that keeps its state is listed exactly once, even if
 * others finish between two calls.
 */
export const listBranches = async (
  context: Context,
  wanted: ListedState,
  limit: number,
  from: ListCursor = { shard: 0 },
  xidPrefix = "",
): Promise<ListPage> => {
  const branches: ListedBranch[] = [];
  const unreadable: string[] = [];
  let next = from;
  for await (const page of branchPages(context, from, xidPrefix)) {
    if (context.now() > context.stopAtMs) return { branches, unreadable, next };
    for (const placed of page) {
      const listed = viewOf(placed, wanted, context.now());
      if (listed !== undefined && branches.length + unreadable.length === limit) return { branches, unreadable, next };
      if (typeof listed === "string") unreadable.push(listed);
      else if (listed !== undefined) branches.push(listed);
      next = placed.place;
    }
  }
  return { branches, unreadable };
};

/** Only the xid of an unreadable branch; undefined for one that is not listed. */
const viewOf = ({ item, part }: ListedItem, wanted: ListedState, nowMs: number): ListedBranch | string | undefined => {
  // The sessions are not read: the recovery job notices within a minute if one has ended.
  const branch = tryRead(() => applyTimeouts(readBranch(item), () => "alive", nowMs));
  if (branch === undefined) return xidIn(item);
  const { xid, state, session, deadlineMs, early } = branch;
  const view = { xid: part === undefined ? xid : partXid(xid, part), state: stateNameOf(branch), session };
  const contradicted = state.name === "heuristic" ? state.isContradicted : undefined;
  switch (state.name) {
    case "prepared":
    case "heuristic":
      return wanted === "prepared" ? { ...view, preparedAtMs: state.preparedAtMs, early, contradicted } : undefined;
    case "deciding":
      return wanted === "active" ? view : undefined;
    case "open":
    case "rollback-only":
    case "timed-out":
      return wanted === "active" ? { ...view, deadlineMs } : undefined;
  }
};

const BRANCHES_PER_QUERY = 100;

/** The record of a branch, and the position after it. */
export interface ListedItem {
  readonly item: Item;
  /** The record is that of a pack, and stands for the part with this number. */
  readonly part?: number;
  readonly place: ListCursor;
}

/** All branches from a position on, shard by shard. Reads a page only when the caller asks for it. */
export async function* branchPages(
  context: Context,
  from: ListCursor = { shard: 0 },
  xidPrefix = "",
): AsyncGenerator<readonly ListedItem[]> {
  for (const shard of await shardsToRead(context, [...shards.keys()].slice(from.shard))) {
    yield* shardPages(context, shard, shard === from.shard ? from.after : undefined, xidPrefix);
  }
}

export const shardsToRead = (context: Context, all: readonly number[]): Promise<readonly number[]> =>
  withoutEmpty(context, all, (shard) => ({ pk: branchPk(shards[shard] ?? ""), beginsWith: branchPrefix }));

/** A pack is replaced by its parts, each at the position that it will have after an unpack. So an unpack changes no listing. */
export async function* shardPages(
  context: Context,
  shard: number,
  after?: string,
  xidPrefix = "",
): AsyncGenerator<readonly ListedItem[]> {
  const beginsWith = branchPrefix + xidPrefix;
  const query = { pk: branchPk(shards[shard] ?? ""), beginsWith: withPack(beginsWith), limit: BRANCHES_PER_QUERY };
  const wanted = (found: readonly Found[]): readonly ListedItem[] =>
    found.flatMap(({ sk, ...own }) =>
      sk > (after ?? "") && sk.startsWith(beginsWith) ? { ...own, place: { shard, after: sk } } : [],
    );
  // Parts whose positions the query has not reached yet.
  let ahead: readonly Found[] = [];
  for await (const items of queryPages(context.store, { ...query, ...(after && { after: withPack(after) }) })) {
    const end = String(items.at(-1)?.sk ?? "");
    // The query may find a pack, and then its parts.
    const bySk = new Map([...ahead, ...items.flatMap(foundIn)].map((found) => [found.sk, found]));
    const sorted = [...bySk.values()].toSorted((a, b) => (a.sk < b.sk ? -1 : 1));
    ahead = sorted.filter(({ sk }) => sk > end);
    const page = wanted(sorted.filter(({ sk }) => sk <= end));
    if (page.length > 0) yield page;
  }
  if (ahead.length > 0) yield wanted(ahead);
}

type Found = Omit<ListedItem, "place"> & { readonly sk: string };

const foundIn = (item: Item): readonly Found[] => {
  const pack = "pt" in item ? tryRead(() => readBranch(item)) : undefined;
  if (pack === undefined) return [{ item, sk: text(item, "sk") }];
  return partXids(pack.xid).map((xid, part) => ({ item, part, sk: branchPrefix + xid }));
};

/** Shortens a sort key or its beginning, so that a query for parts also finds their pack. */
const withPack = (sk: string): string => {
  const stem = stemOf(sk.slice(branchPrefix.length));
  return stem === undefined ? sk : branchPrefix + stem;
};

/** The defined results of `pick` for all branches, in no order. It gets a pack once for each part. Reads all shards concurrently. */
export const filterBranches = async <T>(
  context: Context,
  pick: (item: Item, part?: number) => T | undefined,
): Promise<readonly T[]> => {
  const byShard = await Promise.all(
    shards.map(async (_, shard) => {
      const picked: T[] = [];
      for await (const page of shardPages(context, shard)) {
        picked.push(...page.flatMap(({ item, part }) => pick(item, part) ?? []));
      }
      return picked;
    }),
  );
  return byShard.flat();
};
