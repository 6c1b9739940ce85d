import type { Message, MessagePage, Purged, QueueWithStats } from "../../client/src/api.ts";
import { withQuery } from "../../client/src/query.ts";
import { redriveToEnd } from "../../client/src/queues/continued.ts";
import {
  deadLetterQueuesOf,
  type Query,
  redriveMatching,
  runMatchingNow,
  wholeSummary,
} from "../../client/src/queues/matching.ts";
import { effectOfEnding, waitingGroup } from "../../shared/diagnosis/attempts.ts";
import { bodyLine, countsLine, messageState, whyDead } from "../../shared/diagnosis/descriptions.ts";
import { purgeRunning } from "../../shared/diagnosis/diagnosis.ts";
import { failureLine, findDeadLetters, lastErrorOf } from "../../shared/diagnosis/failing.ts";
import { firstPage } from "../../shared/diagnosis/pages.ts";
import { queuePath } from "../../shared/diagnosis/paths.ts";
import { progressLine } from "../../shared/diagnosis/progress.ts";
import { age, counted, oneLine } from "../../shared/diagnosis/words.ts";
import { flagsOf } from "../filter.ts";
import { printableLine } from "../output.ts";
import { paragraphs, type Report, type Steps } from "../service/report.ts";
import type { Service } from "../service/service.ts";
import { queueOf } from "../service/service.ts";
import { typed } from "../service/typed.ts";
import { tableOfRows } from "../text-table.ts";

export interface Wanted {
  /** Finds messages in any state; without it or `state`, only available ones are listed. */
  readonly id?: string | undefined;
  readonly state?: string | undefined;
  readonly after?: string | undefined;
  readonly limit?: string | undefined;
  readonly where?: Query | undefined;
}

/** Reads messages without taking them. */
export const showMessages = async (service: Service, queue: string, wanted: Wanted): Promise<Report> => {
  const { id, state, after, limit = "20", where } = wanted;
  const filter = { ...where, ...(id !== undefined && { messageId: id }), ...(state !== undefined && { state }) };
  const summary = where && (await wholeSummary(service, `${queuePath(queue)}/messages/summary`, filter));
  const path = withQuery(`${queuePath(queue)}/messages`, { limit, ...filter, after });
  const page = await firstPage<MessagePage>(service, path, (one) => one.messages);
  const report =
    page.messages.length === 0
      ? await nothingFound(service, queue, page, wanted)
      : reportOf(service, queue, page, wanted);
  if (summary === undefined) return report;
  const { count } = summary;
  const text = paragraphs(count > 0 && `${counted(count, "message matches", "messages match")}.`, report.text);
  return { ...report, data: { ...report.data, count }, text };
};

const reportOf = (service: Service, queue: string, page: MessagePage, wanted: Wanted): Report => {
  const { messages, cursor } = page;
  return {
    data: page,
    text: paragraphs(
      messageTable(messages, messageState, service.nowMs()),
      wholeError(messages, service.nowMs()),
      cursor !== undefined && `There may be more: ${commandFor(queue, { ...wanted, after: cursor })}`,
    ),
    next: stepsFor(queue, wanted, messages),
  };
};

/** Of the first message that has one. Its lines are marked, so that none can pass for the command's own. */
export const wholeError = (messages: readonly Omit<Message, "state">[], nowMs: number): string => {
  const message = messages.find((one) => lastErrorOf(one) !== undefined);
  const failure = message && lastErrorOf(message);
  if (message === undefined || failure === undefined) return "";
  const { sequence } = message;
  const { reason, deliveryCount, failedAt } = failure;
  const lines = reason.split(/\r?\n/).map((line) => `  | ${line}`);
  return [`Delivery ${deliveryCount} of message ${sequence} failed ${age(failedAt, nowMs)} ago:`, ...lines].join("\n");
};

const commandFor = (queue: string, { id, state, after, limit, where }: Wanted, json?: true): string =>
  typed("messages", [queue], { id, state, ...flagsOf(where), after, limit, json });

const nothingFound = async (service: Service, queue: string, data: MessagePage, wanted: Wanted): Promise<Report> => {
  const { id, state, where } = wanted;
  if (id !== undefined && state === undefined && where === undefined) return notOnQueue(service, queue, data, id);
  const { stats }: QueueWithStats = await service.call("GET", queuePath(queue));
  const isEmpty = stats.available === "0" && stats.leased === "0" && stats.held === "0";
  return {
    data,
    text: `${queue} has no ${state ?? "available"} message${id === undefined ? "" : " with this id"}${where ? " that matches" : ""}${isEmpty ? "" : `: ${countsLine(stats)}`}.`,
    next: [
      Number(stats.delayed) > 0 && {
        command: typed("messages", [queue], { state: "delayed", ...flagsOf(where) }),
        does: "see the delayed ones",
      },
      !isEmpty && { command: typed("queue", [queue]), does: "see who has them" },
      stats.deadLettered !== "0" && { command: typed("failures", [queue]), does: "see its failed jobs" },
    ],
  };
};

/** The message may have become a dead letter. */
const notOnQueue = async (service: Service, queue: string, data: MessagePage, id: string): Promise<Report> => {
  const source = await service.call<QueueWithStats>("GET", queuePath(queue));
  const missing = `${queue} has no message with the messageId ${printableLine(id)}`;
  const found = await findDeadLetters(service, source, id);
  if (found === undefined) {
    const searched = deadLetterQueuesOf(source).join(" or ");
    return { data, text: `${missing}${searched && `, and no such dead letter in ${searched}`}.\n` };
  }
  const { deadLetterQueue, messages } = found;
  const report = reportOf(service, deadLetterQueue, { messages }, { id });
  return {
    ...report,
    // Not in `messages`: a script would use their sequences on the wrong queue.
    data: { ...data, deadLetterQueue, deadLetters: messages },
    text: paragraphs(`${missing}. It is a dead letter in ${deadLetterQueue}:`, report.text),
  };
};

const withProgress = (
  state: string,
  { progress, progressAt }: Pick<Message, "progress" | "progressAt">,
  nowMs: number,
): string => {
  if (progress === undefined) return state;
  const changed = progressAt === undefined ? "" : `, changed ${age(progressAt, nowMs)} ago`;
  return `${state}, progress ${progressLine(progress)}${changed}`;
};

export const messageTable = <Row extends Omit<Message, "state"> & { readonly queue?: string }>(
  messages: readonly Row[],
  stateOf: (message: Row, nowMs: number) => string,
  nowMs: number,
): string =>
  tableOfRows(messages, {
    queue: ({ queue }) => queue,
    sequence: ({ sequence }) => sequence,
    id: ({ messageId }) => oneLine(messageId, 40),
    age: ({ enqueuedAt }) => age(enqueuedAt, nowMs),
    key: ({ key }) => key && oneLine(key, 40),
    tenant: ({ tenant }) => tenant && oneLine(tenant, 40),
    priority: ({ priority }) => priority?.toString(),
    state: (one) => ("state" in one || one.stuck ? withProgress(stateOf(one, nowMs), one, nowMs) : undefined),
    from: ({ queue, deadLetter }) => (queue ? undefined : deadLetter?.queue),
    why: (one) => (one.queue ? undefined : one.deadLetter && whyDead(one)[1]),
    "last error": (one) => (one.lastFailure ?? one.stuck) && failureLine(one, 60),
    // A body has what is left of a wide terminal.
    body: (one) => bodyLine(one, 60),
  });

export const stepsForStuck = (queue: string, job: Message): Steps => [
  job.state === "delayed" && {
    command: typed("run-now", [queue, job.sequence]),
    does: "once the cause is fixed: retry this stuck message at once",
  },
  {
    command: typed("purge", [queue, job.sequence], { state: "stuck" }),
    does: `delete it${waitingGroup(job) ? `, so that the group ${waitingGroup(job)} goes on without it` : ""}`,
  },
];

const stepsFor = (queue: string, wanted: Wanted, messages: readonly Message[]): Steps => {
  const [first] = messages;
  if (first === undefined) return [];
  const { sequence, deadLetter, state, xid } = first;
  if (state === "leased") {
    return [
      {
        command: typed("queue", [queue, sequence], { "end-leases": true }),
        does: `end its lease, which ${effectOfEnding([first])}`,
      },
      { command: typed("purge", [queue, sequence], { state }), does: "if it always hangs: delete it" },
    ];
  }
  if (xid !== undefined) return [{ command: typed("in-doubt", [xid]), does: "see this transaction" }];
  if (first.stuck) return stepsForStuck(queue, first);
  const isDelayed = state === "delayed";
  return [
    { command: commandFor(queue, wanted, true), does: "see the whole messages" },
    isDelayed && { command: typed("run-now", [queue, sequence]), does: `deliver message ${sequence} at once` },
    isDelayed && { command: typed("purge", [queue, sequence], { state }), does: `delete message ${sequence}` },
    deadLetter && {
      command: typed("redrive", [queue, sequence]),
      does: `once the cause is fixed: back to ${deadLetter.queue}`,
    },
    deadLetter && { command: typed("purge", [queue, sequence]), does: `delete message ${sequence}` },
  ];
};

/** Without `sequences` or `where`, all available messages. Without `to`, each returns to the queue that it came from. */
export const redrive = async (
  service: Service,
  queue: string,
  sequences: readonly string[],
  to: string | undefined,
  where?: Query,
): Promise<Report> => {
  const body = { ...(to !== undefined && { to }), ...(sequences.length > 0 && { sequences }) };
  const redriven = where
    ? { ...(await redriveMatching(service, queuePath(queue), where, body)), more: false }
    : await redriveToEnd((one) => service.call("POST", `${queuePath(queue)}/redrive`, one), body);
  const isMissing = !redriven.more && redriven.redriven + redriven.left < sequences.length;
  return {
    data: redriven,
    text: paragraphs(
      `Moved ${counted(redriven.redriven, "message")} from ${queue} ${to === undefined ? "back" : `to ${to}`}.`,
      redriven.left > 0 &&
        `${counted(redriven.left, "message")} stayed. A delayed or retrying one needs run-now first. Otherwise, ${
          to === undefined
            ? "the queue they came from is deleted or full. To use another: --to QUEUE"
            : `${to} is full, or a message of their group is delayed, leased or held. Type the command again later.`
        }`,
      isMissing && notAvailable(sequences.length - redriven.redriven - redriven.left),
      redriven.more && goOn,
    ),
    next: [
      (where !== undefined || redriven.left + sequences.length === 0) &&
        redriven.redriven === 0 && {
          command: typed("failures", [queue]),
          does: "see what has failed, and where it is",
        },
    ],
    isOpen: redriven.left > 0 || redriven.more || isMissing,
  };
};

/** Without `sequences` or `where`, ends the delays of all messages that wait for a retry. */
export const runNow = async (
  service: Service,
  name: string,
  sequences: readonly string[],
  where: Query = {},
): Promise<Report> => {
  const ended =
    sequences.length > 0
      ? await queueOf(service, name).runNow(sequences)
      : await runMatchingNow(service, queuePath(name), where);
  const others = sequences.length - ended;
  return {
    data: { ended },
    text: paragraphs(
      `Ended ${counted(ended, "delay")} of ${name}.${ended > 0 ? " Consumers can have the messages now, each in the order of its group." : ""}`,
      others > 0 && `${counted(others, "message is", "messages are")} not delayed.`,
    ),
    isOpen: others > 0,
  };
};

export const PURGED_STATES = ["available", "retrying", "delayed", "stuck", "leased"] as const;

/** Without `sequences` or `where`, deletes all messages in this state, by default the available ones. */
export const purge = async (
  service: Service,
  queue: string,
  sequences: readonly string[],
  state: (typeof PURGED_STATES)[number] | undefined,
  where?: Query,
): Promise<Report> => {
  const purged =
    state === "leased"
      ? await purgeRunning(service, queue, sequences)
      : await queueOf(service, queue).purge(sequences.length > 0 ? sequences : where && { where }, state && { state });
  const isMissing = purged < sequences.length;
  return {
    data: { purged, more: false } satisfies Purged,
    text: paragraphs(
      `Deleted ${counted(purged, "message")} of ${queue}.`,
      isMissing &&
        (state !== undefined && state !== "available"
          ? `${counted(sequences.length - purged, "message is", "messages are")} not ${state}${state === "stuck" ? ", or running now" : ""}.`
          : `${notAvailable(sequences.length - purged)} A delayed one needs --state delayed.`),
    ),
    isOpen: isMissing,
  };
};

const goOn = "The time was too short for all: type the command again.";

const notAvailable = (count: number): string =>
  `${counted(count, "message is", "messages are")} not available: leased, held by a transaction, or gone.`;
