import { WRITES_PER_TRANSACTION } from "../../domain/limits.ts";
import { meetsCondition } from "../../records/evaluate.ts";
import { integer } from "../../records/item-reader.ts";
import { keyText, sameKey } from "../../records/keys.ts";
import { MergedWrite } from "../../records/merged-write.ts";
import type { Item, Key, UpdateWrite, Write } from "../../records/write.ts";
import type { CommitResult, Consistency, Store } from "../../store/port.ts";

/**
 * The table for operations that run side by side in one call. Their reads become one request, and so do their transactions on the
 * same record, which would otherwise cancel each other. Each operation gets a result that it could also have got alone.
 */
export const merging = (store: Store): Store => {
  const reader = (consistency: Consistency): ((key: Key) => Promise<Item | undefined>) =>
    gathering(async (reads) => {
      const items = await store.readAll(
        reads.map(({ request }) => request),
        consistency,
      );
      for (const [i, { resolve }] of reads.entries()) resolve(items[i]);
    });
  const readers = { strong: reader("strong"), eventual: reader("eventual") };
  const commit = gathering((commits: readonly Commit[]) => commitAll(store, commits));
  const increment = gathering((increments: readonly Increment[]) => incrementAll(store, increments));
  return {
    read: (key, consistency = "strong") => readers[consistency](key),
    readAll: (keys, consistency = "strong") => Promise.all(keys.map(readers[consistency])),
    query: (query) => store.query(query),
    // A single write costs half as much outside a transaction.
    commit: (writes) => (writes.length > 1 ? commit(writes) : store.commit(writes)),
    incrementCounter: (write) => increment([write]),
  };
};

interface Waiting<Request, Result> extends PromiseWithResolvers<Result> {
  readonly request: Request;
}

type Commit = Waiting<readonly Write[], CommitResult>;
type Increment = Waiting<readonly [UpdateWrite], Item | undefined>;

/** Collects requests until no operation can continue without I/O. If `run` fails, so do all that it has not answered. */
const gathering = <Request, Result>(
  run: (all: readonly Waiting<Request, Result>[]) => Promise<void>,
): ((request: Request) => Promise<Result>) => {
  const waiting: Waiting<Request, Result>[] = [];
  const start = (): void => {
    const all = waiting.splice(0);
    run(all).catch(failing(all));
  };
  return (request) => {
    const one = Object.assign(Promise.withResolvers<Result>(), { request });
    if (waiting.push(one) === 1) void Promise.resolve().then(() => process.nextTick(start));
    return one.promise;
  };
};

const failing =
  (all: readonly Pick<Commit, "reject">[]) =>
  (error: unknown): void => {
    for (const { reject } of all) reject(error);
  };

const commitAll = async (store: Store, commits: readonly Commit[]): Promise<void> => {
  const { groups, later } = grouped(commits, await readBounded(store, commits));
  await Promise.all(groups.map((group) => commitGroup(store, group).catch(failing(group.members))));
  for (const { request, resolve } of later) resolve(store.commit(request));
};

/** Records with a number that may be enough for only some of the commits. A read costs far less than a failed transaction. */
const readBounded = async (
  store: Store,
  commits: readonly Commit[],
): Promise<ReadonlyMap<string, Item | undefined>> => {
  const bounded = commits.flatMap(({ request }) =>
    request.filter(({ require }) => require.some(({ is }) => is === "at-least")),
  );
  const keys = [...Map.groupBy(bounded, ({ key }) => keyText(key)).values()].flatMap(([, second]) => second?.key ?? []);
  const items = keys.length === 0 ? [] : await store.readAll(keys);
  return new Map(keys.map((key, i) => [keyText(key), items[i]]));
};

const commitGroup = async (store: Store, { members, writes }: Group<Commit>): Promise<void> => {
  const result = await store.commit([...writes.values()].map((merged) => merged.toWrite()));
  if (result.done) {
    for (const { resolve } of members) resolve(result);
    return;
  }
  const others: Commit[] = [];
  for (const member of members) {
    const failures = result.failures.flatMap(({ write: failed, found }) => {
      const write = member.request.find(({ key }) => sameKey(key, failed.key));
      const isOwn = write === failed || write?.require.some((term) => !meetsCondition(term, found));
      return write !== undefined && isOwn ? { write, found } : [];
    });
    if (failures.length > 0) member.resolve({ ...result, failures });
    else others.push(member);
  }
  if (others.length < members.length) await commitAll(store, others);
  else for (const { request, resolve } of others) resolve(store.commit(request));
};

const incrementAll = async (store: Store, increments: readonly Increment[]): Promise<void> => {
  const { groups, later } = grouped(increments);
  // All are answered at the same moment, so that their next requests meet again.
  const totals = await Promise.allSettled(
    groups.flatMap(({ writes }) =>
      [...writes.values()].map((merged) => store.incrementCounter(merged.toWrite() as UpdateWrite)),
    ),
  );
  for (const [i, { members }] of groups.entries()) {
    const total = totals[i];
    if (total?.status !== "fulfilled") failing(members)(total?.reason);
    else if (members.length === 1) members[0]?.resolve(total.value);
    else if (total.value === undefined) later.push(...members);
    else divide(total.value, members);
  }
  for (const { request, resolve } of later) resolve(store.incrementCounter(...request));
};

/** Gives each increment the counters as they were before the later ones. */
const divide = (total: Item, members: readonly Increment[]): void => {
  const counters = { ...total };
  for (const { request, resolve } of members.toReversed()) {
    resolve({ ...counters });
    for (const [[name], by] of request[0].change.add ?? []) counters[name] = integer(counters, name) - by;
  }
};

/** Requests that become one. */
interface Group<Member> {
  readonly members: Member[];
  /** By key. */
  readonly writes: Map<string, MergedWrite>;
}

/** No two groups write the same record. `later`: the requests that would conflict with a group, and can't join it. */
const grouped = <Member extends { readonly request: readonly Write[] }>(
  all: readonly Member[],
  records?: ReadonlyMap<string, Item | undefined>,
): { groups: readonly Group<Member>[]; later: Member[] } => {
  const groups = new Set<Group<Member>>();
  const later: Member[] = [];
  for (const member of all) {
    const own = member.request.map((write) => [keyText(write.key), write] as const);
    const met = [...groups].filter(({ writes }) => own.some(([name]) => writes.has(name)));
    const writes = new Map(met.flatMap((group) => [...group.writes]));
    const fits =
      writes.size + own.length <= WRITES_PER_TRANSACTION &&
      own.every(([name, write]) => writes.get(name)?.fits(write, records?.get(name)) ?? true);
    if (!fits) {
      later.push(member);
      continue;
    }
    for (const [name, write] of own) writes.getOrInsertComputed(name, () => new MergedWrite()).add(write);
    for (const group of met) groups.delete(group);
    groups.add({ members: [...met.flatMap(({ members }) => members), member], writes });
  }
  return { groups: [...groups], later };
};
