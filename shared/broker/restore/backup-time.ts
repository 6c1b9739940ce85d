/** A restored store remembers the time of its backup, because its clients can't notice what it has lost. */
import { backupAt, estimateBackup, type Restore } from "../../domain/restore.ts";
import { storeKey } from "../../records/keys.ts";
import { readRestore, setRestore } from "../../records/store.ts";
import type { Store } from "../../store/port.ts";

/** Undefined if the store was never restored. */
export const loadRestore = async (store: Store): Promise<Restore | undefined> =>
  readRestore(await store.read(storeKey));

/**
 * Call it before a restore writes other records: if it is interrupted and repeated, they would pass for the backup's newest.
 * `givenMs` is the time that the operator knows.
 */
export const beginRestore = async (store: Store, newestMs: number, givenMs?: number): Promise<Restore> => {
  const restore = givenMs === undefined ? estimateBackup(await loadRestore(store), newestMs) : backupAt(givenMs);
  await store.commit([setRestore(restore)]);
  return restore;
};

export const endRestore = async (store: Store, begun: Restore, restoredAtMs: number): Promise<Restore> => {
  const restore = { ...begun, restoredAtMs };
  await store.commit([setRestore(restore)]);
  return restore;
};
