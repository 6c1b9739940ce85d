/**
 * From when a store lacks transactions. Its newest change says that, unless a service has written to it since the restore, for example
 * by firing a timer. So the last commits before that time are looked up, and the start moves back until the store has them.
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
      const lostAtMs = await findLost(store, log, id, oldestMs, startMs);
      if (lostAtMs === undefined) break;
      startMs = Math.min(startMs - stepMs, lostAtMs - MAX_SKEW_MS);
    }
  }
  return Math.max(startMs, oldestMs);
}

/** Whether the store has the newest commits of each of these databases, as far as they are later than `afterMs`. */
export async function hasNewestCommits(
  store: Store,
  storeId: string,
  logs: readonly Log[],
  afterMs: number,
): Promise<boolean> {
  for (const log of logs) {
    for (const { id } of log.ids.filter((one) => one.storeId === storeId)) {
      if ((await findLost(store, log, id, afterMs, Date.now() + HOUR_MS)) !== undefined) return false;
    }
  }
  return true;
}

/** The time of a commit that the store lacks. The newest may have been prepared before a lost one, so the minute before it counts, too. */
async function findLost(store: Store, log: Log, id: string, fromMs: number, toMs: number): Promise<number | undefined> {
  const last = await log.lastBefore(id, toMs);
  const records = last.filter(({ atMs }) => atMs > Math.max(fromMs, Number(last[0]?.atMs) - 60_000));
  const [own, repeated] = await findBranches(store, records);
  return records.findLast((_, i) => !own[i] && !repeated[i])?.atMs;
}
