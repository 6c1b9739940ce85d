/** Branches, messages, sessions and queues in words, for the command and the console. It also runs in a browser. */

import type { Branch, KeyedMessages, Message, QueueWithStats, Session } from "../../client/src/api.ts";
import { FORMAT_ID } from "../../client/src/xid-format.ts";
import { jobsHeldBy, lastAttemptEffects, markIfStuck, type QueueMessage } from "./attempts.ts";
import type { Api } from "./pages.ts";
import { type QueueState, rateText } from "./problems.ts";
import { reasonLine } from "./reasons.ts";
import { API_TERMS, age, counted, duration, type Fact, left, oneLine, someQueues } from "./words.ts";

/** A branch that still exists. */
export type Unfinished = Extract<Branch, { readonly associations: unknown }>;

export const isUnfinished = (branch: Branch): branch is Unfinished => "associations" in branch;

/** Many transaction managers begin the gtrid with their name. */
export const gtridText = (gtrid: string): string => {
  const text = new TextDecoder().decode(Uint8Array.from(gtrid.match(/../g) ?? [], (byte) => Number.parseInt(byte, 16)));
  return /[\p{C}\uFFFD]/u.test(text) ? "-" : oneLine(text, 40);
};

export const branchState = (branch: Pick<Unfinished, "state"> & Partial<Unfinished>, nowMs: number): string => {
  const { state, preparedAt = "", deadline = null, contradicted } = branch;
  if (state === "prepared") return `in doubt for ${age(preparedAt, nowMs)}`;
  const by = contradicted ? "by an operator, against its manager" : "by an operator";
  if (state === "heuristically-committed") return `committed ${by}`;
  if (state === "heuristically-rolled-back") return `rolled back ${by}`;
  return deadline === null ? state : `${state}, ${left(deadline, nowMs)} left`;
};

/** Who decides a prepared branch, and how an operator can. An xid doesn't say which kind of database a client has. */
export const adviceFor = (formatId: number): readonly string[] =>
  formatId === FORMAT_ID
    ? [
        `Transactions that begin with ${FORMAT_ID} are from openCairn, withPostgres, withMysql, withDynamo, or cairn relay and its consumers. Start such a program on the same database: it decides them within a minute.`,
        "If that is impossible, stop all such programs, and find the commit record of the gtrid, the part between the dots:",
        "- PostgreSQL and MySQL: the row with this gtrid in the table cairn_transactions, in the program's schema (on PostgreSQL usually cairn), on the primary. Read its outcome.",
        '- DynamoDB: the item with the key "cairn#" and the gtrid, or the key of the option key, in the table of withDynamo. Read its cairnOutcome, with a consistent read.',
        'Commit if that is "committed", and roll back if it is "aborted". Without a record, roll back only if you are sure that this is the database of the program that made the transaction: otherwise messages are lost.',
      ]
    : [
        "A transaction in doubt is decided by its transaction manager, which the gtrid may name: is that running?",
        "Decide yourself only if it is lost, and as the other participants have ended.",
      ];

const effects = {
  commit: { remove: "takes", from: "from", add: "puts", to: "on" },
  rollback: { remove: "returns", from: "to", add: "discards", to: "for" },
};

/** "takes 1 from orders, puts 2 on bills". A rollback doesn't return the `spent` jobs, which have no attempt left. */
export const effectOf = (
  { operations, timers = [], more }: Unfinished,
  outcome: "commit" | "rollback",
  spent: readonly QueueMessage[] = [],
  terms = API_TERMS,
): string => {
  const { remove, from, add, to } = effects[outcome];
  const counts = new Map<string, [does: string, messages: number, where: string]>();
  const staying = spent.map(({ queue }) => ({ kind: "remove", queue, messages: -1 }));
  for (const { kind, queue, messages } of [...operations, ...staying]) {
    const [does, where] = kind === "remove" ? [remove, `${from} ${queue}`] : [add, `${to} ${queue}`];
    const before = counts.get(`${does} ${where}`)?.[1] ?? 0;
    counts.set(`${does} ${where}`, [does, before + messages, where]);
  }
  const parts = [...counts.values()].filter(([, messages]) => messages > 0).map((part) => part.join(" "));
  parts.push(...lastAttemptEffects(spent, terms));
  const changes = timers.map(({ queue, cancel }) => ({
    queue,
    does: outcome === "rollback" ? "releases" : cancel ? "cancels" : "sets",
  }));
  for (const same of Map.groupBy(changes, ({ does, queue }) => `${does} ${queue}`).values()) {
    parts.push(`${same[0]?.does} ${counted(same.length, "timer")} of ${same[0]?.queue}`);
  }
  return parts.length === 0 ? "changes nothing" : `${parts.join(", ")}${more === true ? ", and more" : ""}`;
};

export const effectOfDecision = async (
  service: Api,
  branch: Unfinished,
  outcome: "commit" | "rollback",
  terms = API_TERMS,
): Promise<string> => {
  const held = outcome === "rollback" ? await jobsHeldBy(service, branch) : [];
  const spent = held.filter(({ lastDelivery }) => lastDelivery);
  return effectOf(branch, outcome, spent, terms);
};

export const messageState = (message: Message, nowMs: number): string =>
  markIfStuck(message, plainState(message, nowMs));

const plainState = (message: Message, nowMs: number): string => {
  const { state = "available", session, deliveryCount = 0, leaseExpiresAt, availableAt, xid } = message;
  if (leaseExpiresAt !== undefined) {
    const holder = session ?? message.consumer;
    return `leased${holder === undefined ? "" : ` by ${oneLine(holder, 127)}`}, ${runningState(message, nowMs)}`;
  }
  if (availableAt !== undefined) {
    const wait = left(availableAt, nowMs);
    return deliveryCount === 0
      ? `delayed for another ${wait}`
      : `failed ${counted(deliveryCount, "time")}, retry in ${wait}`;
  }
  if (xid !== undefined) return `held by ${xid}`;
  return deliveryCount === 0 ? state : `${state}, delivered ${counted(deliveryCount, "time")}`;
};

/** It doesn't name the end of the lease, which a consumer moves for as long as its handler runs or hangs. */
export const runningState = (
  { leasedAt, cancelled }: Pick<Message, "leasedAt" | "cancelled">,
  nowMs: number,
): string => {
  if (cancelled) return "cancelled, but its handler may still run";
  return leasedAt === undefined ? "running" : `running for ${age(leasedAt, nowMs)}`;
};

/** For a message that was found by its key. */
export const keyedState = ({ state, ...message }: KeyedMessages["messages"][number], nowMs: number): string => {
  if (state === "dead") return `dead, ${whyDead(message)[1]}`;
  if (message.availableAt !== undefined) return messageState(message, nowMs);
  return markIfStuck(message, state === "running" ? runningState(message, nowMs) : state);
};

/** "1 available, 2 leased, 3 delayed (1 for a retry), 0 held by transactions". */
export const countsLine = (
  { available, behindGroup, leased, delayed, retrying, held }: QueueWithStats["stats"],
  terms = API_TERMS,
): string => {
  const waiting = `${Number(leased) - Number(delayed)} ${terms.leased}, ${delayed} delayed${retrying === "0" ? "" : ` (${retrying} for a retry)`}`;
  const behind = behindGroup === undefined ? "" : ` (${behindGroup} behind their group)`;
  return `${available} ${terms.available}${behind}, ${waiting}, ${held} held by transactions`;
};

export const whyDead = ({ deadLetter }: Pick<Message, "deadLetter">, width = 60): readonly [string, string] => {
  if (deadLetter === undefined) return ["-", "-"];
  const { queue, reason, note, deliveryCount } = deadLetter;
  const why = {
    rejected: "rejected",
    "max-deliveries": `failed ${counted(deliveryCount, "time")}${note === undefined ? ", no reason given" : ""}`,
    expired: "expired",
    "queue-deleted": "its queue was deleted",
  }[reason];
  return [queue, note === undefined ? why : `${why}: ${reasonLine(note, width)}`];
};

export const sessionState = ({ state, expiresAt }: Pick<Session, "state" | "expiresAt">, nowMs: number): string =>
  state === "attached" ? `attached, ends in ${left(expiresAt, nowMs)} without a keep-alive` : state;

export const queueFacts = (
  { listed, stats, sources }: Pick<Required<QueueState>, "listed" | "stats" | "sources">,
  terms = API_TERMS,
): readonly (Fact | false)[] => {
  const { maxDeliveries, maxMessages, maxBytes, freeMessages, freeBytes, messageTtlSeconds, retentionSeconds } = listed;
  const deadLetters = listed.deadLetterQueue === null ? "retried each hour" : `moved to ${listed.deadLetterQueue}`;
  const expiry = Math.min(messageTtlSeconds ?? Number.POSITIVE_INFINITY, retentionSeconds ?? Number.POSITIVE_INFINITY);
  return [
    [`${terms.message}s`, countsLine(stats, terms)],
    ["oldest", listed.oldestAgeSeconds === null ? "-" : duration(listed.oldestAgeSeconds)],
    listed.paused === true && ["state", "paused"],
    listed.groupsWait === true && ["groups", `wait for a failed ${terms.message}, which is retried each hour`],
    ["default lease", duration(listed.leaseSeconds)],
    [
      "deliveries",
      maxDeliveries === 0 ? "any number" : `${maxDeliveries}, then the ${terms.message} is ${deadLetters}`,
    ],
    listed.rateLimit !== undefined && ["rate limit", rateText(listed.rateLimit)],
    listed.maxPerGroup !== undefined && [
      "maxPerGroup",
      `${listed.maxPerGroup} ${terms.message}s of a group at once, in one batch`,
    ],
    listed.priorities !== undefined && ["priorities", `${listed.priorities} lanes`],
    listed.tenants === true && ["tenants", `take turns, with up to ${counted(listed.partitions - 2, "flood")} at once`],
    listed.maxPerTenant !== undefined && [
      "maxPerTenant",
      `${counted(listed.maxPerTenant, terms.message)} of a tenant at once`,
    ],
    stats.tenantsAtLimit !== undefined && [
      "at their limit",
      stats.tenantsAtLimit
        .map(({ tenant, limit, waiting }) => `${oneLine(tenant, 40)} (limit ${limit}, ${waiting} waiting)`)
        .join(", "),
    ],
    stats.floods !== undefined && [
      "floods",
      stats.floods.map(({ tenant, messages }) => `${oneLine(tenant, 40)} (${messages})`).join(", "),
    ],
    maxMessages !== null && ["maxMessages", `${maxMessages}, ${Math.max(0, freeMessages ?? 0)} free`],
    maxBytes !== null && ["maxBytes", `${maxBytes}, ${Math.max(0, freeBytes ?? 0)} free`],
    Number.isFinite(expiry) && ["expiry", `after ${duration(expiry)}`],
    sources.length > 0 && ["dead-letter queue", `of ${someQueues(sources)}`],
    listed.push !== undefined && ["pushed to", JSON.stringify(listed.push.target)],
    ["partitions", String(listed.partitions)],
  ];
};

export const bodyLine = ({ body, bodyEncoding }: Pick<Message, "body" | "bodyEncoding">, width = 80): string =>
  `${bodyEncoding === "utf8" ? "" : "(binary) "}${oneLine(body.slice(0, 1_000), width)}`;

export const CANCEL_MEANINGS = {
  cancelled:
    "Cancelled. A running handler is told to stop when it next renews its lease, and its transaction can't commit.",
  "too-late": "Too late: a job of this key is committing, or has just ended. Any others are cancelled.",
  none: "Nothing was cancelled: no job of this key is waiting or running.",
} as const;

export const OUTCOME_MEANINGS = {
  done: "its handler has returned, and its rows are committed",
  failed: "it has failed for good",
  gone: "it has ended without a result, or more than 24 hours ago",
  pending: "it has not ended yet",
  unknown: "the key has no job",
} as const;
