/** The entries of a batch action, and its result. */
import { isObject } from "../../api/requests/fields.ts";
import { SQS_ENTRIES } from "../../domain/limits.ts";
import { isRefusal, type Refusal } from "../../domain/refusal.ts";
import type { SqsCall } from "./call.ts";
import { errorOf, invalid, refuseAs } from "./errors.ts";

type Entry = SqsCall["parameters"];

/** A refusal, or the fields of the entry's result, if it has any. */
export type EntryResult = Refusal | object | undefined;

export function entriesOf({ parameters }: SqsCall): readonly Entry[] | Refusal {
  const entries = parameters.Entries ?? [];
  if (!Array.isArray(entries) || !entries.every(isObject)) return invalid("Entries must be a list of objects");
  if (entries.length === 0) return refuseAs("EmptyBatchRequest", "a batch needs at least one entry");
  if (entries.length > SQS_ENTRIES) {
    return refuseAs("TooManyEntriesInBatchRequest", `a batch may have ${SQS_ENTRIES} entries, not ${entries.length}`);
  }
  if (!entries.every(({ Id }) => typeof Id === "string" && /^[\w-]{1,80}$/.test(Id))) {
    return refuseAs("InvalidBatchEntryId", "the Id of each entry must be 1 to 80 characters of A-Z a-z 0-9 _ -");
  }
  const isDistinct = new Set(entries.map(({ Id }) => Id)).size === entries.length;
  return isDistinct ? entries : refuseAs("BatchEntryIdsNotDistinct", "give each entry of a batch another Id");
}

export const batchResult = (entries: readonly Entry[], results: readonly EntryResult[]): object => ({
  Successful: results.flatMap((result, i) => (isRefusal(result) ? [] : { Id: entries[i]?.Id, ...result })),
  Failed: results.flatMap((result, i) => {
    if (!isRefusal(result)) return [];
    const { code, fault, message } = errorOf(result);
    return { Id: entries[i]?.Id, SenderFault: fault === "Sender", Code: code, Message: message };
  }),
});
