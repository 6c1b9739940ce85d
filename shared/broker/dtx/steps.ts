/**
 * Completes a branch that is too large for one transaction.
 *
 * Its commit must still be all or nothing, so one write first decides it: that write stores the state `deciding`, the
 * outcome and the allocated positions. Each step then applies a block of operations, and deletes or shortens that
 * block. Any call on the branch continues the work, and so does the cleanup. Until the last step, a reader may see a
 * part of the commit. `recover` doesn't list the branch, because it is not in doubt.
 *
 * A prepare stores such a branch only if it asks for `inSteps`. A consumer of batches and the outbox's hand-over rely
 * on the refusal to find out how much fits one transaction.
 */

import { type Branch, type BranchOutcome, hasOperations, withNextVersion } from "../../domain/branch.ts";
import { RECORDS_OF_OPERATIONS, RECORDS_PER_COMMIT } from "../../domain/limits.ts";
import type { Operation } from "../../domain/operation.ts";
import { Unavailable } from "../../domain/refusal.ts";
import { checkBlockIsLost, readBlock, readBranch, shortenBlock, writeBranch } from "../../records/branch.ts";
import { Unreadable } from "../../records/item-reader.ts";
import { blockKey, branchKey } from "../../records/keys.ts";
import type { Item } from "../../records/write.ts";
import type { Context } from "../base/context.ts";
import { splitWhile } from "../base/lists.ts";
import { waitForBatchesOf } from "../base/whole-commits.ts";
import { applySome, recordsOf } from "./work/apply.ts";
import type { ApplyPlan } from "./work/plan-apply.ts";

export const fitsOneCommit = (operations: readonly Operation[], blocks: readonly number[]): boolean =>
  recordsOf(operations) + blocks.length <= RECORDS_OF_OPERATIONS;

/**
 * Applies or undoes the operations of a large branch, one transaction a step. Each step also removes its operations from the
 * branch, so that they are applied once, whichever call continues. Returns the branch without operations, or undefined if
 * another call has finished it. Throws `Unavailable` at the call's time limit.
 */
export const applyInSteps = async (
  context: Context,
  first: Branch,
  outcome: BranchOutcome,
): Promise<Branch | undefined> => {
  let branch = first;
  if (outcome === "commit" && !context.hasSnapshots) await afterOthersSteps(context, first);
  while (hasOperations(branch)) {
    if (context.now() >= context.stopAtMs) {
      throw new Unavailable(`branch ${branch.xid} is not finished within the call's time: repeat the call to continue`);
    }
    const next = await applyStep(context, branch, outcome);
    if (next?.incarnation !== first.incarnation || next.state.name !== first.state.name) return undefined;
    branch = next;
  }
  return branch;
};

/** Applies as many operations as fit one transaction. Returns the stored branch, which another call may have changed. */
const applyStep = async (
  context: Context,
  branch: Branch,
  outcome: BranchOutcome,
  most = RECORDS_PER_COMMIT,
): Promise<Branch | undefined> => {
  const [block] = branch.blocks;
  const item = block === undefined ? undefined : await loadBlock(context, branch, block);
  if (item === "applied") return afterOthersSteps(context, branch);
  const operations = item === undefined ? branch.operations : readBlock(item);
  const [step = []] = splitWhile(
    operations,
    (some, next) => some.length < most && recordsOf([...some, next]) + EXTRA_RECORDS <= RECORDS_PER_COMMIT,
  );
  const rest = operations.slice(step.length);
  const result = await applySome(context, branch, step, outcome, (plan) => [
    writeBranch(branch, afterStep(branch, block, rest, plan)),
    ...(item === undefined ? [] : [shortenBlock(branch, item, rest)]),
  ]);
  if (typeof result === "object") return afterStep(branch, block, rest, result);
  if (result !== "too large") return afterOthersSteps(context, branch);
  if (step.length === 1) throw new Error(`an operation of branch ${branch.xid} does not fit a journal`);
  return applyStep(context, branch, outcome, Math.floor(step.length / 2));
};

/** Reads the branch again. The next step must not overtake the messages of the last one, which another call may have made. */
const afterOthersSteps = async (context: Context, { xid }: Branch): Promise<Branch | undefined> => {
  const item = await context.store.read(branchKey(xid));
  await waitForBatchesOf(context, [item]);
  return item && readBranch(item);
};

/** `applied`: by another call. */
const loadBlock = async (context: Context, branch: Branch, block: number): Promise<Item | "applied"> => {
  const key = blockKey(branch.xid, branch.incarnation, block);
  const item = await context.store.read(key);
  if (item !== undefined) return item;
  const { done: isLost } = await context.store.commit(checkBlockIsLost(branch, block));
  if (isLost) throw new Unreadable({ ...key }, "a block that its branch lists is missing");
  return "applied";
};

/** Records of a step that no operation changes: the branch, its block, and some that were not expected. */
const EXTRA_RECORDS = 5;

const afterStep = (
  branch: Branch,
  block: number | undefined,
  rest: readonly Operation[],
  { positions, dropped }: ApplyPlan,
): Branch => {
  const { state } = branch;
  const left =
    block === undefined ? { operations: rest } : { blocks: rest.length === 0 ? branch.blocks.slice(1) : branch.blocks };
  if (state.name !== "deciding") return withNextVersion(branch, left);
  const decision = { ...state.decision, positions, dropped: state.decision.dropped + dropped };
  return withNextVersion(branch, { ...left, state: { ...state, decision } });
};
