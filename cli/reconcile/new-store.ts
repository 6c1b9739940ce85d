/**
 * After a total loss, a new store takes the id of the lost one, so that the databases and their outboxes go on as they were.
 *
 * Usually the service has restarted by then, and the databases have seen one or more empty stores, too. So only a store with which a
 * transaction has committed counts, and an empty one can itself become the new store.
 */
import { loadRestore } from "../../shared/broker/restore/backup-time.ts";
import { changeHold, loadDatabases } from "../../shared/broker/restore/hold.ts";
import { type Hold, REACH_HOURS } from "../../shared/domain/restore.ts";
import { DATABASE_SESSION_PREFIX } from "../../shared/domain/session.ts";
import { sessionKey, storeKey } from "../../shared/records/keys.ts";
import { readStore, replaceStoreId, setRestore } from "../../shared/records/store.ts";
import { remove } from "../../shared/records/write.ts";
import type { Store } from "../../shared/store/port.ts";
import { Failure } from "../failure.ts";
import type { OpenedLog } from "./logs.ts";

interface Options {
  readonly since?: number;
  readonly lost?: readonly string[];
  readonly dryRun?: true;
}

/** The stores whose transactions this one must have, and its hold from now on. */
export async function takePlace(
  store: Store,
  hold: Hold,
  logs: readonly OpenedLog[],
  { since = Number.POSITIVE_INFINITY, lost = [], dryRun }: Options,
): Promise<{ readonly storeIds: readonly string[]; readonly hold: Hold }> {
  const own = readStore(await store.read(storeKey)).storeId ?? "";
  const seen = logs.flatMap(({ ids }) => ids.map(({ storeId }) => storeId));
  const unknown = lost.find((id) => !seen.includes(id));
  if (unknown !== undefined) throw new Failure([`no database has used the store ${unknown}: check the id of --lost`]);
  const used = [...new Set(logs.flatMap(({ usedStores }) => usedStores))];
  const gone = lost.length > 0 ? lost : used;
  const owner = logs.map(({ outboxStore }) => outboxStore).find((id) => id === own || gone.includes(id ?? ""));
  const id = owner ?? gone[0] ?? logs.find(({ outboxStore }) => outboxStore)?.outboxStore;
  const isMeantAsNew = hold.isNew || since < Date.now() - REACH_HOURS * 3_600_000;
  if (!isMeantAsNew || used.includes(own) || id === undefined) return { storeIds: [own, ...lost], hold };
  if (lost.length === 0 && used.length > 1) {
    const flags = used.map((one) => `--lost ${one}`).join(" ");
    throw new Failure([
      `these databases have committed with several stores. If all are gone, run this again with ${flags}. Leave out one that another service still has`,
    ]);
  }
  const asNew = { ...hold, unsureUntilMs: 0, isNew: true };
  if (!dryRun) {
    await changeHold(store, asNew, Date.now());
    // A client asks for the store's id only when its session is gone.
    for (const database of id === own ? [] : await loadDatabases(store)) {
      await store.commit([remove(sessionKey(DATABASE_SESSION_PREFIX + database.id))]);
    }
    const restoredAtMs = (await loadRestore(store))?.restoredAtMs ?? Date.now();
    await store.commit([setRestore({ backupAtMs: 0, isExact: false, restoredAtMs })]);
    await store.commit([replaceStoreId(id)]);
  }
  return { storeIds: [id, own, ...gone], hold: asNew };
}
