/** Longer transactions are refused, so that old records can be deleted safely. */
export const LONGEST_HOURS = 24;
export const KEPT_HOURS = 2 * LONGEST_HOURS;
/** How long one recovery cleans. The next one continues. */
export const CLEAN_MS = 5_000;

/** Call it after the insert of a commit record, because the process may freeze before that, and outlive a record that says `aborted`. */
export const refuseIfTooLong = (begunAtMs: number): void => {
  if (Date.now() - begunAtMs >= LONGEST_HOURS * 3_600_000) throw tookTooLong();
};

export const tookTooLong = (): Error =>
  new Error(`a transaction with messages may take at most ${LONGEST_HOURS} hours`);
