import { closeSync, fsyncSync, openSync, writeSync } from "node:fs";

export type Decision = "commit" | "rollback";

/** The decisions of the transaction manager, stored in a file before any participant learns of them. */
export interface TransactionLog {
  /** Decides the branch, unless it was decided before. Returns the valid decision. */
  decide(xid: string, decision: Decision): Decision;
  readonly commits: number;
  readonly rollbacks: number;
  close(): void;
}

/** Starts a new log. The first decision on a branch is valid: recovery and the branch's worker may both try to decide it. */
export function openTransactionLog(path: string): TransactionLog {
  const file = openSync(path, "wx");
  const decisions = new Map<string, Decision>();
  const countOf = (wanted: Decision) => [...decisions.values()].filter((decision) => decision === wanted).length;
  return {
    decide(xid, decision) {
      const standing = decisions.get(xid);
      if (standing !== undefined) return standing;
      writeSync(file, `${JSON.stringify({ xid, decision })}\n`);
      fsyncSync(file);
      decisions.set(xid, decision);
      return decision;
    },
    get commits() {
      return countOf("commit");
    },
    get rollbacks() {
      return countOf("rollback");
    },
    close: () => closeSync(file),
  };
}
