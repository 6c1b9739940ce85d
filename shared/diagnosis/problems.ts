import type { LeasePage, Message, QueuePage, QueueWithStats } from "../../client/src/api.ts";
import type { HoldReason } from "../domain/restore.ts";
import { whyStuck } from "./attempts.ts";
import { failureLine, type Origins, type OwnDeadLetters } from "./failing.ts";
import type { InOutbox } from "./outboxes.ts";
import { API_TERMS, age, atLeast, counted, duration, oneLine, someQueues, type Terms } from "./words.ts";

export type ListedQueue = QueuePage["queues"][number];
export type Lease = LeasePage["leases"][number];

export interface QueueState {
  readonly listed: ListedQueue;
  /** The queues that send their dead letters to this one. */
  readonly sources: readonly string[];
  readonly origins?: Origins | undefined;
  readonly deadLetters?: OwnDeadLetters | undefined;
  /** One of the messages that keep failing, and a stuck one if there is any. */
  readonly failing?: Message | undefined;
  /** Only if the messages were counted by state, which reads all of them. */
  readonly stats?: QueueWithStats["stats"];
  readonly leases?: readonly Lease[];
  /** `leases` has only the first ones. */
  readonly moreLeases?: boolean;
  /** Consumers are at work. `committing` also says that the held messages are only those of ordinary commits. */
  readonly activity?: "consuming" | "committing" | undefined;
  /** The transactions that hold messages, if they were looked up. */
  readonly heldBy?: readonly string[];
  /** The store waits for `cairn reconcile`. */
  readonly holdReason?: HoldReason | undefined;
  readonly inOutbox?: InOutbox | undefined;
}

/** The most urgent first. */
const kinds = [
  "full",
  "store-held",
  "paused",
  "push",
  "stuck",
  "failing",
  "held",
  "leased",
  "rate-limit",
  "waiting",
  "outbox",
  "throttled",
  "priority",
  "failed",
  "dead-letters",
] as const;

type Kind = (typeof kinds)[number];

export interface Problem {
  readonly problem: Kind;
  readonly text: string;
}

export const urgencyOf = ([first]: readonly Problem[]): number =>
  first === undefined ? kinds.length : kinds.indexOf(first.problem);

/** What keeps messages from being enqueued or consumed, the most urgent first. Leases count once one has run for `oldSeconds`. */
export const problemsOf = (state: QueueState, nowMs: number, oldSeconds = 0, terms = API_TERMS): readonly Problem[] =>
  kinds.flatMap((problem) => {
    const text = describe[problem](state, terms, nowMs, oldSeconds);
    return text === undefined ? [] : [{ problem, text }];
  });

/** For people: a queue that is full because no consumer takes its messages has one problem, not two. */
export const linesOf = (problems: readonly Problem[]): readonly string[] => {
  const isWaiting = problems.some(({ problem }) => problem === "waiting");
  if (!isWaiting || problems[0]?.problem !== "full") return problems.map(({ text }) => text);
  return problems
    .filter(({ problem }) => problem !== "waiting")
    .map(({ problem, text }) => (problem === "full" ? `${text} until a consumer takes some` : text));
};

/** Cairn would deliver the messages, but no consumer asks for them. */
export const onlyWaits = (problems: readonly Problem[]): boolean =>
  problems.length > 0 && problems.every(({ problem }) => problem === "waiting");

const THROTTLED_MS = 600_000;
const IGNORED_MS = 86_400_000;

/** What an operator should know, although it blocks nothing yet: a pause becomes a problem with the first message. */
export const notesOf = ({ depth, paused, push }: ListedQueue, terms = API_TERMS): string[] => {
  if (depth !== "0") return [];
  if (paused) return [`is paused, so no consumer will get its ${terms.message}s`];
  return push?.paused ? ["has its push paused"] : [];
};

/** Each returns undefined if the queue does not have this problem. */
const describe: Readonly<
  Record<Kind, (state: QueueState, terms: Terms, nowMs: number, oldSeconds: number) => string | undefined>
> = {
  full({ listed: { depth, maxMessages, maxBytes, freeMessages, freeBytes, overflow } }, terms) {
    const used = [...usage(maxMessages, freeMessages, `${terms.message}s`), ...usage(maxBytes, freeBytes, "bytes")];
    if (used.length === 0) return undefined;
    const isReserved = maxMessages !== null && maxMessages - (freeMessages ?? 0) > Number(depth);
    const reserved = isReserved ? ", also by transactions in doubt" : "";
    return `${used.join(", ")}${reserved}: new ${terms.message}s ${overflow === "ring" ? "replace old ones" : "are refused"}`;
  },
  "store-held"({ listed: { depth }, sources, holdReason }, terms) {
    const command = holdReason === "copy" || holdReason === "environment" ? "database resume or adopt" : "reconcile";
    return holdReason && depth !== "0" && sources.length === 0
      ? `the store is held: no consumer gets ${terms.message}s until cairn ${command} has run`
      : undefined;
  },
  paused({ listed: { paused, depth } }, terms) {
    return paused && depth !== "0"
      ? `paused: no consumer gets ${terms.message}s until the queue is resumed`
      : undefined;
  },
  push(state, terms, nowMs) {
    const { listed, stats } = state;
    const { depth, push, pushFailure } = listed;
    if (push === undefined || depth === "0") return undefined;
    const failure = pushFailure && `has failed for ${age(pushFailure.since, nowMs)}: ${pushFailure.reason}`;
    if (push.paused) return `push is paused${failure ? `, and ${failure}` : ""}`;
    if (failure) return `push ${failure}`;
    if (deliverable(stats) === 0 || isHeldBack(state)) return undefined;
    return `${counted(deliverable(stats), terms.message)} waiting to be pushed, ${counted(push.concurrency, "call")} at a time`;
  },
  stuck({ listed: { queue }, stats, failing }, terms) {
    if (stats?.stuck === undefined) return undefined;
    const { messages, sequence } = stats.stuck;
    const [which, one] = messages === "1" ? ["is", "it"] : ["are", "one"];
    const why = failing
      ? `${messages === "1" ? ":" : ". One of them:"} ${whyStuck(failing)}. Last error: ${failureLine(failing, 100)}`
      : "";
    // The console has a button for that.
    const removal = terms === API_TERMS ? `. To remove ${one}: cairn purge ${queue} ${sequence} --state stuck` : "";
    return `${counted(messages, terms.message)} ${which} stuck, and retried each hour${why}${removal}`;
  },
  failing({ stats, failing }, terms) {
    if (failing === undefined || stats?.stuck !== undefined) return undefined;
    const retrying = stats?.retrying ?? "0";
    const which =
      retrying === "0"
        ? `a ${terms.message} keeps failing, delivered ${counted(failing.deliveryCount ?? 0, "time")}`
        : `${counted(retrying, terms.message)} waiting for a retry, ${retrying === "1" ? "" : "one "}failed ${counted(failing.deliveryCount ?? 0, "time")}`;
    return `${which}: ${failureLine(failing, 100)}`;
  },
  held({ stats, activity, heldBy: [first, ...others] = [] }, terms) {
    if (stats === undefined || stats.held === "0" || activity === "committing") return undefined;
    const more = others.length === 0 ? "" : ` and ${counted(others.length, "other transaction")}`;
    return `${counted(stats.held, terms.message)} held by ${first === undefined ? "transactions" : `${first}${more}`}`;
  },
  leased({ leases = [], moreLeases = false }, terms, nowMs, oldSeconds) {
    // The console keeps the leases that it has read for a while.
    if (leases.every(({ leaseExpiresAt }) => Date.parse(leaseExpiresAt) <= nowMs)) return undefined;
    const isRecent = ({ leasedAt }: Lease): boolean =>
      leasedAt !== undefined && nowMs - Date.parse(leasedAt) < oldSeconds * 1_000;
    if (oldSeconds > 0 && !moreLeases && leases.every(isRecent)) return undefined;
    const count = moreLeases ? `${leases.length} or more` : leases.length;
    const state = `${terms.leasedByConsumers}${longestRun(leases, nowMs)}`;
    // In the console's terms, a single job would have the word twice.
    return `${counted(count, terms.message)} ${state.replace("running, running", "running")}`;
  },
  "rate-limit"(state, terms) {
    const { rateLimit, paused } = state.listed;
    if (rateLimit === undefined || paused || state.holdReason || !isHeldBack(state)) return undefined;
    const available = deliverable(state.stats);
    const seconds = Math.ceil(available / rateLimit.messages) * rateLimit.seconds;
    return `${counted(available, terms.message)} waiting: the rate limit of ${rateText(rateLimit)} takes about ${duration(seconds)} for that, if a consumer runs`;
  },
  waiting(state, terms) {
    const { listed, stats, activity, sources, failing } = state;
    if (listed.push !== undefined || isHeldBack(state)) return undefined;
    // Dead letters wait for an operator.
    if (deliverable(stats) === 0 || sources.length > 0) return undefined;
    // They may only wait for a failing message of their group.
    const hint = failing?.state !== "delayed" ? ": start one" : "";
    if (stats?.tenantsAtLimit !== undefined) return waitingForLimits(stats, terms);
    // If the consumers hang, their leases are the problem.
    if (activity !== undefined) return undefined;
    return `${counted(deliverable(stats), terms.message)} waiting for a consumer${hint}`;
  },
  outbox({ inOutbox: rows }, terms) {
    if (!rows?.oldFor) return undefined;
    return `${atLeast(rows)}${counted(rows.count, terms.message)} waiting in the outbox, the oldest for ${rows.oldFor}`;
  },
  throttled({ listed: { throttledAt } }, _, nowMs) {
    if (throttledAt === undefined || nowMs - Date.parse(throttledAt) > THROTTLED_MS) return undefined;
    return `throttled by DynamoDB ${age(throttledAt, nowMs)} ago`;
  },
  priority({ listed: { priorityIgnoredAt: at, priorities } }, terms, nowMs) {
    if (at === undefined || nowMs - Date.parse(at) > IGNORED_MS) return undefined;
    const why = priorities
      ? "it had a group: leave out one of them"
      : "the queue has no priorities: leave it out, or declare a new queue with priorities";
    return `ignored the priority of a ${terms.message} ${age(at, nowMs)} ago, because ${why}`;
  },
  failed({ deadLetters }, terms) {
    if (deadLetters === undefined) return undefined;
    const { count, isComplete } = deadLetters;
    const deadLetterQueue = deadLetters.queues.join(" and ");
    if (count === 0)
      return isComplete
        ? undefined
        : `may have ${terms.deadLetter}s in ${deadLetterQueue}, which has too many to count here`;
    return `${isComplete ? "" : "at least "}${counted(count, "failed job")}`;
  },
  "dead-letters"({ listed: { depth }, sources, origins }, terms) {
    if (depth === "0" || sources.length === 0) return undefined;
    const found = origins?.sources.map(({ source }) => source) ?? [];
    const known = found.length > 0 ? found : sources.length === 1 ? sources : [];
    const mayBeMore = origins?.isComplete === false && sources.some((source) => !known.includes(source));
    const from = known.length === 0 ? "" : `${mayBeMore ? ", the first" : ""} from ${someQueues(known)}`;
    return `${counted(depth, terms.deadLetter)}${from}`;
  },
};

/** "3 messages waiting for their tenant's limit (acme), and 1 for a consumer". */
const waitingForLimits = (stats: QueueWithStats["stats"], terms: Terms): string => {
  const { tenantsAtLimit: tenants = [], exact } = stats;
  const limited = tenants.reduce((sum, { waiting }) => sum + Number(waiting), 0);
  const names = tenants.slice(0, 3).map(({ tenant }) => oneLine(tenant, 40));
  const hasMore = tenants.length > names.length;
  const line = `${counted(limited, terms.message)} waiting for their tenant's limit (${names.join(", ")}${hasMore ? " and others" : ""})`;
  const others = deliverable(stats) - limited;
  // The service may have left out messages or tenants.
  const cause = exact === false || hasMore ? "a consumer or a limit" : "a consumer";
  return others > 0 ? `${line}, and ${others} for ${cause}` : line;
};

/** The available messages, without those that wait for another message of their group. */
export const deliverable = (stats: QueueState["stats"]): number =>
  Number(stats?.available ?? 0) - Number(stats?.behindGroup ?? 0);

/** Whether the settings explain why messages wait. A rate limit doesn't if one window has room for all, and has passed. */
const isHeldBack = ({ listed: { paused, rateLimit, oldestAgeSeconds }, stats, holdReason }: QueueState): boolean => {
  if (paused || holdReason) return true;
  if (rateLimit === undefined || deliverable(stats) === 0) return false;
  return deliverable(stats) > rateLimit.messages || (oldestAgeSeconds ?? 0) <= rateLimit.seconds;
};

/** "10 in 60 s". Always in seconds, because `duration` rounds. */
export const rateText = ({ messages, seconds }: NonNullable<ListedQueue["rateLimit"]>): string =>
  `${messages} in ${seconds} s`;

/** ", the longest running for 3 h". It is empty if the stored leases have no start. */
export const longestRun = (leases: readonly Lease[], nowMs: number): string => {
  const [first] = leases.flatMap(({ leasedAt }) => leasedAt ?? []).toSorted();
  return first === undefined ? "" : `, ${leases.length > 1 ? "the longest " : ""}running for ${age(first, nowMs)}`;
};

const usage = (max: number | null, free: number | undefined, unit: string): readonly string[] =>
  max !== null && free !== undefined && isNearlyFull(max, free)
    ? [`${free <= 0 ? "full" : "nearly full"} with ${max - free} of ${max} ${unit}`]
    : [];

/** Large calls are refused before the last place is taken. */
export const isNearlyFull = (max: number, free: number): boolean => free <= max / 10;
