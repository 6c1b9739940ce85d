import type { Queue } from "../../client/src/api.ts";
import { ifExists } from "../../client/src/errors.ts";
import type { QueueSettings } from "../../client/src/queues/queue.ts";
import { inUnit, millisecondsIn } from "../../local/time-as-typed.ts";
import { changeBody } from "../../shared/api/requests/queues.ts";
import { effectOfEnding } from "../../shared/diagnosis/attempts.ts";
import { queueFacts } from "../../shared/diagnosis/descriptions.ts";
import {
  bySession,
  deadLettersOf,
  endListedLeases,
  failedJobsOf,
  listLeases,
  listQueues,
  messagesOf,
  sourcesOf,
} from "../../shared/diagnosis/diagnosis.ts";
import { aroundQueue } from "../../shared/diagnosis/overview.ts";
import {
  isNearlyFull,
  type Lease,
  linesOf,
  longestRun,
  notesOf,
  onlyWaits,
  type Problem,
  problemsOf,
  type QueueState,
} from "../../shared/diagnosis/problems.ts";
import { age, counted, left, oneLine } from "../../shared/diagnosis/words.ts";
import { historyByMode, isHistoryMode } from "../../shared/domain/history.ts";
import { unusedSettings } from "../../shared/domain/optional-settings.ts";
import { HELD_TEXTS } from "../../shared/domain/restore.ts";
import { TIME_SHAPE } from "../command.ts";
import { Failure } from "../failure.ts";
import { stepsForStuck } from "../messages/list-redrive-purge.ts";
import { printableLine } from "../output.ts";
import { facts, paragraphs, type Report, type Steps } from "../service/report.ts";
import type { Service } from "../service/service.ts";
import { queueOf } from "../service/service.ts";
import { typed } from "../service/typed.ts";
import { textTable } from "../text-table.ts";
import { holdersOf, SEARCHED } from "../transactions/in-doubt-decide.ts";
import { noteLines, seeFailures, seeInDoubt } from "./list.ts";

/** A longer table would hide the summary. */
const LEASES_SHOWN = 20;

/** One queue: its problems, its settings, and who has leases. */
export const showQueue = async (service: Service, name: string): Promise<Report> => {
  // First, because this call refuses an unknown queue.
  const found = await messagesOf(service, name);
  const { entries: queues } = await listQueues(service);
  const listed = queues.find(({ queue }) => queue === name);
  if (listed === undefined) throw new Failure([`queue ${name} was deleted just now`]);
  const { heldBy, moreTransactions } =
    found.stats.held === "0" ? { heldBy: [], moreTransactions: false } : await holdersOf(service, name);
  const { origins } = await deadLettersOf(service, listed, sourcesOf(listed, queues));
  const deadLetters = await ifExists(failedJobsOf(service, listed, queues));
  const sources = sourcesOf(listed, queues, origins);
  const around = await aroundQueue(service, name);
  const state = { listed, sources, ...found, origins, deadLetters, heldBy, ...around };
  const problems = problemsOf(state, service.nowMs());
  const { leases } = found;
  return {
    data: {
      ...listed,
      ...found,
      activity: undefined,
      heldBy,
      moreTransactions,
      problems,
      notes: notesOf(listed),
    },
    text: paragraphs(
      state.holdReason !== undefined && HELD_TEXTS[state.holdReason],
      problems.length === 0
        ? `${name} has no ${found.stats.floods ? "stuck messages, but a tenant floods it" : "problem"}.`
        : [`${name}:`, ...linesOf(problems).map((line) => `  ${printableLine(line)}`)].join("\n"),
      onlyWaits(problems) &&
        found.activity === undefined &&
        `Nothing to fix in Cairn: start the program that consumes ${name}, or read its logs.`,
      ...noteLines(listed),
      facts(queueFacts(state)),
      moreTransactions && `Only the first ${SEARCHED} transactions were read: others may hold messages, too.`,
      leaseSummary(found, service.nowMs()),
      leases.length > 0 && leases.length <= LEASES_SHOWN && leaseTable(leases, service.nowMs()),
    ),
    next: problems.flatMap(({ problem }) => stepsFor(problem, state)),
  };
};

/** "worker-7 has 40 leases, the longest running for 3 h". */
const leaseSummary = (
  { leases, moreLeases }: Pick<Required<QueueState>, "leases" | "moreLeases">,
  nowMs: number,
): string =>
  bySession(leases)
    .map(([session, some]) => {
      const who = session === undefined ? "Consumers without a session have" : `${session} has`;
      const atLeast = moreLeases ? "at least " : "";
      return `${who} ${atLeast}${counted(some.length, "lease")}${longestRun(some, nowMs)}`;
    })
    .concat(moreLeases ? `Only the first ${leases.length} leases were read: other sessions may have some, too.` : [])
    .join("\n");

const leaseTable = (leases: readonly Lease[], nowMs: number): string =>
  textTable([
    ["sequence", "message", "consumer", "session", "delivery", "running for", "unless renewed, ends in"],
    ...leases.map(({ sequence, messageId, consumer = "-", session = "-", deliveryCount, leasedAt, leaseExpiresAt }) => [
      sequence,
      oneLine(messageId, 40),
      oneLine(consumer, 40),
      session,
      String(deliveryCount),
      leasedAt === undefined ? "-" : age(leasedAt, nowMs),
      left(leaseExpiresAt, nowMs),
    ]),
  ]);

/** What the operator can do about a problem of this queue. */
const stepsFor = (
  problem: Problem["problem"],
  { listed, leases, failing, heldBy: [holder] }: Required<QueueState>,
): Steps => {
  const { queue, maxMessages, freeMessages = 0, maxBytes, rateLimit } = listed;
  const larger =
    maxMessages !== null && isNearlyFull(maxMessages, freeMessages)
      ? `maxMessages=${2 * maxMessages}`
      : `maxBytes=${2 * (maxBytes ?? 0)}`;
  const look = { command: typed("messages", [queue]), does: "look at the messages" };
  switch (problem) {
    case "full":
      return [{ command: typed("queue", [queue], { set: larger }), does: "accept more messages for now" }, look];
    case "paused":
      return [{ command: typed("resume", [queue]), does: "deliver its messages again" }, look];
    case "rate-limit":
      return [
        rateLimit !== undefined && {
          command: typed("change", [queue], { set: `rateLimit=${2 * rateLimit.messages}/${rateLimit.seconds}s` }),
          does: "if its consumers may work faster: raise the limit",
        },
        look,
      ];
    case "push":
      return [
        listed.push?.paused === true && {
          command: typed("queue", [queue], { set: "push.paused=false" }),
          does: "push its messages again",
        },
        look,
      ];
    case "failing": {
      const isRetrying = failing?.state === "delayed";
      const wanted = isRetrying ? { state: "retrying" } : { id: failing?.messageId };
      return [
        { command: typed("messages", [queue], wanted), does: "see what fails, and the whole error" },
        isRetrying && {
          command: typed("run-now", [queue], { all: true }),
          does: "once the cause is fixed: retry at once",
        },
      ];
    }
    case "held":
      return [
        holder === undefined ? seeInDoubt : { command: typed("in-doubt", [holder]), does: "see this transaction" },
      ];
    case "leased": {
      const [session] = bySession(leases).flatMap(([name]) => name ?? []);
      return [
        session !== undefined && {
          command: typed("queue", [queue], { "end-leases": true, session }),
          does: `if it hangs: end its leases, which ${effectOfEnding(leases.filter((one) => one.session === session))}`,
        },
        session !== undefined && {
          command: typed("session", [session]),
          does: "see its transactions, and end it if its client is gone",
        },
        { command: typed("queue", [queue], { "end-leases": true }), does: "take the messages from all consumers" },
        {
          command: typed("messages", [queue], { state: "leased" }),
          does: "see the running jobs, their keys and their progress",
        },
      ];
    }
    case "waiting":
      return [look];
    case "stuck":
      return [
        ...(failing ? stepsForStuck(queue, failing) : []),
        {
          command: typed("messages", [queue], { state: "stuck" }),
          does: "see all stuck messages, and the whole error",
        },
      ];
    case "failed":
      return [seeFailures(queue)];
    case "dead-letters":
      return [{ command: typed("messages", [queue]), does: "see why they failed" }];
    case "store-held":
    case "outbox":
    case "throttled":
    case "priority":
      return [];
  }
};

/** Without `sequences`, ends all leases of the queue, or those of one session. */
export const endLeases = async (
  service: Service,
  name: string,
  sequences: readonly string[],
  session?: string,
): Promise<Report> => {
  const isMeant = (lease: Lease): boolean =>
    sequences.length > 0 ? sequences.includes(lease.sequence) : session === undefined || lease.session === session;
  const leases = (await listLeases(service, name)).filter(isMeant);
  const ended = await endListedLeases(service, name, leases);
  const others = Math.max(sequences.length, leases.length) - ended;
  return {
    data: { ended },
    text: paragraphs(
      `Ended ${counted(ended, "lease")} of ${name}.${ended > 0 ? ` That ${effectOfEnding(leases)}.` : ""}`,
      others > 0 && `${counted(others, "message is", "messages are")} not leased.`,
    ),
    isOpen: ended < sequences.length,
  };
};

/** `changes`: texts like `maxMessages=20`, `leaseSeconds=5m`, `rateLimit=10/1s` and `push.target.url=https://example.com`. */
export const settingsOf = (changes: readonly string[]): Partial<QueueSettings> => {
  const settings = Object.create(null);
  for (const change of changes) {
    const [, path = "", name, value] =
      /^((?:push\.(?:target\.)?|history\.)?)([\w-]+)\s*=\s*(.+)$/.exec(change.trim()) ?? [];
    // Options are written as `max-deliveries`, so people write settings like that, too.
    const setting = name?.replaceAll(/(?<=[a-z])[-_]([a-z])/g, (_, letter: string) => letter.toUpperCase());
    if (setting === undefined || value === undefined) throw new Failure([`--set needs SETTING=VALUE, not "${change}"`]);
    const isText = path === "push.target." || (value !== "null" && changeBody.safeParse({ [setting]: value }).success);
    let parent = settings;
    for (const part of path.match(/\w+/g) ?? []) {
      parent[part] = { ...parent[part] };
      parent = parent[part];
    }
    const earlier: unknown = parent[setting];
    parent[setting] = !isText && /^(0|[1-9]\d*|true|false|null)$/.test(value) ? JSON.parse(value) : value;
    if (setting === "rateLimit" && value !== "null") parent[setting] = rateLimitOf(value);
    if (setting === "history" && value !== "null") parent[setting] = { ...historyOf(value), ...Object(earlier) };
    if (setting.endsWith("Seconds") && typeof parent[setting] === "string") parent[setting] = timeOf(setting, value);
  }
  if (settings.history && !("doneSeconds" in settings.history && "failedSeconds" in settings.history)) {
    throw new Failure([
      "history is set as a whole: add --set history=all or --set history=failures, or give both of its times",
    ]);
  }
  return { ...settings };
};

const timeOf = (setting: string, text: string): number => {
  if (millisecondsIn(text) !== undefined) return Number(inUnit(text, "seconds"));
  throw new Failure([`${setting} can't be "${text}": give whole seconds, or ${TIME_SHAPE}`]);
};

const historyOf = (text: string): object => {
  if (isHistoryMode(text)) return historyByMode[text];
  throw new Failure([`history can't be "${text}": give all, failures, off, or null for the default of the service`]);
};

const rateLimitOf = (text: string): QueueSettings["rateLimit"] => {
  const [, messages, window = ""] = /^(\d+)\s*(?:\/|per\b)\s*(.+)$/i.exec(text) ?? [];
  const seconds = Number(millisecondsIn(/^[\d.]/.test(window) ? window : `1${window}`)) / 1_000;
  // Rounding to whole seconds would silently make another rate.
  if (!Number.isInteger(seconds)) {
    throw new Failure([
      `rateLimit needs a whole number of messages in a time of whole seconds, such as 10/1s or 500/15m, not "${text}"`,
    ]);
  }
  return { messages: Number(messages), seconds };
};

const settingText = (value: unknown): string => (typeof value === "string" ? value : JSON.stringify(value ?? null));

export const changeQueue = async (service: Service, name: string, changes: readonly string[]): Promise<Report> => {
  const body = settingsOf(changes);
  const after: Queue = { queue: name, ...(await queueOf(service, name).change(body)) };
  const all: Readonly<Record<string, unknown>> = { ...unusedSettings, ...after };
  return {
    data: after,
    text: [
      ...Object.keys(body).map((setting) => `${name}: ${setting} is now ${printableLine(settingText(all[setting]))}\n`),
      ...("maxMessages" in body || "maxBytes" in body
        ? ["If no consumer takes the messages, this only gains time.\n"]
        : []),
    ].join(""),
  };
};
