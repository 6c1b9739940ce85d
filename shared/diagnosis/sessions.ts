/** Reads and ends sessions, for the command and the console. It also runs in a browser. */
import type { LeasePage, Session } from "../../client/src/api.ts";
import { listQueues } from "./diagnosis.ts";
import { type Api, PAGE } from "./pages.ts";
import { queuePath, sessionPath } from "./paths.ts";
import { type Lease, longestRun } from "./problems.ts";
import { age, someQueues } from "./words.ts";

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
    const page = await service
      .call<LeasePage>("GET", `${queuePath(queue)}/leases?limit=${PAGE}`)
      .catch((error): LeasePage | Promise<never> => (error.status === 404 ? { leases: [] } : Promise.reject(error)));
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
