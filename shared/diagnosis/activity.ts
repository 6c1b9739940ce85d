/**
 * Tells a queue at work from one that is stuck. Their counts look alike: each commit holds its messages for a moment, and a quick
 * consumer has no lease between two jobs. So this looks at the age of the transactions, and at whether the queue moves.
 */
import type { Branch, QueueWithStats } from "../../client/src/api.ts";
import { type Api, branchesOf } from "./pages.ts";
import { branchPath, queuePath } from "./paths.ts";
import { deliverable, type QueueState } from "./problems.ts";

/** A transaction that has been prepared for less time is being committed. */
const COMMIT_SECONDS = 10;

/** Each costs a call. If there are more, one of them is taken to hold the messages. */
const MOST_SUSPECTS = 20;

export const activityOf = async (
  service: Api,
  { queue, stats, paused }: QueueWithStats,
  oldSeconds: number,
): Promise<QueueState["activity"]> => {
  if (stats.held !== "0") {
    // The caller may have no right to read transactions. The messages then count as held.
    const isHeld = await mayBeHeldUp(service, queue, Math.min(oldSeconds, COMMIT_SECONDS)).catch(() => true);
    if (!isHeld) return "committing";
  }
  if (hasLeases(stats)) return "consuming";
  if (paused || deliverable(stats) === 0) return undefined;
  const { stats: later } = await service.call<QueueWithStats>("GET", queuePath(queue));
  return hasLeases(later) || later.settled !== stats.settled ? "consuming" : undefined;
};

export const hasLeases = ({ leased, delayed }: QueueWithStats["stats"]): boolean => leased !== delayed;

/** Whether a transaction that is still open, or was prepared so long ago, may hold messages of the queue. */
const mayBeHeldUp = async (service: Api, queue: string, seconds: number): Promise<boolean> => {
  if (seconds === 0) return true;
  const { prepared, active, unreadable } = await branchesOf(service);
  const oldMs = service.nowMs() - seconds * 1_000;
  const suspects = [
    ...prepared.filter(({ state, preparedAt }) => state === "prepared" && Date.parse(preparedAt) <= oldMs),
    ...active.filter(({ state }) => state !== "deciding"),
  ];
  if (suspects.length > MOST_SUSPECTS || unreadable.length > 0) return true;
  const branches = await Promise.all(suspects.map(({ xid }) => service.call<Branch>("GET", branchPath(xid))));
  return branches.some(
    (branch) => "operations" in branch && branch.operations.some((one) => one.kind === "remove" && one.queue === queue),
  );
};
