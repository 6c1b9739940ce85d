import * as z from "zod";
import { DATABASE_ID, EVIDENCE_RECORDS } from "../../../client/src/xid-format.ts";
import { BRANCHES_PER_CALL } from "../../domain/limits.ts";
import { isRefusal, type Refusal } from "../../domain/refusal.ts";
import type { Evidence } from "../../domain/restore.ts";
import { parseWith } from "../validation.ts";
import { integerText } from "./fields.ts";

const count = integerText(0, 1e14);
const EARLIER = new RegExp(String.raw`^(([0-9a-f]{2}){1,56}\.\d{1,14}(_|$)){0,${EVIDENCE_RECORDS}}$`);

const entry = z
  .object({
    store: z.string({ error: "must be the store's id" }),
    database: z.string().regex(DATABASE_ID, { error: "must be the database's id" }),
    epoch: count,
    readMsAgo: count,
    final: z.literal("true", { error: "must be true" }).optional(),
    gtrid: z
      .string()
      .regex(/^([0-9a-f]{2}){1,64}$/, { error: "must be hexadecimal" })
      .optional(),
    atMs: count.default(0),
    ageMs: count.default(0),
    earlier: z.string().regex(EARLIER, { error: "must be a short list of gtrids and ages" }).default(""),
  })
  .refine(({ database, gtrid = database }) => gtrid.startsWith(database), {
    error: "must begin with the database's id",
    path: ["gtrid"],
  });

const entries = z.array(entry).max(BRANCHES_PER_CALL, { error: `must have at most ${BRANCHES_PER_CALL} entries` });

/** The header `Cairn-Evidence`, which has an entry for each database of the call. */
export const parseEvidence = (header: string | undefined, isLimited: boolean): readonly Evidence[] | Refusal => {
  if (header === undefined) return [];
  const given = header.split(",").map((one) => Object.fromEntries(new URLSearchParams(one.trim())));
  const parsed = parseWith(entries, given, "headers.Cairn-Evidence");
  if (isRefusal(parsed)) return parsed;
  return parsed.map(({ gtrid, atMs, ageMs, earlier, final, ...fields }) => {
    const commits = gtrid === undefined ? [] : [{ gtrid, atMs, ageMs }];
    for (const [, digits, age] of earlier.matchAll(/([0-9a-f]+)\.(\d+)/g))
      commits.push({ gtrid: fields.database + digits, atMs: atMs + ageMs - Number(age), ageMs: Number(age) });
    return { ...fields, isFinal: final !== undefined, isLimited, commits };
  });
};
