import type { KeyedMessages } from "../../client/src/api.ts";
import { QueueKeys } from "../../client/src/queues/keys.ts";
import { REASON_LENGTH } from "../../client/src/sending/limits.ts";
import { CANCEL_MEANINGS, keyedState, OUTCOME_MEANINGS } from "../../shared/diagnosis/descriptions.ts";
import { checkedName } from "../../shared/diagnosis/paths.ts";
import { counted, oneLine } from "../../shared/diagnosis/words.ts";
import { facts, paragraphs, type Report, type Steps } from "../service/report.ts";
import type { Service } from "../service/service.ts";
import { typed } from "../service/typed.ts";
import { messageTable, wholeError } from "./list-redrive-purge.ts";

/** `cairn messages --message-key`. */
export const showKey = async (service: Service, queue: string, key: string): Promise<Report> => {
  const all = await keysOf(service, queue).list(key);
  const nowMs = service.nowMs();
  return {
    // Apart, because a script would use the sequences of dead letters on the wrong queue.
    data: {
      messages: all.filter((message) => message.queue === queue),
      deadLetters: all.filter((message) => message.queue !== queue),
    },
    text:
      all.length === 0
        ? paragraphs(
            `No message that was sent to ${queue} has the key ${oneLine(key, 255)}.`,
            "For a dead letter, name the queue that it came from. For a timer, use cairn timer show.",
          )
        : paragraphs(messageTable(all, keyedState, nowMs), wholeError(all, nowMs)),
    next: all.flatMap((message) => stepsFor(message, key)),
  };
};

/** `cairn purge --message-key`. */
export const purgeKey = async (service: Service, queue: string, key: string): Promise<Report> => {
  const purged = await keysOf(service, queue).remove(key);
  return {
    data: { purged, more: false },
    text: paragraphs(
      `Deleted ${counted(purged, "message")} of ${queue}.`,
      purged === 0 &&
        "No message with this key waits. A dead letter stays. For a running job, use cairn cancel, and for a timer, cairn timer cancel.",
    ),
    isOpen: purged === 0,
  };
};

/** `cairn cancel`. */
export const cancelKey = async (service: Service, queue: string, key: string): Promise<Report> => {
  const result = await keysOf(service, queue).cancel(key);
  return {
    data: { result },
    text: CANCEL_MEANINGS[result],
    next: [
      { command: typed("outcome", [queue, key], { wait: "1m" }), does: "wait for the end of its last job" },
      result === "none" && {
        command: typed("timer cancel", [queue, key]),
        does: "if the key is a timer's: cancel that",
      },
    ],
    isOpen: result !== "cancelled",
  };
};

/** `cairn outcome`. */
export const showOutcome = async (
  service: Service,
  queue: string,
  key: string,
  waitSeconds: number,
): Promise<Report> => {
  const outcome = await keysOf(service, queue).outcome(key, { waitSeconds });
  const { state, cancelled, progress, value, reason } = outcome;
  return {
    data: outcome,
    text: facts([
      ["state", `${state}: ${cancelled ? "it was cancelled" : OUTCOME_MEANINGS[state]}`],
      progress !== undefined && ["progress", JSON.stringify(progress)],
      value !== undefined && ["value", JSON.stringify(value)],
      reason !== undefined && !cancelled && ["reason", oneLine(reason, REASON_LENGTH)],
    ]),
    next: [
      (state === "pending" || (state === "failed" && !cancelled)) && {
        command: typed("messages", [queue], { "message-key": key }),
        does: "see its message",
      },
    ],
    isOpen: state !== "done",
  };
};

export const keysOf = ({ cairn }: Service, queue: string): QueueKeys =>
  new QueueKeys(cairn.connection, checkedName("a queue", queue));

const stepsFor = (
  { queue, sequence, state, availableAt, cancelled }: KeyedMessages["messages"][number],
  key: string,
): Steps => [
  state === "dead" && { command: typed("redrive", [queue, sequence]), does: "once the cause is fixed: run it again" },
  state === "running" &&
    !cancelled && { command: typed("cancel", [queue, key]), does: "stop it, and delete those that wait" },
  state === "waiting" && { command: typed("why", [queue, sequence]), does: `see what message ${sequence} waits for` },
  availableAt !== undefined && {
    command: typed("run-now", [queue, sequence]),
    does: `deliver message ${sequence} at once`,
  },
  state !== "dead" &&
    state !== "running" && { command: typed("purge", [queue], { "message-key": key }), does: "delete those that wait" },
];
