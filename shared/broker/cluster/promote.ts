import { randomUUID } from "node:crypto";
import type { Branch } from "../../domain/branch.ts";
import { addCounters, counterDistance } from "../../domain/counter.ts";
import { MESSAGES_PER_BATCH } from "../../domain/limits.ts";
import type { MessageBatch } from "../../domain/message-batch.ts";
import type { Operation } from "../../domain/operation.ts";
import { isLimited, type Queue, queueId } from "../../domain/queue.ts";
import { readBatch } from "../../records/batch.ts";
import { readBlock, readBranch } from "../../records/branch.ts";
import { applyUpdates } from "../../records/evaluate.ts";
import {
  blockKey,
  branchPrefix,
  capacityKey,
  delayIndexSk,
  deletedQueuePk,
  keyOf,
  keyText,
  partitionName,
  pickListSk,
  shardOf,
  shards,
  storeKey,
} from "../../records/keys.ts";
import { readDeletedQueue, readQueue } from "../../records/queue.ts";
import { batchKeyAt } from "../../records/queue-changes.ts";
import { countFenced, fenceShard } from "../../records/replication/counter.ts";
import { type Journal, journalKey, readJournal } from "../../records/replication/journal.ts";
import { entryWrites, mergeChange, type ReplicaEntry, type ReplicatedChange } from "../../records/replication/merge.ts";
import {
  expirySeconds,
  metadataAttributes,
  tombstoneKey,
  tombstonePrefix,
  versionOf,
} from "../../records/replication/metadata.ts";
import { type Configuration, readStore, setConfiguration, setCounter } from "../../records/store.ts";
import { type Item, remove, update, type Write } from "../../records/write.ts";
import { type ScannableStore, type Store, Unavailable } from "../../store/port.ts";
import type { StoreContext } from "../core/context.ts";
import { capacityByQueue } from "../transactions/plan-apply.ts";
import { pagesOf } from "./apply-changes.ts";
import { CannotChangeCluster, commitOrConflict, type TableLocation } from "./membership.ts";
import { ensureStoreId, readCounted, readCounters, sumChanges } from "./status.ts";

export interface Promoted {
  readonly configuration: Configuration;
  /** Transactions that were only partly replicated, and were finished here. */
  readonly finished: number;
  /** The store was the primary already. */
  readonly wasPrimary: boolean;
}

/**
 * Makes a replica the primary of its cluster. Fences it first, so that no more changes are applied to it. Then finishes every
 * transaction that it has in part, and recomputes its counters. Finally, one write makes it the primary; the other members are
 * away until they join again. An interrupted promotion continues when it is repeated.
 */
export const promote = async (
  context: StoreContext & { readonly store: ScannableStore },
  location: TableLocation,
  { incomplete }: { readonly incomplete: boolean } = { incomplete: false },
): Promise<Promoted> => {
  const { store } = context;
  const { configuration, isJoining } = readStore(await store.read(storeKey));
  if (configuration === null)
    throw new CannotChangeCluster("the store is in no cluster: it needs no promotion to be used");
  if (configuration.role === "primary") return { configuration, finished: 0, wasPrimary: true };
  if (isJoining && !incomplete) {
    throw new CannotChangeCluster(
      "the store has not finished joining, so its records are inconsistent: promote another replica if there is one",
    );
  }
  for (const shard of shards) await store.commit([fenceShard(shard)]);
  const finished = await finishCommits(store);
  await repairCounters(store);
  return { configuration: await becomePrimary(context, location, configuration), finished, wasPrimary: false };
};

/** From here on the store counts its own queues. Its change counter continues from the replica's. */
const becomePrimary = async (
  context: StoreContext,
  location: TableLocation,
  read: Configuration,
): Promise<Configuration> => {
  const storeId = await ensureStoreId(context);
  const { changeCounter } = await readCounted(context);
  const counters = await readCounters(context);
  const changes = sumChanges(counters, readStore(await context.store.read(storeKey)));
  const others = read.members.filter((member) => member.storeId !== storeId);
  const configuration: Configuration = {
    ...read,
    configChange: addCounters(read.configChange, 1n),
    configId: randomUUID(),
    changeCounter,
    role: "primary",
    members: [
      { ...location, storeId, role: "primary", state: "in-sync" },
      ...others.map((member) => ({ ...member, role: "replica", state: "away" }) as const),
    ],
  };
  const base = counterDistance(BigInt.asUintN(64, changes), changeCounter);
  const write = setCounter(setConfiguration(read, configuration), base);
  await commitOrConflict(context.store, write, "another process changed the store's configuration: look at its status");
  return configuration;
};

/** A journal without its writes, which may be large. */
type JournalHead = Omit<Journal, "writes">;

/** Returns the number of transactions. */
const finishCommits = async (store: ScannableStore): Promise<number> => {
  const heads: JournalHead[] = [];
  for await (const items of pagesOf(store)) {
    for (const item of items) {
      const journal = readJournal(item);
      if (journal === undefined) continue;
      const { writes: _, ...head } = journal;
      heads.push(head);
    }
  }
  const committed = committedOnly(heads);
  for (const { commit } of committed) {
    const item = await store.read(journalKey(commit));
    const journal = item && readJournal(item);
    if (journal !== undefined) await redo(store, journal);
  }
  return committed.length;
};

/**
 * Selects the transactions that were committed, in order: those that left any record on this replica, and those that
 * precede them. The replica has no part of the others, so they are ignored.
 */
const committedOnly = (heads: readonly JournalHead[]): readonly JournalHead[] => {
  const byCommit = new Map(heads.map((head) => [head.commit, head]));
  const found = new Set<JournalHead>();
  const left = heads.filter(({ isCommitted }) => isCommitted);
  for (let head = left.pop(); head !== undefined; head = left.pop()) {
    if (found.has(head)) continue;
    found.add(head);
    // Journals outlive the stream's records, so a transaction without one was fully replicated long ago.
    left.push(...head.after.flatMap((commit) => byCommit.get(commit) ?? []));
  }
  return [...found].toSorted((a, b) => a.version - b.version);
};

/** Applies the transaction's writes to all records that are older than it. Safe to repeat. */
const redo = async (store: Store, journal: Journal): Promise<void> => {
  for (const write of journal.writes) {
    // Capacities are recomputed when all transactions are finished.
    if (write.key.pk === storeKey.pk || write.key.sk.startsWith("CAPACITY#")) continue;
    await redoWrite(store, journal, write);
  }
};

/** Only another promotion of the same store can cause a conflict. */
const MAX_ATTEMPTS = 20;

const redoWrite = async (store: Store, journal: Journal, write: Write): Promise<void> => {
  for (let round = 0; round < MAX_ATTEMPTS; round++) {
    const [record, tombstone] = await store.readAll([write.key, tombstoneKey(write.key)]);
    const before: ReplicaEntry = { record, tombstone };
    const change = changeOf(journal, write, before);
    if (change === undefined) return;
    const { entry, changes } = mergeChange(before, change);
    const writes = entryWrites(write.key, before, entry);
    if (writes.length === 0) return;
    const counted = changes === 0 ? [] : [countFenced(shardOf(write.key.pk), changes)];
    if ((await store.commit([...writes, ...counted])).done) return;
  }
  throw new Unavailable("another process is promoting this store: wait until it has finished");
};

/** Undefined if the record was deleted since, or is newer. */
const changeOf = (journal: Journal, write: Write, { record }: ReplicaEntry): ReplicatedChange | undefined => {
  const { key } = write;
  const metadata = metadataAttributes(journal);
  switch (write.kind) {
    case "put":
      return { is: "record", key, item: { ...write.item, ...key, ...metadata } };
    case "update":
      if (record === undefined || versionOf(record) >= journal.version) return undefined;
      return { is: "record", key, item: { ...applyUpdates(record, write.change), ...metadata } };
    case "delete":
      return { is: "tombstone", key, item: { ...tombstoneKey(key), ...metadata, ttl: expirySeconds(journal) } };
    case "check":
      return undefined;
  }
};

/**
 * Recomputes the positions of partitions and the free capacity of queues from all records of the store. They are written in
 * transactions of their own, so a replica or a backup may have older ones. `add` may handle records that can't be read.
 */
export const repairCounters = async (
  store: ScannableStore,
  add = (repair: CounterRepair, item: Item): void => repair.add(item),
): Promise<void> => {
  const repair = new CounterRepair();
  for await (const items of pagesOf(store)) {
    for (const item of items) {
      add(repair, item);
      // A delay index or a pick list may be newer than its batches, and cover positions that are now allocated again.
      const key = keyOf(item);
      if (key.pk.startsWith("QUEUE#") && [delayIndexSk, pickListSk].includes(key.sk)) await store.commit([remove(key)]);
    }
  }
  for (const write of repair.writes()) await store.commit([write]);
};

class CounterRepair {
  /** By partition: the lowest position that was never used. */
  readonly #next = new Map<string, number>();
  readonly #counters = new Map<string, Item>();
  readonly #capacities = new Set<string>();
  readonly #queues = new Map<string, Queue>();
  /** By queue: its messages. */
  readonly #used = new Map<string, { messages: number; bytes: number }>();
  /** Operations of branches that have reserved capacity. */
  readonly #operations: Operation[] = [];
  readonly #reservedBlocks: string[] = [];
  readonly #blocks = new Map<string, readonly Operation[]>();

  add(item: Item): void {
    const { pk, sk } = keyOf(item);
    const batch = batchKeyAt({ pk, sk });
    if (batch !== undefined) this.#addBatch(readBatch(item, batch));
    else if (pk.startsWith(tombstonePrefix)) {
      const deleted = batchKeyAt({ pk: pk.slice(tombstonePrefix.length), sk });
      // The tombstone does not say how many messages the batch had.
      if (deleted !== undefined) this.#raise(partitionName(deleted), deleted.position + MESSAGES_PER_BATCH);
    } else if (pk.startsWith("TAIL#")) this.#counters.set(sk, item);
    else if (sk.startsWith("CAPACITY#")) this.#capacities.add(keyText({ pk, sk }));
    else if (pk === deletedQueuePk) this.#addQueue(readDeletedQueue(item));
    else if (pk.startsWith("QUEUE#") && sk === "SETTINGS") this.#addQueue(readQueue(pk.slice("QUEUE#".length), item));
    else if (pk.startsWith("TPL#") && sk.startsWith(branchPrefix)) this.#addBranch(readBranch(item));
    else if (pk.startsWith("TPL#")) this.#blocks.set(sk, readBlock(item));
  }

  writes(): readonly Write[] {
    return [...this.#positionWrites(), ...this.#capacityWrites()];
  }

  #addBatch(batch: MessageBatch): void {
    this.#raise(partitionName(batch.key), batch.key.position + batch.states.length);
    const queue = queueId(batch.key);
    const used = this.#used.get(queue) ?? { messages: 0, bytes: 0 };
    for (const [i, { state }] of batch.states.entries()) {
      if (state === "settled") continue;
      used.messages += 1;
      used.bytes += batch.sizes[i] ?? 0;
    }
    this.#used.set(queue, used);
  }

  #addQueue(queue: Queue): void {
    this.#queues.set(queueId(queue), queue);
  }

  #addBranch({ xid, incarnation, state, blocks, operations, messages }: Branch): void {
    const decision = state.name === "deciding" ? state.decision : undefined;
    for (const [partition, position] of Object.entries(decision?.positions ?? {})) {
      this.#raise(partition, position + messages);
    }
    if (state.name !== "prepared" && decision?.isReserved !== true) return;
    this.#operations.push(...operations);
    this.#reservedBlocks.push(...blocks.map((block) => blockKey(xid, incarnation, block).sk));
  }

  #raise(partition: string, next: number): void {
    this.#next.set(partition, Math.max(this.#next.get(partition) ?? 0, next));
  }

  #positionWrites(): readonly Write[] {
    return [...this.#counters].flatMap(([partition, counter]): readonly Write[] => {
      const next = this.#next.get(partition) ?? 0;
      if (typeof counter.next === "number" && counter.next >= next) return [];
      return [update(keyOf(counter), { set: [[["next"], next]] })];
    });
  }

  #capacityWrites(): readonly Write[] {
    const spilled = this.#reservedBlocks.flatMap((block) => this.#blocks.get(block) ?? []);
    const reserved = capacityByQueue([...this.#operations, ...spilled], this.#queues);
    return [...this.#queues].flatMap(([id, queue]): readonly Write[] => {
      const key = capacityKey(queue);
      if (!isLimited(queue.settings) || !this.#capacities.has(keyText(key))) return [];
      const { messages, bytes } = this.#used.get(id) ?? { messages: 0, bytes: 0 };
      const { inMessages = 0, inBytes = 0 } = reserved.get(queue) ?? {};
      const { maxMessages, maxBytes } = queue.settings;
      const set = [
        ...(maxMessages === null ? [] : [[["m"], maxMessages - messages - inMessages] as const]),
        ...(maxBytes === null ? [] : [[["b"], maxBytes - bytes - inBytes] as const]),
      ];
      return [update(key, { set })];
    });
  }
}
