/**
 * The table of a primary with replicas, which receive its changes through the table's stream. Each record gets a
 * version, and the call waits until its replicas have what it wrote and read. Some records must be on the replicas
 * before others are written:
 * - payload chunks, before the record that refers to them;
 * - the journal of a transaction of several records, before the transaction. A replica that received only a part of the
 *   transaction can then finish it;
 * - the record that replaces a payload chunk, before the chunk is deleted or begins to expire.
 */
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { JOURNAL_BYTES } from "../../domain/limits.ts";
import { JournalTooLarge } from "../../domain/refusal.ts";
import { completionPrefix, isCapacity, keyOf, keyText, storeKey } from "../../records/keys.ts";
import { journalKey, putJournal } from "../../records/replication/journal.ts";
import {
  commitOf,
  deletionsPrefix,
  type ReplicationMetadata,
  tombstoneKey,
  tombstonePrefix,
  versionOf,
} from "../../records/replication/metadata.ts";
import { type Item, itemBytes, type Key, type UpdateWrite, type Write } from "../../records/write.ts";
import {
  type CommitResult,
  type Consistency,
  type Failure,
  type Page,
  type Query,
  retryOnConflict,
  type Store,
  Unavailable,
} from "../port.ts";
import { isRecreated, type ReplicatedWrite, type Versions, withReplicationMetadata } from "./metadata.ts";
import type { Cluster, Expected, Follower } from "./port.ts";

/** Created for each call. */
export class ReplicatedStore implements Store {
  readonly #table: Store;
  readonly #cluster: Cluster;
  readonly #versions: Versions;
  readonly #stopAtMs: number;
  #writable: Promise<void> | undefined;
  /** By record: the last transaction of several records that wrote it. */
  readonly #commits = new Map<string, string>();
  /** Records that this call wrote, and single records that it read. The response depends on both. */
  readonly #written = new Map<string, Expected>();
  readonly #readRecords = new Map<string, Expected>();
  readonly #chunks = new Map<string, Expected>();

  constructor(table: Store, cluster: Cluster, versions: Versions, stopAtMs: number) {
    this.#table = table;
    this.#cluster = cluster;
    this.#versions = versions;
    this.#stopAtMs = stopAtMs;
  }

  async read(key: Key, consistency?: Consistency): Promise<Item | undefined> {
    return this.#recordRead(await this.#table.read(key, consistency));
  }

  async readAll(keys: readonly Key[], consistency?: Consistency): Promise<readonly (Item | undefined)[]> {
    return (await this.#table.readAll(keys, consistency)).map((item) => this.#recordRead(item));
  }

  async query(query: Query): Promise<Page> {
    const page = await this.#table.query(query);
    for (const item of page.items) {
      // One record of each transaction is enough: a promoted replica finishes the whole transaction.
      if (String(item.sk).startsWith(completionPrefix)) this.#recordRead(item);
      else this.#observe(item);
    }
    return page;
  }

  /** Incrementing the version avoids conflicts between concurrent increments. */
  async incrementCounter(write: UpdateWrite): Promise<Item | undefined> {
    await this.#waitUntilWritable();
    const add = [...(write.change.add ?? []), [["rv"], 1] as const];
    const counted = await this.#table.incrementCounter({ ...write, change: { ...write.change, add } });
    if (counted !== undefined) this.#expect(this.#written, write.key, versionOf(counted));
    return counted;
  }

  async commit(writes: readonly Write[]): Promise<CommitResult> {
    const changes = writes.filter(({ kind }) => kind !== "check");
    if (changes.length === 0) return this.#table.commit(writes);
    await this.#waitUntilWritable();
    if (changes.every(({ key }) => isPayload(key))) return this.#commitChunks(writes);
    await this.#waitForReplicas(this.#chunks, "recent");
    return retryOnConflict({ stopAtMs: this.#stopAtMs, now: Date.now }, () => this.#attempt(writes, changes));
  }

  /** Waits until all replicas have the records that the response depends on. */
  async waitForReplicas(): Promise<void> {
    await this.#waitForReplicas(new Map([...this.#readRecords, ...this.#written]), "fresh");
  }

  /** Waits before the first write, so that the call never stops between two writes. */
  #waitUntilWritable(): Promise<void> {
    this.#writable ??= this.#cluster.waitUntilWritable(this.#table);
    return this.#writable;
  }

  async #commitChunks(writes: readonly Write[]): Promise<CommitResult> {
    if (writes.some(({ kind }) => kind !== "put")) await this.#waitForReplicas(this.#written, "recent");
    const metadata = { version: this.#versions.next() };
    const commit = await this.#apply(
      withReplicationMetadata(writes, metadata, randomId(), { commit: () => undefined, tombstone: () => undefined }),
    );
    if (commit.done) {
      for (const { kind, key } of writes) if (kind === "put") this.#expect(this.#chunks, key, metadata.version);
    }
    return commit;
  }

  /** `conflict`: another process has written a newer version. */
  async #attempt(writes: readonly Write[], changes: readonly Write[]): Promise<CommitResult | "conflict"> {
    const tombstones = await this.#readTombstones(changes);
    const version = this.#versions.next();
    const id = randomId();
    // Capacity records are recomputed during a promotion, so they need no journal.
    const isJournaled = changes.filter(({ key }) => !isCapacity(key)).length > 1;
    const metadata: ReplicationMetadata = { version, commit: isJournaled ? id : undefined };
    const all = withReplicationMetadata(writes, metadata, id, {
      commit: (key) => this.#commits.get(keyText(key)),
      tombstone: (key) => tombstones.get(keyText(key)),
    });
    if (isJournaled) await this.#journal(id, version, all);
    const commit = await this.#apply(all);
    if (commit.done) {
      for (const { kind, key } of changes) {
        this.#expect(this.#written, key, version);
        if (kind === "delete") this.#commits.delete(keyText(key));
        else if (isJournaled) this.#commits.set(keyText(key), id);
      }
    } else if (commit.failures.length === 0 || commit.failures.some(({ found }) => versionOf(found) >= version)) {
      return "conflict";
    }
    return commit;
  }

  /**
   * Reads the tombstones of records that are created again. The new records must follow the transactions that deleted
   * the old ones.
   */
  async #readTombstones(changes: readonly Write[]): Promise<ReadonlyMap<string, Item>> {
    const keys = changes.filter(isRecreated).map(({ key }) => key);
    const found = keys.length === 0 ? [] : await this.#table.readAll(keys.map(tombstoneKey));
    const tombstones = new Map<string, Item>();
    for (const [i, key] of keys.entries()) {
      const tombstone = found[i];
      if (tombstone === undefined) continue;
      this.#versions.observe(versionOf(tombstone));
      tombstones.set(keyText(key), tombstone);
      const commit = commitOf(tombstone);
      if (commit !== undefined) this.#commits.set(keyText(key), commit);
    }
    return tombstones;
  }

  async #journal(id: string, version: number, all: readonly ReplicatedWrite[]): Promise<void> {
    const after = all.flatMap(({ write: { key } }) => this.#commits.get(keyText(key)) ?? []);
    const writes = all.flatMap(({ write }) => (isTombstone(write.key) ? [] : [write]));
    const journal = putJournal({ commit: id, version, writes, after: [...new Set(after)] });
    if (journal.kind === "put" && itemBytes(journal.item) > JOURNAL_BYTES) throw new JournalTooLarge();
    await this.#table.commit([journal]);
    const key = journalKey(id);
    await this.#waitForReplicas(new Map([[keyText(key), { key, version }]]), "recent");
  }

  /**
   * Returns failures of the caller's writes only. The list is empty if only a write that was added for replication
   * failed.
   */
  async #apply(all: readonly ReplicatedWrite[]): Promise<CommitResult> {
    const asked = new Map(all.map(({ write, of }) => [write, of]));
    const commit = await this.#table.commit(all.map(({ write }) => write));
    if (commit.done) return commit;
    for (const { found } of commit.failures) this.#observe(found);
    const failures = commit.failures.flatMap((failure): Failure[] => {
      const of = asked.get(failure.write);
      return of === undefined ? [] : [{ ...failure, write: of }];
    });
    return { ...commit, failures };
  }

  async #waitForReplicas(expected: ReadonlyMap<string, Expected>, freshness: "fresh" | "recent"): Promise<void> {
    if (expected.size === 0) return;
    await waitUntilReplicated(this.#table, this.#cluster, [...expected.values()], freshness, this.#stopAtMs);
    if (expected === this.#chunks) this.#chunks.clear();
  }

  #recordRead(item: Item | undefined): Item | undefined {
    this.#observe(item);
    if (item === undefined || versionOf(item) === 0 || hasExpired(item)) return item;
    const key = keyOf(item);
    // Replicas receive payload chunks before the record that refers to them.
    if (!isPayload(key)) this.#expect(this.#readRecords, key, versionOf(item));
    return item;
  }

  #observe(item: Item | undefined): void {
    this.#versions.observe(versionOf(item));
    const commit = commitOf(item);
    if (item !== undefined && commit !== undefined) this.#commits.set(keyText(keyOf(item)), commit);
  }

  #expect(into: Map<string, Expected>, key: Key, version: number): void {
    // This record is not replicated.
    if (key.pk === storeKey.pk) return;
    into.set(keyText(key), { key, version });
  }
}

const randomId = (): string => randomBytes(9).toString("base64url");

/** The replica may have deleted the expired record already. */
const hasExpired = ({ ttl }: Item): boolean => typeof ttl === "number" && ttl * 1_000 <= Date.now();

const isPayload = ({ pk }: Key): boolean => pk.startsWith("PAYLOAD#");

/** Journals contain the deletions themselves. */
const isTombstone = ({ pk }: Key): boolean => pk.startsWith(tombstonePrefix) || pk.startsWith(deletionsPrefix);

const FIRST_WAIT_MS = 5;

const LONGEST_WAIT_MS = 200;

/**
 * Waits until all synchronous replicas have these records. Evicts a replica that exceeds the cluster's timeout. Throws
 * `Unavailable` if the call runs out of time first.
 */
export const waitUntilReplicated = async (
  primary: Store,
  cluster: Cluster,
  expected: readonly Expected[],
  freshness: "fresh" | "recent",
  stopAtMs: number,
): Promise<void> => {
  const followers = await cluster.followers(primary, freshness);
  const evicted = await Promise.all(
    followers.map(async (follower) =>
      (await shown(follower, expected, cluster.timeoutMs, stopAtMs)) ? [] : [follower],
    ),
  );
  for (const { storeId } of evicted.flat()) await cluster.evict(primary, storeId);
  // A replica that joined since then must have the records too.
  if (evicted.flat().length > 0) await waitUntilReplicated(primary, cluster, expected, "fresh", stopAtMs);
};

const shown = async (
  follower: Follower,
  expected: readonly Expected[],
  timeoutMs: number,
  stopAtMs: number,
): Promise<boolean> => {
  const endMs = Date.now() + timeoutMs;
  let missing = expected;
  for (let waitMs = FIRST_WAIT_MS; ; waitMs = Math.min(LONGEST_WAIT_MS, waitMs * 2)) {
    missing = await follower.missing(missing).catch(() => missing);
    if (missing.length === 0) return true;
    const nowMs = Date.now();
    if (nowMs >= endMs) return false;
    if (nowMs >= stopAtMs) throw new Unavailable("the change is stored, but not yet on every replica");
    await sleep(Math.min(waitMs, endMs - nowMs));
  }
};
