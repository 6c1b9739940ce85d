/** Branches and their operations as the table has them. `load.ts` also applies timeouts and the end of sessions. */

import type { Branch, RememberedOutcome } from "../../domain/branch.ts";
import type { Operation } from "../../domain/operation.ts";
import { packOf } from "../../domain/pack.ts";
import type { Xid } from "../../domain/xid.ts";
import { checkNoBranch, deleteBlock, readBlock, readBranch } from "../../records/branch.ts";
import { checkNoOutcome, readOutcome, unlessExpired } from "../../records/expiring.ts";
import { Unreadable } from "../../records/item-reader.ts";
import { blockKey, branchKey, outcomeKey } from "../../records/keys.ts";
import type { Context } from "../base/context.ts";
import { waitForBatchesOf } from "../base/whole-commits.ts";

export const readStoredBranch = async (context: Context, xid: Xid): Promise<Branch | undefined> => {
  const item = await context.store.read(branchKey(xid));
  return item && readBranch(item);
};

/** The outcome of a branch that has ended in the last 24 h. A part that was never unpacked has that of its pack. */
export const loadOutcome = async (
  context: Context,
  xid: Xid,
  purpose?: "to answer a repetition",
): Promise<RememberedOutcome | undefined> => {
  const item = unlessExpired(await context.store.read(outcomeKey(xid)), context.now());
  if (purpose !== undefined) await waitForBatchesOf(context, [item]);
  if (item !== undefined) return readOutcome(item);
  const pack = packOf(xid);
  const whole = pack && (await loadOutcome(context, pack, purpose));
  return whole?.outcome === "committed" ? whole : undefined;
};

/**
 * Confirms that an xid has neither a branch nor an outcome, before a repeated call is told that it has had no effect. In DynamoDB, a reader
 * may see one record of a transaction a moment before the others. These checks conflict with such a transaction.
 */
export const isSurelyUnknown = async ({ hasSnapshots, store, now }: Context, xid: Xid): Promise<boolean> =>
  hasSnapshots === true || (await store.commit([checkNoBranch(xid), checkNoOutcome(xid, now())])).done;

/** Whether the branch was changed, ended or replaced since it was read. */
export const hasChanged = async (context: Context, branch: Branch): Promise<boolean> => {
  const item = await context.store.read(branchKey(branch.xid));
  return item?.inc !== branch.incarnation || item.v !== branch.version;
};

/**
 * All operations of a branch, in order. While a branch is completed or rolled back, its finished blocks are missing. In any other
 * state a missing block is `Unreadable`, unless the branch has changed since it was read: then no write that names its old
 * version can succeed, so an incomplete result does no harm.
 */
export const loadOperations = async (context: Context, branch: Branch): Promise<readonly Operation[]> => {
  const keys = branch.blocks.map((block) => blockKey(branch.xid, branch.incarnation, block));
  const items = await context.store.readAll(keys);
  if (items.includes(undefined) && !mayLackBlocks(branch) && !(await hasChanged(context, branch))) {
    throw new Unreadable({ ...branchKey(branch.xid) }, "one of its blocks is missing");
  }
  return [...items.flatMap((item) => (item === undefined ? [] : readBlock(item))), ...branch.operations];
};

const mayLackBlocks = (branch: Branch): boolean => {
  switch (branch.state.name) {
    case "deciding":
    case "rollback-only":
    case "timed-out":
      return true;
    case "open":
    case "prepared":
    case "heuristic":
      return false;
  }
};

/**
 * Deletes the block that was stored at `before.version` for a write of the branch that failed. Returns false, and keeps the block,
 * while that write may still succeed. `current`: the branch as it was read last.
 */
export const deleteOrphanedBlock = async (
  context: Context,
  before: Branch,
  current: Branch | undefined,
): Promise<boolean> => {
  const isOrphaned =
    current?.incarnation !== before.incarnation ||
    (current.version > before.version && !current.blocks.includes(before.version));
  if (isOrphaned) await context.store.commit([deleteBlock(before, before.version)]);
  return isOrphaned;
};
