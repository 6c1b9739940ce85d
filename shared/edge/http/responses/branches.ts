import type { Body } from "../../../api/description.ts";
import { type Branch, type RememberedOutcome, stateNameOf } from "../../../domain/branch.ts";
import { ENTRIES_PER_ANSWER } from "../../../domain/limits.ts";
import { type BranchMessage, messagesIn, type Operation, timersOf } from "../../../domain/operation.ts";
import type { Recovery } from "../../../domain/recovery.ts";
import { bodyText } from "../../../domain/run-ends.ts";
import { type Xid, xidParts } from "../../../domain/xid.ts";
import { isoTime } from "./fields.ts";

export const xidResponse = (xid: Xid) => ({ xid, ...xidParts(xid) });

/** A branch that was made in one call may have no session. */
export const sessionResponse = (session: string) => (session === "" ? {} : { session });

export const branchResponse = (branch: Branch, operations: readonly Operation[]): Body<"branch"> => ({
  ...xidResponse(branch.xid),
  state: stateNameOf(branch),
  ...sessionResponse(branch.session),
  associations: branch.associations.map(({ name, epoch, isSuspended }) => ({
    session: name,
    epoch,
    state: isSuspended ? "suspended" : "active",
  })),
  // Prepared and decided branches have no deadline.
  deadline: "preparedAtMs" in branch.state ? null : isoTime(branch.deadlineMs),
  timeoutSeconds: branch.timeoutSeconds,
  messages: branch.messages,
  operations: operations
    .slice(0, ENTRIES_PER_ANSWER)
    .filter((operation) => operation.kind !== "timer")
    .map((operation) => ({
      kind: operation.kind,
      queue: operation.kind === "add" ? operation.queue : operation.batch.name,
      messages: messagesIn(operation),
    })),
  ...timersResponse(operations),
  ...(operations.length > ENTRIES_PER_ANSWER && { more: true }),
  ...stateResponse(branch),
});

export const branchMessageResponse = ({ kind, messageId, body, properties: { key, bodyEncoding } }: BranchMessage) => ({
  kind,
  messageId,
  ...(key !== undefined && { key }),
  body: bodyText(Buffer.from(body), bodyEncoding),
  bodyEncoding,
});

const timersResponse = (
  operations: readonly Operation[],
): Pick<Extract<Body<"branch">, { messages: number }>, "timers"> => {
  const timers = timersOf(operations).map(({ ref, cancels }) => ({ queue: ref.name, key: ref.key, cancel: cancels }));
  return timers.length === 0 ? {} : { timers };
};

export const outcomeResponse = (xid: Xid, { outcome, reason, completedAtMs, dropped }: RememberedOutcome) => ({
  ...xidResponse(xid),
  state: outcome,
  reason,
  completedAt: isoTime(completedAtMs),
  ...(dropped > 0 && { dropped }),
});

const stateResponse = ({ state }: Branch) => {
  switch (state.name) {
    case "open":
    case "timed-out":
      return {};
    case "rollback-only":
      return { reason: state.reason };
    case "prepared":
      return { preparedAt: isoTime(state.preparedAtMs) };
    case "deciding": {
      const { outcome, reason, decidedAtMs } = state.decision;
      return { preparedAt: isoTime(state.preparedAtMs), outcome, reason, decidedAt: isoTime(decidedAtMs) };
    }
    case "heuristic": {
      const { outcome, reason, preparedAtMs, completedAtMs, isContradicted: contradicted } = state;
      return { outcome, reason, preparedAt: isoTime(preparedAtMs), completedAt: isoTime(completedAtMs), contradicted };
    }
  }
};

export const recoveryResponse = (recovery: Recovery): Body<"recovery"> => ({
  inDoubt: recovery.inDoubt.map(({ xid, preparedAtMs, enqueues, dequeues, more }) => ({
    xid,
    preparedAt: isoTime(preparedAtMs),
    enqueues,
    dequeues,
    ...(more && { more }),
  })),
  finished: recovery.finished,
  rolledBack: recovery.rolledBack,
  unreadable: recovery.unreadable.map((key) => ({ key })),
  ...(recovery.more && { more: true }),
});
