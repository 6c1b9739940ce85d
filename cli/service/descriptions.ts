/** Branches, messages, sessions and queues in words, for the command and the console. It also runs in a browser. */
import type { Branch, Message, Session } from "../../client/src/api.ts";
import type { QueueState } from "./problems.ts";
import { age, counted, duration, type Fact, left, oneLine } from "./report.ts";

/** A branch that still exists. */
export type Unfinished = Extract<Branch, { readonly associations: unknown }>;

export const isUnfinished = (branch: Branch): branch is Unfinished => "associations" in branch;

/** Many transaction managers begin the gtrid with their name. */
export const gtridText = (gtrid: string): string => {
  const text = new TextDecoder().decode(Uint8Array.from(gtrid.match(/../g) ?? [], (byte) => Number.parseInt(byte, 16)));
  return /[\p{C}\uFFFD]/u.test(text) ? "-" : oneLine(text, 40);
};

export const branchState = (
  { state, preparedAt = "", deadline }: Pick<Unfinished, "state" | "preparedAt" | "deadline">,
  nowMs: number,
): string => {
  if (state === "prepared") return `in doubt for ${age(preparedAt, nowMs)}`;
  if (state === "heuristically-committed") return "committed by an operator";
  if (state === "heuristically-rolled-back") return "rolled back by an operator";
  return deadline === null ? state : `${state}, ${left(deadline, nowMs)} left`;
};

const effects = {
  commit: { remove: "takes", from: "from", add: "puts", to: "on" },
  rollback: { remove: "returns", from: "to", add: "discards", to: "for" },
};

/** "takes 1 from orders, puts 2 on bills". */
export const effectOf = ({ operations, more }: Unfinished, outcome: "commit" | "rollback"): string => {
  const { remove, from, add, to } = effects[outcome];
  const counts = new Map<string, [does: string, messages: number, where: string]>();
  for (const { kind, queue, messages } of operations) {
    const [does, where] = kind === "remove" ? [remove, `${from} ${queue}`] : [add, `${to} ${queue}`];
    const before = counts.get(`${does} ${where}`)?.[1] ?? 0;
    counts.set(`${does} ${where}`, [does, before + messages, where]);
  }
  const parts = [...counts.values()].map((part) => part.join(" "));
  return parts.length === 0 ? "changes nothing" : `${parts.join(", ")}${more === true ? ", and more" : ""}`;
};

export const messageState = (message: Message, nowMs: number): string => {
  const { state = "available", session, deliveryCount = 0, leaseExpiresAt, availableAt, xid } = message;
  if (leaseExpiresAt !== undefined) {
    return `leased${session === undefined ? "" : ` by ${session}`} for another ${left(leaseExpiresAt, nowMs)}`;
  }
  if (availableAt !== undefined) return `delayed for another ${left(availableAt, nowMs)}`;
  if (xid !== undefined) return `held by ${xid}`;
  return deliveryCount === 0 ? state : `${state}, delivered ${counted(deliveryCount, "time")}`;
};

export const whyDead = ({ deadLetter }: Message): readonly [string, string] => {
  if (deadLetter === undefined) return ["-", "-"];
  const { queue, reason, note, deliveryCount } = deadLetter;
  const why = {
    rejected: "rejected",
    "max-deliveries": `failed ${counted(deliveryCount, "time")}${note === undefined ? ", no reason given" : ""}`,
    expired: "expired",
    "queue-deleted": "its queue was deleted",
  }[reason];
  return [queue, note === undefined ? why : `${why}: ${oneLine(note, 40)}`];
};

export const sessionState = ({ state, expiresAt }: Pick<Session, "state" | "expiresAt">, nowMs: number): string =>
  state === "attached" ? `attached, ends in ${left(expiresAt, nowMs)} without a keep-alive` : state;

export const queueFacts = ({
  listed,
  stats,
  sources,
}: Pick<Required<QueueState>, "listed" | "stats" | "sources">): readonly (Fact | false)[] => {
  const { available, leased, held } = stats;
  const { maxDeliveries, maxMessages, maxBytes, freeMessages, freeBytes, messageTtlSeconds, retentionSeconds } = listed;
  const deadLetters = listed.deadLetterQueue === null ? "dropped" : `moved to ${listed.deadLetterQueue}`;
  const expiry = Math.min(messageTtlSeconds ?? Number.POSITIVE_INFINITY, retentionSeconds ?? Number.POSITIVE_INFINITY);
  return [
    ["messages", `${available} available, ${leased} leased or delayed, ${held} held by transactions`],
    ["oldest", listed.oldestAgeSeconds === null ? "-" : duration(listed.oldestAgeSeconds)],
    ["default lease", duration(listed.leaseSeconds)],
    ["deliveries", maxDeliveries === 0 ? "any number" : `${maxDeliveries}, then the message is ${deadLetters}`],
    maxMessages !== null && ["maxMessages", `${maxMessages}, ${Math.max(0, freeMessages ?? 0)} free`],
    maxBytes !== null && ["maxBytes", `${maxBytes}, ${Math.max(0, freeBytes ?? 0)} free`],
    Number.isFinite(expiry) && ["expiry", `after ${duration(expiry)}`],
    sources.length > 0 && ["dead letters", `from ${sources.join(", ")}`],
    listed.push !== undefined && ["pushed to", JSON.stringify(listed.push.target)],
    ["partitions", String(listed.partitions)],
  ];
};
