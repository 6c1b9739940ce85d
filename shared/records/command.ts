/**
 * Pending commands and completions. `README.md` in this folder describes their attributes. A command's payload has the
 * request, as JSON, as its first message; the messages of the request follow.
 */
import type { LockSet, Progress, ReplyTo, Request } from "../domain/command.ts";
import { REMEMBERED_SECONDS, SESSION_REMEMBERED_SECONDS } from "../domain/limits.ts";
import type { Payload, SettleOutcome } from "../domain/message-batch.ts";
import { expiryAttributes } from "./expiring.ts";
import { bytes, integer, integerOrZero, isMap, json, map, oneOf, text } from "./item-reader.ts";
import { appliedKey, commandKey, commandListKey, commandPrefix, completionKey, completionPrefix } from "./keys.ts";
import { payloadItem, readPayload } from "./payload.ts";
import {
  attributes,
  type Item,
  mustExist,
  mustHaveExpired,
  mustNotExist,
  put,
  remove,
  update,
  type Value,
  type Write,
} from "./write.ts";

/** A pending command. The request and its messages are in the payload. */
export interface StoredCommand {
  readonly session: string;
  /** The epoch that sent the command. It is executed even if the session has a newer epoch. */
  readonly epoch: number;
  readonly id: number;
  /** 0 if the record lacks it. */
  readonly storedAtMs: number;
  readonly replyTo: ReplyTo;
  readonly kind: Request["kind"];
  /** Locks that are known from the request alone. */
  readonly locks: LockSet;
  readonly payload: Payload;
  /** `answer` is compressed. */
  readonly progress: Omit<Progress, "answer"> & { readonly answer?: Uint8Array };
}

export const putCommand = ({ locks, ...command }: Omit<StoredCommand, "progress">): Write => {
  const item = {
    ep: command.epoch,
    at: command.storedAtMs,
    au: command.replyTo,
    k: command.kind,
    l: JSON.stringify([locks.queues, locks.names, locks.routes, locks.changes]),
    ...payloadItem(command.payload),
    ...(command.kind === "settle" && { o: {} }),
  };
  return put(commandKey(command.session, command.id), item, mustNotExist);
};

/** Lists the session for the recovery job. */
export const indexPendingSession = (session: string): Write => put(commandListKey(session), {});

export const unindexSession = (session: string): Write => remove(commandListKey(session));

type CommandRef = Pick<StoredCommand, "session" | "id">;

/** The command is pending, and no worker has saved its answer. */
const isUndecided = [mustExist, { is: "lacks", path: ["a"] }] as const;

/**
 * Deletes the command in the transaction that applies its effect, or after it, so that no other worker can repeat it.
 * Unless `isDecided`, it also fails if another worker has saved an answer.
 */
export const completeCommand = ({ session, id }: CommandRef, isDecided: boolean): Write =>
  remove(commandKey(session, id), ...(isDecided ? [mustExist] : isUndecided));

/**
 * Saves the answer of an enqueue that is not finished: its branch is not applied yet, or its transient messages are not
 * sent.
 */
export const saveAnswer = ({ session, id }: CommandRef, answer: Uint8Array, branch: string | undefined): Write => {
  const set = attributes<Value>({ a: answer, ...(branch !== undefined && { x: branch }) });
  return update(commandKey(session, id), { set }, ...isUndecided);
};

/** Saves the outcomes of the deliveries of one batch. */
export const saveOutcomes = ({ session, id }: CommandRef, batch: string, outcomes: readonly SettleOutcome[]): Write => {
  const path = ["o", batch] as const;
  return update(commandKey(session, id), { set: [[path, outcomes.join(",")]] }, mustExist, { is: "lacks", path });
};

/** Only needs the key, so it also works for an unreadable record. */
export const commandIdOf = (item: Item): number => Number(text(item, "sk").slice(commandPrefix.length));

export const readCommand = (item: Item): StoredCommand => {
  const [queues = [], names = [], routes = [], changes = []] = json(item, "l") as string[][];
  return {
    session: text(item, "pk").slice("SESSION#".length),
    id: commandIdOf(item),
    epoch: integer(item, "ep"),
    storedAtMs: integerOrZero(item, "at"),
    replyTo: oneOf(item, "au", ["session", "call", "nobody"]),
    kind: text(item, "k") as Request["kind"],
    locks: { queues, names, routes, changes },
    payload: readPayload(item),
    progress: {
      ...("a" in item && { answer: bytes(item, "a") }),
      ...("x" in item && { branch: text(item, "x") }),
      ...(isMap(item.o) && { outcomes: outcomesOf(item) }),
    },
  };
};

const outcomesOf = (item: Item): Readonly<Record<string, readonly SettleOutcome[]>> =>
  Object.fromEntries(
    Object.entries(map(item, "o")).map(([batch, outcomes]) => [batch, String(outcomes).split(",") as SettleOutcome[]]),
  );

/** Stores the compressed result of a command. `c` is set if only the waiting call needs it. */
export const putCompletion = (
  { session, id, replyTo }: CommandRef & Pick<StoredCommand, "replyTo">,
  outcome: Uint8Array,
  nowMs: number,
): Write => {
  // A call may be retried for a day. A session may be resumed as long as it is remembered.
  const seconds = replyTo === "call" ? REMEMBERED_SECONDS : SESSION_REMEMBERED_SECONDS;
  const item = { r: outcome, ...(replyTo === "call" && { c: true }), ...expiryAttributes(nowMs, seconds) };
  return put(completionKey(session, id), item);
};

/** Only needs the key, so it also works for an unreadable record. */
export const completionIdOf = (item: Item): number => Number(text(item, "sk").slice(completionPrefix.length));

/** `outcome` is compressed. */
export const readCompletion = (item: Item) => ({
  id: completionIdOf(item),
  outcome: bytes(item, "r"),
  isForOneCall: item.c === true,
});

/** Marks messages of the command queue as applied, whatever the result. */
export const putApplied = (id: string, nowMs: number): Write =>
  put(appliedKey(id), expiryAttributes(nowMs), mustHaveExpired(nowMs));
