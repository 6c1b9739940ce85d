import { randomUUID } from "node:crypto";
import { inspect } from "node:util";
import type { StandardSchemaV1 } from "@standard-schema/spec";
import type { KeyedMessages, Removed } from "../api.ts";
import { messageOf } from "../errors.ts";
import type { CallOptions, Connection } from "../http/connection.ts";
import { refuseIfOlderForKeyRoute } from "../http/older-service.ts";
import { fieldsOf, type Message } from "../message.ts";
import { decodeBody, validate } from "../sending/encoding.ts";
import { isShortText } from "../sending/limits.ts";

type Form = KeyedMessages["messages"][number];

/**
 * The message of a key, which `find` has read without taking it.
 *
 * @example
 * import { Cairn, type FoundMessage } from "cairn-client";
 *
 * const status = (job?: FoundMessage) => job?.lastFailure?.reason ?? job?.state ?? "done";
 * console.log(status(await new Cairn().queue("orders").find("order:17")));
 */
export interface FoundMessage<T = unknown> extends Omit<Message<T>, "deliveryId" | "lastDelivery" | "signal"> {
  /** A consumer or a transaction has a `running` message. A `dead` one is on the dead-letter queue. */
  readonly state: "running" | "retrying" | "waiting" | "delayed" | "dead";
  /** The queue that has it now. */
  readonly queue: string;
  /** Its place in that queue, for `runNow` and `purge`. */
  readonly sequence: string;
  /** The number of deliveries so far. */
  readonly deliveryCount: number;
  /** When its delay, or its wait for a retry, ends. */
  readonly availableAt?: Date;
  /** Why its last delivery has failed. */
  readonly lastFailure?: Form["lastFailure"];
}

/** The calls for the message keys of one queue. */
export class QueueKeys {
  readonly #connection: Connection;
  readonly #queue: string;

  constructor(connection: Connection, queue: string) {
    this.#connection = connection;
    this.#queue = queue;
  }

  /** The preferred one comes first. */
  async list(key: string): Promise<readonly Form[]> {
    return (await this.#call<KeyedMessages>("GET", key)).messages;
  }

  async find<T>(key: string, schema: StandardSchemaV1<unknown, T> | undefined): Promise<FoundMessage<T> | undefined> {
    const [form] = await this.list(key);
    if (form === undefined) return undefined;
    const { state, queue, sequence, deliveryCount, availableAt, lastFailure = failureOfDead(form) } = form;
    return {
      body: await bodyOf(form, schema),
      ...fieldsOf(form),
      ...{ state, queue, sequence, deliveryCount },
      ...(availableAt !== undefined && { availableAt: new Date(availableAt) }),
      ...(lastFailure !== undefined && { lastFailure }),
    };
  }

  async remove(key: string): Promise<number> {
    // Without this header, a call that is repeated would report no message, or remove one that was sent in the meantime.
    const headers = { "idempotency-key": randomUUID() };
    return (await this.#call<Removed>("DELETE", key, { headers })).removed;
  }

  #call<R>(method: string, key: string, options?: CallOptions): Promise<R> {
    const path = `/queues/${this.#queue}/keys?key=${encodeURIComponent(checkKey(key))}`;
    return this.#connection.call<R>(method, path, { ...options, mayLackRoute: true }).catch(refuseIfOlderForKeyRoute);
  }
}

/** The service keeps the last failure of a dead letter as its note. */
const failureOfDead = ({ state, deadLetter }: Form): Form["lastFailure"] =>
  state === "dead" && deadLetter?.note !== undefined
    ? { reason: deadLetter.note, failedAt: deadLetter.deadLetteredAt, deliveryCount: deadLetter.deliveryCount }
    : undefined;

/** In a query, `undefined` would be a key. */
const checkKey = (key: unknown): string => {
  if (isShortText(key)) return key;
  throw new TypeError(`a message's key must be a string of 1 to 255 characters, in valid Unicode, not ${inspect(key)}`);
};

const bodyOf = async <T>(form: Form, schema: StandardSchemaV1<unknown, T> | undefined): Promise<T> => {
  try {
    return await validate(schema, decodeBody(form));
  } catch (cause) {
    const what = `the ${form.state} message ${form.messageId} of queue ${form.queue} can't be read`;
    throw new TypeError(`${what}: ${messageOf(cause)}. To see it, run cairn messages with --message-key`, { cause });
  }
};
