/** Facts from a history, collected once for all checks. */
import { type CallRequest, copyOf, type Delivered, type Entry, type QueueRules } from "./history.ts";
import { resolve } from "./resolve.ts";

/** An enqueued message, or one copy of a publish. */
export interface Sent {
  readonly message: string;
  readonly queue: string;
  readonly entry: Entry;
  /** Its place in its call, and in the returned sequences. */
  readonly index: number;
  readonly ttlSeconds: number | undefined;
  readonly delaySeconds: number;
  readonly xid: string | undefined;
  readonly session: string | undefined;
  readonly group: string | undefined;
  readonly key?: string | undefined;
  /** True if it must be stored before its call is complete. A transient message may arrive later. */
  readonly isPersisted: boolean;
}

/** A message that was delivered, by an acquire or by the final drain. */
export interface Out {
  readonly delivered: Delivered;
  readonly queue: string;
  readonly entry: Entry;
}

/** A branch with all of its calls. */
export interface BranchFacts {
  readonly xid: string;
  readonly entries: Entry[];
  readonly adds: Sent[];
  readonly removes: { readonly message: string; readonly entry: Entry }[];
  outcome: "committed" | "rolled-back" | "unknown";
}

export interface Facts {
  /** In recorded order, by number. */
  readonly recorded: ReadonlyMap<number, Entry>;
  /** The same, with each command answered by its completion, and one-call work as calls of its own. */
  readonly entries: readonly Entry[];
  readonly sent: ReadonlyMap<string, Sent>;
  readonly outs: ReadonlyMap<string, readonly Out[]>;
  /** Messages accepted outside a branch, with the entry that did so, or may have done so (`isCertain` false). */
  readonly accepts: ReadonlyMap<string, readonly { readonly entry: Entry; readonly isCertain: boolean }[]>;
  readonly branches: ReadonlyMap<string, BranchFacts>;
  readonly rejects: ReadonlyMap<string, readonly Rejected[]>;
  /** The calls that name a delivery, by its id. */
  readonly settles: ReadonlyMap<string, readonly Settle[]>;
  /** Redrives that may have moved messages. */
  readonly redrives: readonly Entry[];
  readonly rules: ReadonlyMap<string, QueueRules>;
}

export interface Settle {
  readonly entry: Entry;
  readonly status: string | undefined;
}

/** A message that a reject has dead-lettered, or may have. */
export interface Rejected {
  readonly entry: Entry;
  readonly queue: string;
  readonly deliveryId: string;
  readonly isCertain: boolean;
}

export const gather = (recorded: readonly Entry[]): Facts => {
  const entries = unpackWork(resolve(recorded));
  const sent = new Map<string, Sent>();
  const outs = outsIn(entries);
  const accepts = new Map<string, { entry: Entry; isCertain: boolean }[]>();
  const branches = new Map<string, BranchFacts>();
  const rejects = new Map<string, Rejected[]>();
  const settles = new Map<string, Settle[]>();
  const redrives: Entry[] = [];
  const rules = new Map<string, QueueRules>();
  for (const entry of entries) {
    const { request, response } = entry;
    const branch = branchOf(branches, request);
    branch?.entries.push(entry);
    for (const [index, { deliveryId }] of "deliveries" in request ? request.deliveries.entries() : []) {
      push(settles, deliveryId, { entry, status: statusOf(entry, index) });
    }
    switch (request.call) {
      case "declare":
        rules.set(request.queue, request.rules);
        break;
      case "redrive":
        if (response === undefined || ("redriven" in response && response.redriven > 0)) redrives.push(entry);
        break;
      case "enqueue":
      case "publish":
        for (const one of sentBy(entry, request, rules)) {
          sent.set(one.message, one);
          branch?.adds.push(one);
        }
        break;
      case "accept":
        for (const [index, { message, deliveryId }] of request.deliveries.entries()) {
          const status = statusOf(entry, index);
          if (status !== "accepted" && (status !== "maybe" || isOutdated(outs.get(message), deliveryId))) continue;
          if (branch !== undefined) branch.removes.push({ message, entry });
          else push(accepts, message, { entry, isCertain: status === "accepted" });
        }
        break;
      case "reject":
        for (const [index, { message, deliveryId }] of request.deliveries.entries()) {
          const status = statusOf(entry, index);
          if (status !== "rejected" && status !== "maybe") continue;
          push(rejects, message, { entry, queue: request.queue, deliveryId, isCertain: status === "rejected" });
        }
        break;
      default:
        break;
    }
  }
  for (const branch of branches.values()) branch.outcome = outcomeOf(branch);
  return {
    recorded: new Map(recorded.map((entry) => [entry.n, entry])),
    entries,
    sent,
    outs,
    accepts,
    branches,
    rejects,
    settles,
    redrives,
    rules,
  };
};

const outsIn = (entries: readonly Entry[]): ReadonlyMap<string, readonly Out[]> =>
  Map.groupBy(
    entries.flatMap((entry): readonly Out[] => {
      const { request, response } = entry;
      if (!("queue" in request) || response === undefined || !("deliveries" in response)) return [];
      return response.deliveries.map((delivered) => ({ delivered, queue: request.queue, entry }));
    }),
    ({ delivered }) => delivered.message,
  );

/** Whether the message of these deliveries was delivered again after this one. Then no call with its id has removed it. */
export const isOutdated = (outs: readonly Out[] | undefined, deliveryId: string): boolean => {
  const out = outs?.find(({ delivered }) => delivered.deliveryId === deliveryId);
  return out !== undefined && outs?.some((later) => isBefore(out.entry, later.entry)) === true;
};

/** The redrives that may have returned a dead letter to this queue after the first call began, and before the second ended. */
export const redrivesBetween = ({ redrives, rules }: Facts, queue: string, from: Span, to: Span): readonly Entry[] =>
  redrives.filter(
    (redrive) =>
      "queue" in redrive.request &&
      redrive.request.queue === rules.get(queue)?.deadLetterQueue &&
      !isBefore(redrive, from) &&
      !isBefore(to, redrive),
  );

/** Whether a message may have used room on its queue at the beginning of this call, or later. */
export const mayRemain = (facts: Facts, { message, entry }: Sent, call: Span): boolean =>
  !isRefused(entry) &&
  !facts.outs.get(message)?.some((out) => removalsOf(facts, out).some((end) => isBefore(effectOf(facts, end), call)));

/** However often the work of a branch was sent, it is done once: between the first request, and the first proof of success. */
const unpackWork = (entries: readonly Entry[]): readonly Entry[] => {
  const byXid = Map.groupBy(entries, ({ request }) => ("xid" in request ? request.xid : undefined));
  return entries.flatMap((entry): readonly Entry[] => {
    const { n, who, atMs, request } = entry;
    if (!("work" in request)) return [entry];
    const { xid, work = [] } = request;
    const all = byXid.get(xid) ?? [];
    const attempts = all.filter((one) => "work" in one.request);
    if (attempts.some((one) => one.n < n)) return [entry];
    const refusal = attempts.every(isRefused) ? attempts.at(-1) : undefined;
    const untilMs = (refusal ?? all.find((one) => isPrepared(one) || outcomeIn(one) === "committed"))?.untilMs;
    const parts = work.map((part): Entry => {
      const done = part.call === "accept" ? { statuses: part.deliveries.map(() => "accepted") } : { sequences: [] };
      const response = refusal === undefined ? done : { refused: "with all the work" };
      return { n, who, atMs, request: { ...part, xid }, ...(untilMs !== undefined && { untilMs, response }) };
    });
    return [...parts, entry];
  });
};

export const isPrepared = ({ request, response }: Entry): boolean =>
  request.call === "prepare" && response !== undefined && "xa" in response && response.xa === "XA_OK";

export const branchIn = ({ branches }: Facts, { request }: Entry): BranchFacts | undefined =>
  "xid" in request ? branches.get(request.xid ?? "") : undefined;

/** When the call may have taken effect. In a branch, that is between the first commit and the first proof of its success. */
export const effectOf = (facts: Facts, entry: Entry): Span => {
  const entries = branchIn(facts, entry)?.entries;
  if (entries === undefined) return entry;
  const atMs = Math.min(...entries.filter(({ request }) => request.call === "commit").map((commit) => commit.atMs));
  return { atMs, untilMs: entries.find((one) => isCertain(one) && outcomeIn(one) === "committed")?.untilMs };
};

/** The accepts that have certainly removed the message of this delivery. */
export const removalsOf = (facts: Facts, { delivered }: Out): readonly Entry[] =>
  (facts.settles.get(delivered.deliveryId) ?? [])
    .filter(
      ({ entry, status }) => status === "accepted" && (branchIn(facts, entry)?.outcome ?? "committed") === "committed",
    )
    .map(({ entry }) => entry);

const sentBy = (
  entry: Entry,
  request: Extract<CallRequest, { call: "enqueue" | "publish" }>,
  rules: ReadonlyMap<string, QueueRules>,
): readonly Sent[] => {
  const { messages, xid, session, group, isTransient = false, delaySeconds = 0 } = request;
  const on = (queue: string) => {
    const { messageDurability = "default" } = rules.get(queue) ?? {};
    const isPersisted = messageDurability === "always" || (messageDurability === "default" && !isTransient);
    return {
      queue,
      entry,
      xid,
      session: session?.name,
      group,
      delaySeconds,
      isPersisted: xid !== undefined || isPersisted,
    };
  };
  if (request.call === "enqueue") {
    const { queue, ttlSeconds, keys } = request;
    return messages.map((message, index) => ({ ...on(queue), message, index, ttlSeconds, key: keys?.[index]?.key }));
  }
  return messages.flatMap((message, i) =>
    request.queues.map((queue, j) => {
      const index = i * request.queues.length + j;
      return { ...on(queue), message: copyOf(message, queue), index, ttlSeconds: undefined };
    }),
  );
};

/** The outcome of one delivery in a settling call. `maybe`: there was no response. */
const statusOf = ({ response }: Entry, index: number): string | undefined => {
  if (response === undefined) return "maybe";
  return "statuses" in response ? response.statuses[index] : "no";
};

const branchOf = (branches: Map<string, BranchFacts>, request: CallRequest): BranchFacts | undefined => {
  const xid = "xid" in request ? request.xid : undefined;
  if (xid === undefined) return undefined;
  const known = branches.get(xid) ?? { xid, entries: [], adds: [], removes: [], outcome: "unknown" };
  branches.set(xid, known);
  return known;
};

const push = <T>(map: Map<string, T[]>, key: string, value: T): void => {
  const list = map.get(key);
  if (list === undefined) map.set(key, [value]);
  else list.push(value);
};

/** The first outcome that a response names. Two different outcomes are an anomaly of their own. */
const outcomeOf = (branch: BranchFacts): BranchFacts["outcome"] =>
  branch.entries.map(outcomeIn).find((outcome) => outcome !== undefined) ?? "unknown";

/** The branch outcome that a response shows. */
export const outcomeIn = ({ request, response }: Entry): "committed" | "rolled-back" | undefined => {
  if (response === undefined) return undefined;
  if ("outcome" in response) return response.outcome === "unknown" ? undefined : response.outcome;
  // A commit would be remembered.
  if (request.call === "outcome") return "rolled-back";
  if ("refused" in response && response.refused === "other-outcome") {
    return response.state === "committed" ? "committed" : "rolled-back";
  }
  if (!("xa" in response) || !["commit", "rollback", "prepare"].includes(request.call)) return undefined;
  if (response.xa !== "XA_OK") return "rolled-back";
  if (request.call === "prepare") return undefined;
  return request.call === "commit" ? "committed" : "rolled-back";
};

export const isRefused = ({ response }: Entry): boolean => response !== undefined && "refused" in response;

export interface Span {
  readonly atMs: number;
  readonly untilMs?: number | undefined;
}

/** Whether the first call had ended when the second began. */
export const isBefore = (a: Span, b: Span): boolean => a.untilMs !== undefined && a.untilMs < b.atMs;

/** Whether the call was answered and not refused. */
export const isCertain = (entry: Entry): boolean => entry.response !== undefined && !isRefused(entry);
