import * as z from "zod";
import { SHARDS } from "../../domain/limits.ts";
import type { ListCursor } from "../../domain/recovery.ts";
import { cursorText, pageLimit } from "./fields.ts";

const parseListCursor = (text: string): ListCursor | undefined => {
  const match = /^(\d{1,2}) (XID#[0-9a-f.]{1,300})?$/.exec(text);
  if (match === null || Number(match[1]) >= SHARDS) return undefined;
  return { shard: Number(match[1]), ...(match[2] !== undefined && { after: match[2] }) };
};

/** The inverse of `parseListCursor`. */
export const listCursorText = ({ shard, after }: ListCursor): string => `${shard} ${after ?? ""}`;

/** Names the state, because a list of the other state would leave out the branches before this position. */
const parseStateCursor = (text: string): (ListCursor & { readonly state: string }) | undefined => {
  const [, state = "", position = ""] = /^(prepared|active) (.*)$/.exec(text) ?? [];
  const cursor = parseListCursor(position);
  return cursor && { ...cursor, state };
};

export const recoverQuery = z
  .strictObject({
    state: z.enum(["prepared", "active"], { error: "must be prepared or active" }).default("prepared"),
    limit: pageLimit,
    cursor: cursorText(parseStateCursor).optional(),
    xidPrefix: z
      .string()
      .regex(/^[0-9a-f.]{1,268}$/, { error: "must be the beginning of an xid" })
      // Not a default, which generated clients would send: an empty prefix is refused, because it matches the branches of others.
      .optional()
      .transform((prefix = "") => prefix),
  })
  .refine(({ state, cursor }) => cursor === undefined || cursor.state === state, {
    path: ["cursor"],
    error: "must come from a response for the same state",
  });

export const recoveryBody = z.strictObject({ cursor: cursorText(parseListCursor).optional() });
