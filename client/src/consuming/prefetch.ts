/** Which consumers can have `prefetch`. The others get a warning, and work as if they didn't have the option. */
import { inspect } from "node:util";
import type { Coordinator } from "../coordinator/coordinator.ts";
import { ONLY_DB_CONSUME } from "../unknown-options.ts";
import { warnOnce } from "../warn.ts";
import type { HandlerControls } from "./controls.ts";
import type { Leases } from "./leases.ts";

/** A lease can't be renewed while a round holds its job. One of this length is still valid at the next renewal after that. */
const SHORTEST_LEASE_SECONDS = 6;

interface Options extends HandlerControls {
  readonly prefetch?: unknown;
  readonly batchSize?: number | undefined;
}

/** Only the service knows whether the queue allows rounds, so it may still refuse them. */
export const mayPrefetch = (options: Options, leases: Leases, coordinator: Coordinator | undefined): boolean => {
  const { prefetch = false } = options;
  if (typeof prefetch !== "boolean") throw new TypeError(`prefetch must be true or false, not ${inspect(prefetch)}`);
  if (!prefetch) return false;
  const obstacle = obstacleOf(options, leases, coordinator);
  if (obstacle !== undefined) warnOfNoPrefetch(leases.queue, obstacle);
  return obstacle === undefined;
};

export const warnOfNoPrefetch = (queue: string, why: string, example?: string): void =>
  warnOnce("CAIRN_NO_PREFETCH", `a consumer of queue ${queue} works without prefetch: ${why}`, example);

export const warnOfTwoPhaseSends = (queue: string): void =>
  warnOnce(
    "CAIRN_NO_PREFETCH",
    `a job of queue ${queue} has sent a message without the outbox, and prefetch pauses while many jobs do that: if yours do, set outbox: true`,
  );

const obstacleOf = (options: Options, leases: Leases, coordinator: Coordinator | undefined): string | undefined => {
  const { batchSize, keepResults, maxDeliveries = Number.POSITIVE_INFINITY } = options;
  if (coordinator === undefined || batchSize !== 1) return ONLY_DB_CONSUME;
  if (!coordinator.hasPacks) return "the option needs a db on PostgreSQL that doesn't have packs: false";
  if (coordinator.background.freezes) return "its db is serverless, so the process may be frozen while it holds jobs";
  if (keepResults) return "prefetched jobs can't keep their results, so remove either prefetch or keepResults";
  if (maxDeliveries !== Number.POSITIVE_INFINITY)
    return "Cairn can protect a job's last attempt only if it knows the limit, so move maxDeliveries from the consumer to the queue";
  if (leases.leaseSeconds < SHORTEST_LEASE_SECONDS)
    return `its leases could end while it holds their jobs, so raise leaseSeconds to at least ${SHORTEST_LEASE_SECONDS}`;
  return undefined;
};
