/** What a store knows about the backup that it was restored from. */

export interface Restore {
  /** Changes after this time are lost. 0 if it is unknown. */
  readonly backupAtMs: number;
  /** Otherwise the backup may be later. */
  readonly isExact: boolean;
  /** Null in a backup itself, and until a repair has finished. */
  readonly restoredAtMs: number | null;
  /** `cairn reconcile` has repaired the store since. */
  readonly isReconciled?: true;
  /** That repair was incomplete, and the operator has accepted its losses. */
  readonly hasLosses?: true;
}

/** A restored store does no work until `cairn reconcile` has repaired it. A hold outlives a further backup and restore. */
export interface Hold {
  /** The store may lack the transactions after this time. */
  readonly sinceMs: number;
  /** If it lacks the outcome of a transaction before this time, it may only have forgotten it. */
  readonly unsureUntilMs: number;
  /** The store has known no database: it replaces one that was lost without a backup, or its backup is older than their first use. */
  readonly isNew: boolean;
  /** A server has found that the store has gone back. No command has readied it for a repair yet. */
  readonly isNoticed?: true;
}

/** What a database has seen of its store: see `broker/restore/gone-back.ts`. */
export interface Evidence {
  readonly store: string;
  readonly database: string;
  /** That of its last recovery. */
  readonly epoch: number;
  /** Its newest commit records. The times are by its own clock. */
  readonly commits: readonly { readonly gtrid: string; readonly atMs: number; readonly ageMs: number }[];
  readonly readMsAgo: number;
  /** The caller can't read its database again. */
  readonly isFinal: boolean;
  /** The caller's token is limited to some queues. */
  readonly isLimited: boolean;
}

/** Why one process does no work in a store in PostgreSQL. It is not stored. */
export type HomeHold = "copy" | "environment";

/** Why a store does no work. */
export type HoldReason = "restore" | "gone-back" | HomeHold;

const RESUME_OR_ADOPT =
  "If it replaces the original, as after a restore or a move, run `cairn database resume --database URL`. If it is for staging or tests, run `cairn database adopt --delete-jobs --database URL`.";

export const HELD_TEXTS: Readonly<Record<HoldReason, string>> = {
  restore:
    "This store is held: it was restored, and delivers and accepts no job until it agrees with your databases again. Stop the service, and run `cairn reconcile`, with `--from URL` for each database.",
  "gone-back":
    "This store is held: it lacks what a database has seen of it, so it has gone back, as after a restore or an asynchronous failover. It delivers and accepts no job until it agrees with your databases again. Stop the service, and run `cairn reconcile`, with `--from URL` for each database.",
  copy: `This store is held: its database has moved or is a copy, which would run the jobs, timers and webhooks of the original again. ${RESUME_OR_ADOPT}`,
  environment: `This store is held: its database belongs to another environment than this process. Check the URL and CAIRN_ENVIRONMENT, which the commands also read. ${RESUME_OR_ADOPT}`,
};

/** Callers add their own sentences to a refusal's text. */
export const heldDetail = (reason: HoldReason): string => HELD_TEXTS[reason].slice(0, -1);

/** How far back `cairn reconcile` can look. Databases keep their commit records for two hours longer. */
export const REACH_HOURS = 46;

/** A backup may read records up to a minute before or after its nominal time, as AWS documents. */
export const MAX_SKEW_MS = 120_000;

/** The usual skew ("much less than a second"), plus the clock differences of the writers. */
export const USUAL_SKEW_MS = 5_000;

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
  // The record may be from an earlier backup, if that was copied back by hand, used, and backed up again.
  const isExact = known.isExact && known.restoredAtMs === null && newestMs <= known.backupAtMs + MAX_SKEW_MS;
  return { backupAtMs: known.backupAtMs, isExact, restoredAtMs: null };
};

export const isRecentRestore = ({ backupAtMs, restoredAtMs }: Restore, nowMs: number): boolean =>
  nowMs - (restoredAtMs ?? backupAtMs) < RECENT_MS;

/** The JSON form, with times in ISO 8601. */
export interface RestoreDocument extends Omit<Restore, "backupAtMs" | "restoredAtMs"> {
  readonly backupAt: string | null;
  readonly restoredAt: string | null;
}

export const restoreDocument = ({ backupAtMs, restoredAtMs, ...flags }: Restore): RestoreDocument => ({
  backupAt: timeOf(backupAtMs),
  restoredAt: timeOf(restoredAtMs),
  ...flags,
});

const timeOf = (ms: number | null): string | null => (ms ? new Date(ms).toISOString() : null);

/** Continues "the backup is from". */
export const backupTimeText = ({ backupAt, isExact }: RestoreDocument): string =>
  backupAt === null ? "an unknown time" : `${backupAt}${isExact ? "" : " or later"}`;

/** For the commands, and the start of a service. */
export const lossText = (restore: Restore, isHeld = false): string =>
  `The backup is from ${backupTimeText(restoreDocument(restore))}. ${isHeld ? HELD_TEXTS.restore : laterWorkText(restore)}`;

/** What has happened to the work after the backup, or is still due. */
export const laterWorkText = (restore: Pick<Restore, "isReconciled" | "hasLosses">, isHeld = false): string => {
  if (isHeld) return "The later transactions wait for `cairn reconcile`.";
  if (restore.hasLosses)
    return "Of the later transactions, some may be lost: `cairn reconcile` has ended with --accept-losses.";
  if (restore.isReconciled) return "`cairn reconcile` has repeated the later transactions.";
  return "Jobs that were sent later are lost, and those that were handled later come again.";
};
