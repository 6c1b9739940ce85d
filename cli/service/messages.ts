import type { Message, MessagePage, Purged, QueueWithStats, Redriven } from "../../client/src/api.ts";
import { textTable } from "../text-table.ts";
import { messageState, whyDead } from "./descriptions.ts";
import { firstPage } from "./pages.ts";
import { queueOf, queuePath } from "./paths.ts";
import { age, counted, oneLine, paragraphs, type Report, type Steps } from "./report.ts";
import type { Service } from "./service.ts";
import { typed } from "./typed.ts";

export interface Wanted {
  /** Finds messages in any state; without it, only available ones are listed. */
  readonly id?: string | undefined;
  readonly after?: string | undefined;
  readonly limit?: string | undefined;
}

/** Reads messages without taking them. */
export const showMessages = async (service: Service, queue: string, wanted: Wanted): Promise<Report> => {
  const { id, after, limit = "20" } = wanted;
  const query = new URLSearchParams({
    limit,
    ...(id !== undefined && { messageId: id }),
    ...(after !== undefined && { after }),
  });
  const path = `${queuePath(queue)}/messages?${query}`;
  const page = await firstPage<MessagePage>(service, path, (one) => one.messages);
  const { messages, cursor } = page;
  if (messages.length === 0) return nothingFound(service, queue, page, id);
  return {
    data: page,
    text: paragraphs(
      textTable(rowsOf(messages, service.nowMs())),
      cursor !== undefined && `There may be more: ${commandFor(queue, { ...wanted, after: cursor })}`,
    ),
    next: stepsFor(queue, wanted, messages),
  };
};

const commandFor = (queue: string, { id, after, limit }: Wanted, json?: true): string =>
  typed("messages", [queue], { id, after, limit, json });

const nothingFound = async (service: Service, queue: string, data: MessagePage, id?: string): Promise<Report> => {
  if (id !== undefined) return { data, text: `${queue} has no message with the messageId ${id}.\n` };
  const { stats }: QueueWithStats = await service.call("GET", queuePath(queue));
  const isEmpty = stats.leased === "0" && stats.held === "0";
  const others = isEmpty ? "" : `: ${stats.leased} leased or delayed, ${stats.held} held by transactions`;
  return {
    data,
    text: `${queue} has no available message${others}.`,
    next: [!isEmpty && { command: typed("queue", [queue]), does: "see who has them" }],
  };
};

/** A body has what is left of a wide terminal. */
const BODY_WIDTH = 60;

const rowsOf = (messages: readonly Message[], nowMs: number): readonly (readonly string[])[] => {
  const isDead = messages.some(({ deadLetter }) => deadLetter !== undefined);
  const hasState = messages.some(({ state }) => state !== undefined);
  const head = ["sequence", "id", "age", ...(hasState ? ["state"] : []), ...(isDead ? ["from", "why"] : []), "body"];
  return [
    head,
    ...messages.map((message) => [
      message.sequence,
      oneLine(message.messageId, 40),
      age(message.enqueuedAt, nowMs),
      ...(hasState ? [messageState(message, nowMs)] : []),
      ...(isDead ? whyDead(message) : []),
      message.bodyEncoding === "utf8"
        ? oneLine(message.body, BODY_WIDTH)
        : `(binary) ${oneLine(message.body, BODY_WIDTH)}`,
    ]),
  ];
};

const stepsFor = (queue: string, wanted: Wanted, messages: readonly Message[]): Steps => {
  const [{ sequence, deadLetter, state, xid } = { sequence: "" }] = messages;
  if (state === "leased")
    return [{ command: typed("queue", [queue, sequence], { "end-leases": true }), does: "give it to other consumers" }];
  if (xid !== undefined) return [{ command: typed("in-doubt", [xid]), does: "see this transaction" }];
  return [
    { command: commandFor(queue, wanted, true), does: "see the whole messages" },
    deadLetter && {
      command: typed("redrive", [queue, sequence]),
      does: `once the cause is fixed: back to ${deadLetter.queue}`,
    },
    deadLetter && { command: typed("purge", [queue, sequence]), does: `delete message ${sequence}` },
  ];
};

/** Without `sequences`, all available messages. Without `to`, each returns to the queue that it came from. */
export const redrive = async (
  service: Service,
  queue: string,
  sequences: readonly string[],
  to: string | undefined,
): Promise<Report> => {
  const body = { ...(to !== undefined && { to }), ...(sequences.length > 0 && { sequences }) };
  const redriven: Redriven = await service.call("POST", `${queuePath(queue)}/redrive`, body);
  const isMissing = !redriven.more && redriven.redriven + redriven.left < sequences.length;
  return {
    data: redriven,
    text: paragraphs(
      `Moved ${counted(redriven.redriven, "message")} from ${queue} ${to === undefined ? "back" : `to ${to}`}.`,
      redriven.left > 0 &&
        `${counted(redriven.left, "message")} stayed: the queue they came from is deleted or full. To use another: --to QUEUE`,
      isMissing && notAvailable(sequences.length - redriven.redriven - redriven.left),
      redriven.more && goOn,
    ),
    isOpen: redriven.left > 0 || redriven.more || isMissing,
  };
};

/** Without `sequences`, deletes all available messages. */
export const purge = async (service: Service, queue: string, sequences: readonly string[]): Promise<Report> => {
  const purged = await queueOf(service, queue).purge(sequences.length > 0 ? sequences : undefined);
  const isMissing = purged < sequences.length;
  return {
    data: { purged, more: false } satisfies Purged,
    text: paragraphs(
      `Deleted ${counted(purged, "message")} of ${queue}.`,
      isMissing && notAvailable(sequences.length - purged),
    ),
    isOpen: isMissing,
  };
};

const goOn = "The time was too short for all: type the command again.";

const notAvailable = (count: number): string =>
  `${counted(count, "message is", "messages are")} not available: leased, held by a transaction, or gone.`;
