/** What the actions share: their parameters, their queue, and batches. */
import type * as z from "zod";
import type { RoutingContext } from "../broker/exchanges/router.ts";
import { isName } from "../domain/name.ts";
import { missingQueue, type Queue } from "../domain/queue.ts";
import { isRefusal, type Refusal } from "../domain/refusal.ts";
import { queueNameOf } from "../edge/sqs/address.ts";
import { batchResult, type EntryResult, entriesOf } from "../edge/sqs/batch.ts";
import type { SqsCall } from "../edge/sqs/call.ts";
import { quoted } from "../edge/sqs/errors.ts";
import { none, parse } from "../edge/sqs/parameters.ts";

/** A refusal, or the result as in the JSON protocol, if the action has one. */
type Answer = Promise<object | undefined>;

export type RunAction = (context: RoutingContext, call: SqsCall) => Answer;

export const action =
  <T>(schema: z.ZodType<T>, run: (context: RoutingContext, given: T, call: SqsCall) => Answer): RunAction =>
  async (context, call) => {
    const given = parse(schema, call.parameters);
    return isRefusal(given) ? given : run(context, given, call);
  };

/** `find` may return cached settings. */
type Lookup = "find" | "findCurrent";

export const findQueue = async (context: RoutingContext, name: string, lookup: Lookup): Promise<Queue | Refusal> =>
  (isName(name) ? await context.queues[lookup](context, name) : undefined) ?? missingQueue(quoted(name));

export const queueAction = <T>(
  schema: z.ZodType<T>,
  run: (context: RoutingContext, queue: Queue, given: T, call: SqsCall) => Answer,
  lookup: Lookup = "findCurrent",
): RunAction =>
  action(schema, async (context, given, call) => {
    const name = queueNameOf(call);
    const queue = isRefusal(name) ? name : await findQueue(context, name, lookup);
    return isRefusal(queue) ? queue : run(context, queue, given, call);
  });

/** Returns a result for each entry, in their order, or refuses the whole call. */
export type RunEntries = (
  context: RoutingContext,
  queue: Queue,
  entries: readonly object[],
  call: SqsCall,
) => Promise<readonly EntryResult[] | Refusal>;

export const single = (run: RunEntries): RunAction =>
  queueAction(
    none,
    async (context, queue, _, call) => {
      const results = await run(context, queue, [call.parameters], call);
      return isRefusal(results) ? results : results[0];
    },
    "find",
  );

export const batch = (run: RunEntries): RunAction =>
  queueAction(
    none,
    async (context, queue, _, call) => {
      const entries = entriesOf(call);
      if (isRefusal(entries)) return entries;
      const results = await run(context, queue, entries, call);
      return isRefusal(results) ? results : batchResult(entries, results);
    },
    "find",
  );

export const validOf = <T>(entries: readonly (T | Refusal)[]): readonly T[] =>
  entries.filter((entry): entry is T => !isRefusal(entry));

/** Runs the valid entries together. The others keep their refusals, and their places. */
export async function withValid<T>(
  entries: readonly (T | Refusal)[],
  run: (valid: readonly T[]) => Promise<readonly EntryResult[] | Refusal>,
): Promise<readonly EntryResult[] | Refusal> {
  const valid = validOf(entries);
  const results = valid.length === 0 ? [] : await run(valid);
  return isRefusal(results)
    ? results
    : entries.map((entry) => (isRefusal(entry) ? entry : results[valid.indexOf(entry)]));
}
