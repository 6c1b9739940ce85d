/** What a store knows about the backup that it was restored from. */

export interface Restore {
  /** Changes after this time are lost. 0 if it is unknown. */
  readonly backupAtMs: number;
  /** Otherwise the backup may be later. */
  readonly isExact: boolean;
  /** Null in a backup itself, and until a repair has finished. */
  readonly restoredAtMs: number | null;
}

/** A backup may read records up to a minute before or after its nominal time, as AWS documents. */
export const MAX_SKEW_MS = 120_000;

/** Time enough to repair the application's data. Afterwards a restore is no reason for a warning. */
const RECENT_MS = 7 * 86_400_000;

/** A backup whose time is known. */
export const backupAt = (backupAtMs: number): Restore => ({ backupAtMs, isExact: true, restoredAtMs: null });

/**
 * The time of a backup, by what it says about itself and by its newest record. In doubt it is too early: an operator who sends
 * again from then on misses nothing.
 */
export const estimateBackup = (known: Restore | undefined, newestMs: number): Restore => {
  // The store was in use since its last restore, so this is another backup.
  if (known === undefined || newestMs > (known.restoredAtMs ?? Number.POSITIVE_INFINITY)) {
    return { backupAtMs: newestMs, isExact: false, restoredAtMs: null };
  }
  // Older versions keep this record as it is when they restore a store, use it, and back it up again.
  const isExact = known.isExact && known.restoredAtMs === null && newestMs <= known.backupAtMs + MAX_SKEW_MS;
  return { backupAtMs: known.backupAtMs, isExact, restoredAtMs: null };
};

export const isRecentRestore = ({ backupAtMs, restoredAtMs }: Restore, nowMs: number): boolean =>
  nowMs - (restoredAtMs ?? backupAtMs) < RECENT_MS;

/** The JSON form, with times in ISO 8601. */
export interface RestoreDocument {
  readonly backupAt: string | null;
  readonly isExact: boolean;
  readonly restoredAt: string | null;
}

export const restoreDocument = ({ backupAtMs, isExact, restoredAtMs }: Restore): RestoreDocument => ({
  backupAt: timeOf(backupAtMs),
  isExact,
  restoredAt: timeOf(restoredAtMs),
});

const timeOf = (ms: number | null): string | null => (ms ? new Date(ms).toISOString() : null);

/** Continues "the backup is from". */
export const backupTimeText = ({ backupAt, isExact }: RestoreDocument): string =>
  backupAt === null ? "an unknown time" : `${backupAt}${isExact ? "" : " or later"}`;

/** For the commands, and the start of a service. */
export const lossText = (restore: Restore): string =>
  `The backup is from ${backupTimeText(restoreDocument(restore))}. Messages that were sent after it are lost, and those that were handled after it come again.`;
