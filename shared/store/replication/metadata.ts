/**
 * Adds the replication metadata to the writes of a commit: versions for all records, and tombstones for deleted ones.
 */
import { timerPrefix } from "../../records/keys.ts";
import {
  metadataAttributes,
  olderThan,
  putDeletions,
  putTombstone,
  type ReplicationMetadata,
  tombstoneKey,
  versionOf,
} from "../../records/replication/metadata.ts";
import { type Condition, type Item, type Key, mustNotExist, type Write } from "../../records/write.ts";

/** What the call has read about the records that it replaces. */
export interface PreviousVersions {
  /** The last transaction of several records that wrote or deleted the previous record. */
  readonly commit: (key: Key) => string | undefined;
  /** The tombstone of a record that is created again (`isRecreated`). */
  readonly tombstone: (key: Key) => Item | undefined;
}

export const withReplicationMetadata = (
  writes: readonly Write[],
  metadata: ReplicationMetadata,
  id: string,
  previous: PreviousVersions,
): readonly ReplicatedWrite[] => {
  const deleted = writes.flatMap(({ kind, key }) => (kind === "delete" && !isUsedAgain(key) ? [key] : []));
  return [
    ...writes.flatMap((write) => replicatedWrites(write, metadata, previous)),
    ...(deleted.length > 0
      ? [{ write: putDeletions(id, deleted, tombstoneMetadata(metadata, deleted, previous)) }]
      : []),
  ];
};

/** A single delete has no journal, so its tombstone must name the transaction that last wrote the record. */
const tombstoneMetadata = (
  metadata: ReplicationMetadata,
  deleted: readonly Key[],
  previous: PreviousVersions,
): ReplicationMetadata => {
  const [only, ...others] = deleted;
  if (metadata.commit !== undefined || only === undefined || others.length > 0) return metadata;
  return { ...metadata, commit: previous.commit(only) };
};

/** A write with metadata. `of` is the caller's write; writes that were only added for replication have none. */
export interface ReplicatedWrite {
  readonly write: Write;
  readonly of?: Write;
}

/**
 * Whether the write creates a record whose key may have been used before. Its tombstone then has the previous version.
 */
export const isRecreated = (write: Write): boolean => isNew(write) && isUsedAgain(write.key);

const isNew = (write: Write): boolean => write.kind === "put" && write.require.includes(mustNotExist);

const unchangedSince = (tombstone: Item | undefined): Condition =>
  tombstone === undefined ? mustNotExist : { is: "equal", path: ["rv"], value: versionOf(tombstone) };

const replicatedWrites = (
  write: Write,
  metadata: ReplicationMetadata,
  previous: PreviousVersions,
): readonly ReplicatedWrite[] => {
  const older = olderThan(metadata.version);
  switch (write.kind) {
    case "check":
      return [{ write, of: write }];
    case "put": {
      const attributes = metadataAttributes({ ...metadata, commit: metadata.commit ?? previous.commit(write.key) });
      const put = {
        ...write,
        item: { ...write.item, ...attributes },
        require: isNew(write) ? write.require : [...write.require, older],
      };
      if (!isRecreated(write)) return [{ write: put, of: write }];
      // The tombstone must be unchanged, because it has the version and transaction that this record must follow.
      const require = [unchangedSince(previous.tombstone(write.key))];
      return [{ write: put, of: write }, { write: { kind: "check", key: tombstoneKey(write.key), require } }];
    }
    case "update": {
      const set = Object.entries(metadataAttributes(metadata)).map(([name, value]) => [[name], value] as const);
      const change = { ...write.change, set: [...(write.change.set ?? []), ...set] } as typeof write.change;
      return [{ write: { ...write, change, require: [...write.require, older] }, of: write }];
    }
    case "delete":
      return [
        { write: { ...write, require: [...write.require, older] }, of: write },
        ...(isUsedAgain(write.key)
          ? [{ write: putTombstone(write.key, tombstoneMetadata(metadata, [write.key], previous)) }]
          : []),
      ];
  }
};

/** Keys that may be created again soon after a deletion, by a process that has not read the deleted record. */
const isUsedAgain = ({ sk }: Key): boolean => sk === "SETTINGS" || sk.startsWith("XID#") || sk.startsWith(timerPrefix);

/**
 * Versions of replicated records: this process's clock in µs, raised above every version that it has read. A process
 * that has read a record therefore always writes a newer version, even if its clock is slow.
 */
export class Versions {
  #last = 0;

  next(): number {
    this.#last = Math.max(Date.now() * 1_000, this.#last + 1);
    return this.#last;
  }

  observe(version: number): void {
    this.#last = Math.max(this.#last, version);
  }
}
