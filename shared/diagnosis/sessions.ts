/** Reads and ends sessions, for the command and the console. It also runs in a browser. */

import type { ActivePage, Branch, LeasePage, Session } from "../../client/src/api.ts";
import { effectOfEnding, type Job, jobsHeldBy } from "./attempts.ts";
import { isUnfinished } from "./descriptions.ts";
import { listQueues } from "./diagnosis.ts";
import { type Api, activeBranches, nullIfMissing, PAGE } from "./pages.ts";
import { branchPath, queuePath, sessionPath } from "./paths.ts";
import { type Lease, longestRun } from "./problems.ts";
import { API_TERMS, age, counted, someQueues } from "./words.ts";

/** An attach, a keep-alive or a call that has renewed the session. Each sets its end to the timeout from then. */
export const lastKeepAlive = (
  { state, expiresAt, timeoutSeconds }: Pick<Session, "state" | "expiresAt" | "timeoutSeconds">,
  nowMs: number,
): string | undefined =>
  state === "attached"
    ? `${age(new Date(Date.parse(expiresAt) - timeoutSeconds * 1_000).toISOString(), nowMs)} ago`
    : undefined;

/** False if a client has attached since that epoch. Its session then goes on. */
export const abandonSession = (
  service: Api,
  { session, epoch }: Pick<Session, "session" | "epoch">,
): Promise<boolean> =>
  service.call("DELETE", `${sessionPath(session)}?abandon=true`, undefined, { "session-epoch": String(epoch) }).then(
    () => true,
    (error: { readonly code?: string }) => (error.code === "session-fenced" ? false : Promise.reject(error)),
  );

export interface SessionLeases {
  readonly leases: readonly (Lease & { readonly queue: string })[];
  /** The queues that may have more. */
  readonly unfinished: readonly string[];
}

/** No index leads from a session to its leases, so this reads the first page of leases of each queue that has messages. */
export const leasesOfSessions = async (service: Api): Promise<SessionLeases> => {
  const leases: SessionLeases["leases"][number][] = [];
  const unfinished: string[] = [];
  for (const { queue, depth } of (await listQueues(service)).entries) {
    if (depth === "0") continue;
    const page = await service.call<LeasePage>("GET", `${queuePath(queue)}/leases?limit=${PAGE}`).catch(nullIfMissing);
    if (page === null) continue;
    leases.push(...page.leases.map((lease) => ({ ...lease, queue })));
    if (page.cursor !== undefined) unfinished.push(queue);
  }
  return { leases, unfinished };
};

/** "3 on orders, bills, the longest running for 2 h". */
export const leasesLine = ({ leases, unfinished }: SessionLeases, session: string, nowMs: number): string => {
  const own = leases.filter((lease) => lease.session === session);
  if (own.length === 0) return unfinished.length > 0 ? `none among the first of ${someQueues(unfinished)}` : "none";
  const queues = [...new Set(own.map(({ queue }) => queue))];
  return `${unfinished.length > 0 ? "at least " : ""}${own.length} on ${someQueues(queues)}${longestRun(own, nowMs)}`;
};

/** A session that has detached may still have idle branches, which hold messages. */
export const mayEnd = ({ session, state }: Pick<Session, "session" | "state">, all: ActivePage["branches"]): boolean =>
  state === "attached" || openBranches(all, session).length > 0;

const openBranches = (all: ActivePage["branches"], name: string): ActivePage["branches"] =>
  all.filter(({ session, state }) => session === name && ["active", "suspended", "idle"].includes(state));

/** "rolls back 1 open transaction, and gives 2 jobs to other consumers". */
export const effectOfSessionEnd = async (service: Api, name: string, terms = API_TERMS): Promise<string> => {
  const [{ leases, unfinished }, active] = await Promise.all([leasesOfSessions(service), activeBranches(service)]);
  const open = openBranches(active.entries, name);
  const jobs: Job[] = leases.filter(({ session }) => session === name);
  for (const { xid } of open) {
    const branch = await service.call<Branch>("GET", branchPath(xid)).catch(nullIfMissing);
    if (branch && isUnfinished(branch)) jobs.push(...(await jobsHeldBy(service, branch)));
  }
  const rollback = open.length > 0 ? `rolls back ${counted(open.length, "open transaction")}, and ` : "";
  const unread = unfinished.length > 0 ? `, not counting the later leases of ${someQueues(unfinished)}` : "";
  return `${rollback}${effectOfEnding(jobs, terms)}${unread}`;
};
