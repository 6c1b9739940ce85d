/**
 * The branch verbs as pure functions. Each returns what happens to the branch and the XA status, or a refusal; the
 * rules are in `docs/protocol/xa.md`. Checks run in this order: timed out, still associated, rollback-only, phase
 * flag.
 */
import {
  type Association,
  type Branch,
  type BranchOutcome,
  type BranchState,
  type StateName,
  stateNameOf,
  timeoutOrDefault,
  withNextVersion,
} from "./branch.ts";
import { SESSIONS_PER_BRANCH } from "./limits.ts";
import type { Redelivery } from "./message-batch.ts";
import { type Refusal, refuse } from "./refusal.ts";
import type { SessionRef } from "./session.ts";
import type { Xid } from "./xid.ts";

export type XaStatus = "XA_OK" | "XA_RBROLLBACK" | "XA_RBTIMEOUT" | "XA_HEURCOM" | "XA_HEURRB";

export type VerbName = "start" | "end" | "prepare" | "commit" | "rollback" | "forget" | "heuristic" | "set timeout";

/** Statuses besides XA_OK that count as success. */
const successes: Partial<Record<VerbName, readonly XaStatus[]>> = {
  end: ["XA_RBROLLBACK", "XA_RBTIMEOUT"],
  commit: ["XA_HEURCOM"],
  rollback: ["XA_RBTIMEOUT", "XA_HEURRB"],
};

/** Whether the call succeeds with this status. Any other status is the refusal `other-outcome`. */
export const isSuccess = (verb: VerbName, xa: XaStatus): boolean =>
  xa === "XA_OK" || successes[verb]?.includes(xa) === true;

/** What the caller has to do with the branch. */
export type Effect =
  /** The branch does not change. `reason` explains a status other than XA_OK. */
  | { readonly effect: "nothing"; readonly xa: XaStatus; readonly reason?: string; readonly remembered?: true }
  /** Store the branch. If it can only be rolled back, undo its operations afterwards. */
  | { readonly effect: "store"; readonly branch: Branch; readonly xa: XaStatus; readonly reason?: string }
  /** Reserve capacity on limited queues and store the branch, in one transaction. */
  | { readonly effect: "prepare"; readonly branch: Branch }
  /** Apply or undo the operations. Then delete the branch, or keep it as `heuristic` after an operator's decision. */
  | {
      readonly effect: "complete";
      readonly outcome: BranchOutcome;
      readonly leaves: "none" | "heuristic";
      readonly reason: string;
      readonly redelivery?: Redelivery;
    }
  /** Delete the branch and remember it as rolled back. Its operations are already undone. */
  | { readonly effect: "drop"; readonly xa: "XA_OK" | "XA_RBROLLBACK" | "XA_RBTIMEOUT"; readonly reason: string }
  | { readonly effect: "forget" };

export type VerbDecision = Effect | Refusal;

const TIMED_OUT = "timed out";

const nothing = (xa: XaStatus, reason?: string): Effect => ({
  effect: "nothing",
  xa,
  ...(reason !== undefined && { reason }),
});

const store = (branch: Branch, xa: XaStatus): Effect => ({ effect: "store", branch, xa });

const drop = (xa: "XA_OK" | "XA_RBROLLBACK" | "XA_RBTIMEOUT", reason: string): Effect => ({
  effect: "drop",
  xa,
  reason,
});

export const unknownBranch = (xid: Xid): Refusal => ({
  ...refuse("not-found", `branch ${xid} does not exist`),
  xa: "XAER_NOTA",
});

export const illegal = (branch: Branch, command: string): Refusal =>
  refuse("illegal-state", `branch ${branch.xid} is ${stateNameOf(branch)}, which does not allow ${command}`);

const outcomeTexts: Partial<Record<StateName | "rolled-back", string>> = {
  "rolled-back": "was rolled back",
  "heuristically-committed": "was committed by an operator",
  "heuristically-rolled-back": "was rolled back by an operator",
};

/** Refuses a verb because the branch has another outcome, or can only have another one. */
export const otherOutcome = (
  xid: Xid,
  state: StateName | "rolled-back",
  xa: XaStatus,
  reason: string | undefined,
): Refusal => {
  const outcomeText = `branch ${xid} ${outcomeTexts[state] ?? "can only be rolled back"}`;
  return {
    refusal: "other-outcome",
    detail: reason === undefined || reason === "" ? outcomeText : `${outcomeText}: ${reason}`,
    state,
    xa,
  };
};

/**
 * Refuses a commit after a recorded rollback, and the reverse. XA has no status that reports a commit to a rollback.
 */
export const alreadyDecidedOtherwise = (xid: Xid, outcome: BranchOutcome, decidedAtMs: number): Refusal => {
  const at = new Date(decidedAtMs).toISOString();
  const refusal = { refusal: "other-outcome" } as const;
  return outcome === "commit"
    ? { ...refusal, detail: `branch ${xid} was committed at ${at}`, state: "committed" }
    : { ...refusal, detail: `branch ${xid} was rolled back at ${at}`, state: "rolled-back", xa: "XA_RBROLLBACK" };
};

const flagClash = (flags: string): Refusal => refuse("command-invalid", `${flags} exclude each other`);

export const checkStartFlags = (join: boolean, resume: boolean): Refusal | undefined =>
  join && resume ? flagClash("join and resume") : undefined;

export const checkEndFlags = (suspend: boolean, fail: boolean): Refusal | undefined =>
  suspend && fail ? flagClash("suspend and fail") : undefined;

/** Refuses a plain start of a branch that exists. For an unknown xid, `open` creates the branch. */
export const startKnown = (branch: Branch): Refusal =>
  refuse("not-allowed", `branch ${branch.xid} exists and is ${stateNameOf(branch)}`);

export const join = (branch: Branch, by: SessionRef): VerbDecision => {
  const { state } = branch;
  if (state.name === "deciding") return startKnown(branch);
  if (state.name === "timed-out") return nothing("XA_RBTIMEOUT", TIMED_OUT);
  if (associationOf(branch, by) !== undefined) {
    return refuse("illegal-state", `session ${by.name} is already associated with branch ${branch.xid}`);
  }
  if (state.name === "rollback-only") return nothing("XA_RBROLLBACK", state.reason);
  if (state.name !== "open") return illegal(branch, "join");
  if (branch.workers.length >= SESSIONS_PER_BRANCH) {
    return refuse("resource-limit-exceeded", `at most ${SESSIONS_PER_BRANCH} sessions may work in one branch`);
  }
  return store(
    withNextVersion(branch, {
      associations: [...branch.associations, { ...by, isSuspended: false }],
      workers: branch.workers.some((w) => isSameSession(w, by)) ? branch.workers : [...branch.workers, by],
    }),
    "XA_OK",
  );
};

export const resume = (branch: Branch, by: SessionRef): VerbDecision => {
  const { state } = branch;
  if (state.name === "deciding") return startKnown(branch);
  const association = associationOf(branch, by);
  if (association?.isSuspended !== true) {
    if (state.name === "open" && association !== undefined) return nothing("XA_OK");
    const detail = `session ${by.name} is not suspended in branch ${branch.xid}`;
    return { ...refuse("command-invalid", detail), xa: "XAER_PROTO" };
  }
  if (state.name === "timed-out") return nothing("XA_RBTIMEOUT", TIMED_OUT);
  if (state.name === "rollback-only") return nothing("XA_RBROLLBACK", state.reason);
  return store(
    withNextVersion(branch, { associations: replace(branch, { ...association, isSuspended: false }) }),
    "XA_OK",
  );
};

export const notAssociated = (xid: Xid, by: SessionRef): Refusal =>
  refuse("illegal-state", `session ${by.name} is not associated with branch ${xid}`);

export const end = (
  branch: Branch | undefined,
  xid: Xid,
  by: SessionRef,
  how: { suspend: boolean; fail: boolean },
): VerbDecision => {
  const association = branch && associationOf(branch, by);
  if (branch === undefined || association === undefined) return notAssociated(xid, by);
  const without = withNextVersion(branch, { associations: branch.associations.filter((a) => a !== association) });
  switch (branch.state.name) {
    case "timed-out":
      return store(without, "XA_RBTIMEOUT");
    case "rollback-only":
      return store(without, "XA_RBROLLBACK");
    case "open":
      if (how.fail) {
        const state = { name: "rollback-only", reason: `session ${by.name} ended it as failed` } as const;
        return store({ ...without, state }, "XA_RBROLLBACK");
      }
      if (!how.suspend) return store(without, "XA_OK");
      if (association.isSuspended) return illegal(branch, "end with suspend");
      return store(
        withNextVersion(branch, { associations: replace(branch, { ...association, isSuspended: true }) }),
        "XA_OK",
      );
    case "prepared":
    case "deciding":
    case "heuristic":
      return illegal(branch, "end");
  }
};

export const prepare = (branch: Branch, nowMs: number): VerbDecision => {
  const { state } = branch;
  switch (state.name) {
    case "timed-out":
      return drop("XA_RBTIMEOUT", TIMED_OUT);
    case "rollback-only":
      return stillAssociated(branch) ?? nothing("XA_RBROLLBACK", state.reason);
    case "open":
      return (
        stillAssociated(branch) ?? {
          effect: "prepare",
          branch: withNextVersion(branch, { state: { name: "prepared", preparedAtMs: nowMs } }),
        }
      );
    case "prepared":
      return { effect: "nothing", xa: "XA_OK", remembered: true };
    case "deciding":
    case "heuristic":
      return illegal(branch, "prepare");
  }
};

export const commit = (branch: Branch, onePhase: boolean): VerbDecision => {
  const { state } = branch;
  if (state.name === "open") {
    return stillAssociated(branch) ?? (onePhase ? complete("commit", "one-phase commit") : notPrepared(branch));
  }
  if (state.name === "prepared") return onePhase ? alreadyPrepared(branch) : complete("commit", "commit");
  return repeatOutcome(branch, state, "commit");
};

export const rollback = (branch: Branch, redelivery?: Redelivery): VerbDecision => {
  const { state } = branch;
  if (state.name === "open") return stillAssociated(branch) ?? complete("rollback", "rollback", redelivery);
  if (state.name === "prepared") return complete("rollback", "rollback", redelivery);
  return repeatOutcome(branch, state, "rollback");
};

/** Commits or rolls back a branch whose outcome is known already. */
const repeatOutcome = (
  branch: Branch,
  state: Exclude<BranchState, { name: "open" | "prepared" }>,
  asked: BranchOutcome,
): VerbDecision => {
  switch (state.name) {
    case "timed-out":
      return drop("XA_RBTIMEOUT", TIMED_OUT);
    case "rollback-only":
      return stillAssociated(branch) ?? drop(asked === "commit" ? "XA_RBROLLBACK" : "XA_OK", state.reason);
    case "deciding": {
      // The decision is final. Only an operator continues an operator's decision.
      const { outcome, leaves, reason, decidedAtMs } = state.decision;
      if (leaves === "heuristic") return illegal(branch, asked);
      return outcome === asked ? complete(outcome, reason) : alreadyDecidedOtherwise(branch.xid, outcome, decidedAtMs);
    }
    case "heuristic": {
      const xa = state.outcome === "commit" ? "XA_HEURCOM" : "XA_HEURRB";
      if (state.outcome === asked || state.isContradicted) return nothing(xa, state.reason);
      const contradicted = withNextVersion(branch, { state: { ...state, isContradicted: true } });
      return { effect: "store", branch: contradicted, xa, reason: state.reason };
    }
  }
};

export const forget = (branch: Branch): VerbDecision =>
  branch.state.name === "heuristic" ? { effect: "forget" } : illegal(branch, "forget");

export const decideByOperator = (branch: Branch, outcome: BranchOutcome, reason: string): VerbDecision => {
  const { state } = branch;
  if (state.name === "prepared") return { effect: "complete", outcome, leaves: "heuristic", reason };
  const isSameDecision =
    state.name === "deciding" && state.decision.leaves === "heuristic" && state.decision.outcome === outcome;
  return isSameDecision
    ? { effect: "complete", outcome, leaves: "heuristic", reason: state.decision.reason }
    : illegal(branch, "a heuristic decision");
};

export const setTimeout = (branch: Branch, timeoutSeconds: number, nowMs: number): VerbDecision => {
  const seconds = timeoutOrDefault(timeoutSeconds);
  switch (branch.state.name) {
    case "open":
      return store(withNextVersion(branch, { timeoutSeconds: seconds, deadlineMs: nowMs + seconds * 1000 }), "XA_OK");
    case "rollback-only":
    case "prepared":
      return store(withNextVersion(branch, { timeoutSeconds: seconds }), "XA_OK");
    case "timed-out":
      return nothing("XA_OK");
    case "deciding":
    case "heuristic":
      return illegal(branch, "setting a timeout");
  }
};

/** Refuses a message call unless its session is actively associated with an open branch. */
export const checkMayWork = (branch: Branch | undefined, xid: Xid, by: SessionRef): Refusal | undefined => {
  const association = branch && associationOf(branch, by);
  if (branch === undefined || association === undefined || association.isSuspended) {
    return refuse("illegal-state", `session ${by.name} is not actively associated with branch ${xid}`);
  }
  return branch.state.name === "open" ? undefined : illegal(branch, "a message call");
};

const alreadyPrepared = ({ xid }: Branch): Refusal =>
  refuse("illegal-state", `branch ${xid} is prepared: commit it without onePhase`);

const notPrepared = ({ xid }: Branch): Refusal =>
  refuse("illegal-state", `branch ${xid} is not prepared: call prepare first, or commit with onePhase`);

const complete = (outcome: BranchOutcome, reason: string, redelivery?: Redelivery): Effect => ({
  effect: "complete",
  outcome,
  leaves: "none",
  reason,
  ...(redelivery !== undefined && { redelivery }),
});

const isSameSession = (a: SessionRef, b: SessionRef): boolean => a.name === b.name && a.epoch === b.epoch;

const associationOf = (branch: Branch, by: SessionRef): Association | undefined =>
  branch.associations.find((a) => isSameSession(a, by));

const replace = (branch: Branch, association: Association): readonly Association[] =>
  branch.associations.map((a) => (isSameSession(a, association) ? association : a));

const stillAssociated = (branch: Branch): Refusal | undefined => {
  const [first] = branch.associations;
  return first && refuse("illegal-state", `branch ${branch.xid} is still associated with session ${first.name}`);
};
