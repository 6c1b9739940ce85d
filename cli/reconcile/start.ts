/**
 * From when a store lacks transactions. Its newest change says that, unless a service has written to it since the restore, for example
 * by firing a timer. So the last commit before that time is looked up, and the start moves back until the store has that commit.
 * An operator's `--since` can only move it further back, and only for one run.
 */
import { type Hold, MAX_SKEW_MS, REACH_HOURS } from "../../shared/domain/restore.ts";
import type { Store } from "../../shared/store/port.ts";
import { findBranches } from "./known.ts";
import type { Log } from "./logs.ts";

export const HOUR_MS = 3_600_000;

/** The time from which the commit records are compared with the store. `byId` has the log for each id of a database. */
export async function findStart(
  store: Store,
  hold: Hold,
  givenMs: number | undefined,
  byId: ReadonlyMap<string, Log>,
): Promise<number> {
  // A database may still have an older send, although another has deleted the record of the job's handler.
  const oldestMs = Date.now() - (REACH_HOURS + 1) * HOUR_MS;
  if (hold.isNew) return oldestMs;
  let startMs = Math.min(hold.sinceMs || (givenMs ?? 0), givenMs ?? hold.sinceMs) - MAX_SKEW_MS;
  // Only `cairn restore` is sure that no service has used the store.
  for (const [id, log] of hold.unsureUntilMs > 0 ? byId : []) {
    for (let stepMs = MAX_SKEW_MS; startMs > oldestMs; stepMs *= 2) {
      const last = await log.lastBefore(id, startMs);
      if (last === undefined || last.atMs < oldestMs || (await isKnown(store, last))) break;
      startMs = Math.min(startMs - stepMs, last.atMs - MAX_SKEW_MS);
    }
  }
  return Math.max(startMs, oldestMs);
}

/** Whether the store has the newest commit of each of these databases, as far as that is later than `afterMs`. */
export async function hasNewestCommits(
  store: Store,
  storeId: string,
  logs: readonly Log[],
  afterMs: number,
): Promise<boolean> {
  for (const log of logs) {
    for (const { id } of log.ids.filter((one) => one.storeId === storeId)) {
      const last = await log.lastBefore(id, Date.now() + HOUR_MS);
      if (last !== undefined && last.atMs > afterMs && !(await isKnown(store, last))) return false;
    }
  }
  return true;
}

const isKnown = async (store: Store, record: { readonly gtrid: string }): Promise<boolean> =>
  (await findBranches(store, [record])).some(([state]) => state !== undefined);
