/**
 * Metadata for replication. Every record that a replicated store writes has `rv`, a version that only increases, even
 * if the record is deleted and created again. `tx` names the last transaction of several records that wrote it. A
 * replica receives only the new images of records, so the primary also writes:
 * - **deletions**: the keys that a transaction deleted;
 * - **tombstones**: the version at which one record was deleted. Replicas keep them for all records, the primary only
 *   for keys that are reused;
 * - **journals**: all writes of a transaction of several records. A journal is replicated before the transaction runs,
 *   so a promoted replica can finish a transaction that it received in part.
 */
import {
  type Condition,
  hasValue,
  type Item,
  type Key,
  mustExist,
  mustNotExist,
  put,
  update,
  type Write,
} from "../write.ts";

/** For tombstones and journals. A DynamoDB stream keeps changes for 24 h. */
const KEPT_SECONDS = 25 * 3_600;

/** 0 for a record that was last written before the store was replicated. */
export const versionOf = (item: Item | undefined): number => (typeof item?.rv === "number" ? item.rv : 0);

/** The last transaction of several records that wrote this one. */
export const commitOf = (item: Item | undefined): string | undefined =>
  typeof item?.tx === "string" ? item.tx : undefined;

/** Added to each record that a transaction writes. */
export interface ReplicationMetadata {
  readonly version: number;
  readonly commit?: string | undefined;
}

export const metadataAttributes = ({ version, commit }: ReplicationMetadata): Item => ({
  rv: version,
  ...(commit !== undefined && { tx: commit }),
});

/** The record has a lower version, or does not exist. */
export const olderThan = (version: number): Condition => ({
  is: "lacks-or-at-most",
  path: ["rv"],
  value: version - 1,
});

/** Changes only the version of a record, if it still has the one that was read. */
export const setVersion = (key: Key, read: Item, version: number): Write =>
  update(key, { set: [[["rv"], version]] }, mustExist, hasValue("rv", read.rv));

/** When tombstones and journals expire, in seconds since 1970. */
export const expirySeconds = ({ version }: ReplicationMetadata): number =>
  Math.ceil(version / 1_000_000) + KEPT_SECONDS;

export const heartbeatKey: Key = { pk: "PULSE", sk: "PULSE" };

/** Shows that the stream works: a replica waits for this record. */
export const putHeartbeat = (nowMs: number) => put(heartbeatKey, { rv: nowMs * 1_000 });

export const tombstonePrefix = "STONE#";

export const tombstoneKey = ({ pk, sk }: Key): Key => ({ pk: `${tombstonePrefix}${pk}`, sk });

export const putTombstone = (key: Key, metadata: ReplicationMetadata): Write => {
  const item = { ...metadataAttributes(metadata), ttl: expirySeconds(metadata) };
  return put(tombstoneKey(key), item, olderThan(metadata.version));
};

export const deletionsPrefix = "STONES#";

/** Lists the keys that a transaction deletes. `id` is random. */
export const putDeletions = (id: string, deleted: readonly Key[], metadata: ReplicationMetadata): Write => {
  const ks = deleted.map(({ pk, sk }) => [pk, sk]);
  const item = { ks, ...metadataAttributes(metadata), ttl: expirySeconds(metadata) };
  return put({ pk: `${deletionsPrefix}${id}`, sk: "STONES" }, item, mustNotExist);
};

/** The deleted keys; undefined if this is another kind of record. */
export const readDeletions = (item: Item): readonly Key[] | undefined =>
  String(item.pk).startsWith(deletionsPrefix) && Array.isArray(item.ks)
    ? (item.ks as readonly (readonly [string, string])[]).map(([pk, sk]) => ({ pk, sk }))
    : undefined;
