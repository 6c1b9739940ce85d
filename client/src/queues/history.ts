import type { RunPage } from "../api.ts";
import type { Connection } from "../http/connection.ts";
import { withQuery } from "../query.ts";
import { FILTER_NAMES, type MessageFilter, queryOf } from "./where.ts";

/**
 * One delivery of a message, with its outcome. A message that left its queue between two deliveries has an entry without `attempt`.
 *
 * @example
 * import { Cairn, type Run } from "cairn-client";
 *
 * const line = ({ endedAt, outcome, durationMs }: Run) => `${endedAt} ${outcome} ${durationMs ?? "-"}`;
 * for await (const run of new Cairn().queue("orders").runs()) console.log(line(run));
 */
export type Run = RunPage["runs"][number];

/**
 * Selects the runs that meet all of these conditions. An unknown name, or a value that is undefined or empty, throws a `TypeError`.
 *
 * @example
 * import { Cairn, type RunFilter } from "cairn-client";
 *
 * const where: RunFilter = { outcome: ["failed", "dead"], tenant: "acme" };
 * for await (const { reason } of new Cairn().queue("orders").runs(where)) console.log(reason);
 */
export interface RunFilter extends Pick<MessageFilter, "messageId" | "key" | "tenant" | "error"> {
  /** One outcome, or a list of which any may match. */
  readonly outcome?: Run["outcome"] | readonly Run["outcome"][];
  /** The `name` of the consumer. */
  readonly consumer?: string;
  /** The key of the timer that sent the message. */
  readonly timer?: string;
  /** A part of the reason without its stack frames, the id, the key, the tenant, the timer, the consumer's name or the kept body, ignoring case. */
  readonly text?: string;
  /** It ended at this time or later. */
  readonly since?: Date | string | number;
  /** It ended before this time. */
  readonly until?: Date | string | number;
}

/** @internal `path` is that of the queue. */
export async function* listRuns(connection: Connection, path: string, where: RunFilter): AsyncGenerator<Run> {
  const given = Array.isArray(where?.outcome) ? { ...where, outcome: where.outcome.join() } : where;
  const first = withQuery(`${path}/runs`, queryOf(given, [...FILTER_NAMES, "outcome", "consumer", "timer"]));
  for (let next = first; ; ) {
    const { runs, cursor } = await connection.call<RunPage>("GET", next, {
      mayLackRoute: true,
      needs: { feature: "history", does: "keep a history", version: "0.5" },
    });
    yield* runs;
    if (cursor === undefined) return;
    next = withQuery(first, { cursor });
  }
}
