/**
 * A job has one identity, by which the redo log names it. No retry, dead letter, redrive or restore changes it. Neither a sequence nor a
 * `messageId` would do: a restored store uses its sequences again, and a sender may give one id to many jobs.
 *
 * The identity is a digest of the job's first queue and its mark, so each copy of a publish has its own. Most marks cost no stored byte,
 * because they are the id that Cairn generates, or a timer's key and time. A job that leaves its first queue takes the digest with it.
 */
import { hash } from "node:crypto";
import type { Message, Properties } from "./message.ts";
import { type MessageBatch, messageIdOf } from "./message-batch.ts";
import { firedMessage, SCHEDULED_HEADER, TIMER_HEADER, type Timer } from "./timer.ts";

/** Where a message is stored. */
export interface Place {
  readonly queue: string;
  /** The given or the generated one. */
  readonly messageId: string;
  readonly enqueuedAtMs: number;
}

export const placeOf = ({ properties }: Message, batch: MessageBatch, index: number): Place => ({
  queue: batch.key.name,
  messageId: properties.messageId ?? messageIdOf(batch.messageIdBase, index),
  enqueuedAtMs: batch.createdAtMs,
});

export const identityOf = (message: Message, place: Place): string => {
  const { identity, mark, deadLetter } = message.properties;
  if (identity !== undefined) return identity;
  const parts = mark === undefined ? impliedMark(message, place) : [mark, ""];
  return hash("sha256", [deadLetter?.queue ?? place.queue, ...parts].join("\n")).slice(0, 20);
};

export const identityAt = (message: Message, batch: MessageBatch, index: number): string =>
  identityOf(message, placeOf(message, batch, index));

type Sent = { readonly [Name in "mark" | "messageId" | "headers"]?: Properties[Name] | undefined };

/** Of a message in the redo log, when it has reached this queue. */
export const identityOfSent = (queue: string, { mark, messageId = "", headers = {} }: Sent): string => {
  const properties = { ...BODILESS.properties, headers, ...(mark !== undefined && { mark }) };
  return identityOf({ ...BODILESS, properties }, { queue, messageId, enqueuedAtMs: 0 });
};

/** Stands for a message whose payload is missing. Most have no mark in it. */
export const BODILESS: Message = {
  body: new Uint8Array(),
  properties: { bodyEncoding: "utf8", deliveryMode: "persistent" },
};

/** The message as it moves to another queue. */
export const withIdentity = (message: Message, place: Place): Message => {
  const { mark: _, ...kept } = message.properties;
  return {
    body: message.body,
    properties: { ...kept, messageId: place.messageId, identity: identityOf(message, place) },
  };
};

/** Gives a message a mark unless it has one. */
const withMark = (message: Message, mark: string): Message => {
  const { properties } = message;
  const isMarked = (properties.identity ?? properties.mark ?? properties.headers?.[FORMER_MARK]) !== undefined;
  return isMarked ? message : { ...message, properties: { ...properties, mark } };
};

/** Marks a new message only if its sender has set what would otherwise stand for its mark. */
export const markedIfNeeded = (message: Message, mark: string): Message => {
  const { messageId, headers } = message.properties;
  return (messageId ?? headers?.[TIMER_HEADER]) === undefined ? message : withMark(message, mark);
};

/** The job of a timer for this time. A final job comes at no fixed time, so it is marked by its cohort. */
export const jobOfTimer = ({ message, cohort }: Timer, key: string, atMs: number): Message =>
  firedMessage(cohort === undefined ? message : withMark(message, JSON.stringify([cohort.id, key])), key, atMs);

/** Gives a message an id and a mark that don't depend on where it will be stored. */
export const withMessageId = (message: Message, id: string): Message => {
  const { body, properties } = withMark(message, id);
  return { body, properties: { messageId: id, ...properties } };
};

/** Version 0.10 kept the mark in this header. */
const FORMER_MARK = "cairn-job";
const GENERATED_ID = /^([\w-]{12}|[\w-]{22})-\d+$/;

/** The first and the last case are only for the jobs and the logs of version 0.10 and earlier, whose names must stay as they are. */
const impliedMark = ({ properties }: Message, { messageId, enqueuedAtMs }: Place): readonly unknown[] => {
  const { headers = {}, deadLetter, firstEnqueuedAtMs } = properties;
  if (headers[FORMER_MARK] !== undefined) return [messageId, headers[FORMER_MARK]];
  if (headers[TIMER_HEADER] !== undefined) return [headers[TIMER_HEADER], headers[SCHEDULED_HEADER]];
  if (GENERATED_ID.test(messageId)) return [messageId, ""];
  return [messageId, new Date((deadLetter && firstEnqueuedAtMs) ?? enqueuedAtMs).toISOString()];
};
