import type { Reopened } from "../../shared/broker/restore/after-snapshot.ts";
import type { KnownDatabase } from "../../shared/broker/restore/hold.ts";
import { lossText } from "../../shared/domain/restore.ts";

/** The last lines of `cairn restore` and `cairn store repair`. */
export const reopenedText = (reopened: Reopened): string => {
  const { branchesPrepared, branchesRolledBack, sessionsEnded, restore, hold, databases } = reopened;
  const counts = `transactions prepared: ${branchesPrepared}, rolled back: ${branchesRolledBack}; sessions ended: ${sessionsEnded}`;
  return `${counts}\n${lossText(restore, hold !== undefined)}\n${withoutLogText(databases)}`;
};

/** A line for each database that keeps no redo log. */
export const withoutLogText = (databases: readonly KnownDatabase[]): string =>
  databases
    .filter(({ keepsLog }) => !keepsLog)
    .map(
      ({ shown }) =>
        `The ${shown} keeps no redo log, so after a restore, its rows and the jobs may disagree. To prevent that, run \`cairn redo-log on\` for it. If you just did, back up again in a minute.\n`,
    )
    .join("");
