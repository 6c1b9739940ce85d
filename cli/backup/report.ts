import type { Reopened } from "../../shared/broker/restore/after-snapshot.ts";
import { lossText } from "../../shared/domain/restore.ts";

/** The last lines of `cairn restore` and `cairn store repair`. */
export const reopenedText = (reopened: Reopened): string => {
  const { branchesPrepared, branchesRolledBack, sessionsEnded, restore, hold } = reopened;
  const counts = `transactions prepared: ${branchesPrepared}, rolled back: ${branchesRolledBack}; sessions ended: ${sessionsEnded}`;
  return `${counts}\n${lossText(restore, hold !== undefined)}\n`;
};
