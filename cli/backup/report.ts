import type { Reopened } from "../../shared/broker/restore/after-snapshot.ts";
import { lossText } from "../../shared/domain/restore.ts";

/** The last lines of `cairn restore` and `cairn store repair`. */
export const reopenedText = ({ branchesPrepared, branchesRolledBack, sessionsEnded, restore }: Reopened): string =>
  `transactions prepared: ${branchesPrepared}, rolled back: ${branchesRolledBack}; sessions ended: ${sessionsEnded}\n${lossText(restore)}\n`;
