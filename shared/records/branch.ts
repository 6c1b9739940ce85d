/**
 * The record of a branch, and its blocks. `README.md` in this folder describes the attributes. Session names are stored
 * as values and never as attribute names, because JavaScript treats some names, such as `__proto__`, specially.
 */
import type { Association, Branch, BranchState } from "../domain/branch.ts";
import type { Operation } from "../domain/operation.ts";
import type { SessionRef } from "../domain/session.ts";
import { parseXid, type Xid } from "../domain/xid.ts";
import { integer, json, list, oneOf, text, Unreadable } from "./item-reader.ts";
import { blockKey, branchKey, branchPrefix, keyOf } from "./keys.ts";
import { operationBytes, operationValue, readOperation } from "./operation.ts";
import {
  atVersion,
  type Condition,
  check,
  hasValue,
  type Item,
  mustNotExist,
  put,
  remove,
  type Write,
} from "./write.ts";

export const putNewBranch = (branch: Branch): Write => put(branchKey(branch.xid), branchItem(branch), mustNotExist);

export const checkNoBranch = (xid: Xid): Write => check(branchKey(xid), mustNotExist);

const unchangedSince = (before: Branch): readonly Condition[] => [
  hasValue("inc", before.incarnation),
  atVersion(before.version),
];

export const writeBranch = (before: Branch, after: Branch): Write =>
  put(branchKey(before.xid), branchItem(after), ...unchangedSince(before));

export const deleteBranch = (before: Branch): Write => remove(branchKey(before.xid), ...unchangedSince(before));

export const isPrepared = (item: Item): boolean => item.op === "prepared";

export const branchItem = (branch: Branch): Item => {
  const ops = branch.operations.map(operationValue);
  return {
    v: branch.version,
    inc: branch.incarnation,
    op: branch.state.name,
    ...(branch.state.name !== "open" && { st: JSON.stringify(branch.state) }),
    by: branch.session,
    to: branch.timeoutSeconds,
    dl: branch.deadlineMs,
    as: JSON.stringify(branch.associations.map((a) => [a.name, a.epoch, a.isSuspended ? "s" : "a"])),
    wk: JSON.stringify(branch.workers.map((w) => [w.name, w.epoch])),
    ...(branch.blocks.length > 0 && { bl: JSON.stringify(branch.blocks) }),
    ops,
    ob: operationBytes(ops),
    n: branch.messages,
    ...(branch.parts !== undefined && { pt: JSON.stringify(branch.parts) }),
    ...(branch.early !== undefined && { ea: branch.early }),
    ...(branch.work !== undefined && { wh: branch.work }),
  };
};

export const readBranch = (item: Item): Branch => {
  const xid = parseXid(text(item, "sk").slice(branchPrefix.length));
  if (xid === undefined) throw new Unreadable(item, "its key is not an xid");
  return {
    xid,
    incarnation: text(item, "inc"),
    version: integer(item, "v"),
    state: readState(item),
    session: text(item, "by"),
    timeoutSeconds: integer(item, "to"),
    deadlineMs: integer(item, "dl"),
    associations: readAssociations(item),
    workers: jsonList<readonly unknown[]>(item, "wk", Array.isArray).map((tuple) => refOf(item, tuple)),
    blocks: "bl" in item ? jsonList(item, "bl", Number.isSafeInteger) : [],
    operations: list(item, "ops").map((value) => readOperation(item, value)),
    messages: integer(item, "n"),
    ...("pt" in item && { parts: jsonList<readonly number[]>(item, "pt", Array.isArray) }),
    ...("ea" in item && { early: integer(item, "ea") }),
    ...("wh" in item && { work: text(item, "wh") }),
  };
};

const readState = (item: Item): BranchState => {
  const name = oneOf(item, "op", ["open", "rollback-only", "timed-out", "prepared", "deciding", "heuristic"]);
  if (name === "open") return { name };
  const state = json(item, "st") as BranchState | null;
  if (state?.name !== name) throw new Unreadable(item, "st and op differ");
  return state;
};

const readAssociations = (item: Item): readonly Association[] =>
  jsonList<readonly unknown[]>(item, "as", Array.isArray).map((tuple) => {
    const [, , word] = tuple;
    if (word !== "a" && word !== "s") throw new Unreadable(item, "as is broken");
    return { ...refOf(item, tuple), isSuspended: word === "s" };
  });

const jsonList = <T>(item: Item, attribute: string, isElement: (element: unknown) => boolean): readonly T[] => {
  const value = json(item, attribute);
  if (!Array.isArray(value) || !value.every(isElement)) throw new Unreadable(item, `${attribute} is broken`);
  return value;
};

const refOf = (item: Item, [name, epoch]: readonly unknown[]): SessionRef => {
  if (typeof name !== "string" || !Number.isSafeInteger(epoch)) throw new Unreadable(item, "a session is broken");
  return { name, epoch: Number(epoch) };
};

/**
 * Stores operations in a new block. By default it is named by the branch's version, so that a retry writes the same record.
 * It fails if a part of the block was applied: a late write must not bring those operations back. Callers can ignore that.
 */
export const putBlock = (branch: Branch, operations: readonly Operation[], block = branch.version): Write =>
  put(
    blockKey(branch.xid, branch.incarnation, block),
    { ops: operations.map(operationValue) },
    hasValue("rest", undefined),
  );

/** Leaves in a block only these operations, which are not applied yet. */
export const replaceBlock = (branch: Branch, operations: readonly Operation[], block: number): Write =>
  put(blockKey(branch.xid, branch.incarnation, block), { ops: operations.map(operationValue), rest: true });

/**
 * The write of a step that has read this block, and leaves these operations. It fails if another step has changed the block: a reader may
 * see the branch of that step a moment before its block, and would apply the same operations again.
 */
export const shortenBlock = (branch: Branch, before: Item, rest: readonly Operation[]): Write => {
  const isUnchanged = hasValue("v", before.v);
  return rest.length === 0
    ? remove(keyOf(before), isUnchanged)
    : put(keyOf(before), { ops: rest.map(operationValue), rest: true, v: branch.version }, isUnchanged);
};

/** Both hold only if the block is really missing, and not because a step is just being applied. */
export const checkBlockIsLost = (branch: Branch, block: number): readonly Write[] => [
  check(branchKey(branch.xid), ...unchangedSince(branch)),
  check(blockKey(branch.xid, branch.incarnation, block), mustNotExist),
];

export const readBlock = (item: Item): readonly Operation[] =>
  list(item, "ops").map((value) => readOperation(item, value));

export const deleteBlock = (branch: Branch, block: number): Write =>
  remove(blockKey(branch.xid, branch.incarnation, block));
