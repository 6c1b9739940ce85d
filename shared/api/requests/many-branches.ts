import * as z from "zod";
import { BRANCHES_PER_CALL, BYTES_OF_BRANCHES, MESSAGES_PER_CALL } from "../../domain/limits.ts";
import { type Refusal, refuse } from "../../domain/refusal.ts";
import { parseXid, XID_SHAPE, type Xid } from "../../domain/xid.ts";
import { example, runs, work } from "./branches.ts";
import { isObject } from "./fields.ts";

export const xid = z
  .string({ error: XID_SHAPE })
  .refine((text): text is Xid => parseXid(text) !== undefined, { error: XID_SHAPE });

const listIn = (value: unknown, name: string): readonly unknown[] =>
  isObject(value) && Array.isArray(value[name]) ? value[name] : [];

/** Before the entries are checked, so that the call takes no more time and memory than a single enqueue. */
const withinOneCall = (branches: unknown, context: z.RefinementCtx): unknown => {
  if (!Array.isArray(branches)) return branches;
  let count = 0;
  for (const one of branches) {
    count += listIn(one, "accept").length + listIn(one, "timers").length;
    for (const to of listIn(one, "enqueue")) count += listIn(to, "messages").length || 1;
  }
  if (count <= MESSAGES_PER_CALL) return branches;
  context.addIssue(`has ${count} messages, more than ${MESSAGES_PER_CALL}: prepare fewer branches in one call`);
  return z.NEVER;
};

const branches = <Shape extends z.ZodRawShape>(shape: Shape): z.ZodArray<z.ZodObject<Shape, z.core.$strict>> => {
  const error = `must be a list with at most ${BRANCHES_PER_CALL} entries`;
  return z
    .array(z.strictObject(shape, { error: "must be an object with an xid" }), { error })
    .max(BRANCHES_PER_CALL, { error });
};

export const manyBody = z
  .strictObject({
    prepare: z.preprocess(withinOneCall, branches({ xid, ...work })).default([]),
    commit: branches({ xid, runs }).default([]),
  })
  .refine(
    ({ prepare, commit }) =>
      new Set([...prepare, ...commit].map((one) => one.xid)).size === prepare.length + commit.length,
    {
      error: "must name each xid only once: the branches of a call run in no order",
    },
  )
  .meta({
    examples: [
      {
        prepare: [
          { xid: "1.0a.", ...example },
          { xid: "1.0b.", ...example },
        ],
      },
    ],
  });

export const checkManyBytes = (rawBody: string): Refusal | undefined =>
  Buffer.byteLength(rawBody) > BYTES_OF_BRANCHES
    ? refuse(
        "payload-too-large",
        `a call for several branches may have ${BYTES_OF_BRANCHES} bytes: prepare large ones alone`,
      )
    : undefined;

export const branchQuery = z.strictObject({ xid });
