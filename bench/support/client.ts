/** The steps of the benchmarks, on the tests' client. */
import type { History } from "../../shared/domain/history.ts";
import { type Client as Api, clientOf } from "../../test/support/http/client.ts";
import { type Fetch, fetchFrom } from "../../test/support/http/fetch.ts";
import { type Receipt, receiptOf } from "../../test/support/http/http.ts";
import type * as shapes from "../../test/support/http/shapes.ts";
import { consumerHeader, queueName } from "./material.ts";

export type Units = Receipt;

export type Delivery = Pick<shapes.Delivery, "deliveryId" | "messageId" | "body">;

export type QueueSettings = shapes.QueueSettings & {
  readonly priorities?: number;
  readonly tenants?: boolean;
  readonly maxPerTenant?: number;
  readonly history?: History;
};

/** Throws if a call is refused or a delivery is not accepted. */
export interface Client {
  post<Body>(path: string, body?: object): Promise<Body>;
  /** Declares a queue and returns its name. */
  newQueue(settings?: QueueSettings): Promise<string>;
  enqueue(queue: string, bodies: readonly string[], fieldsOf?: (index: number) => object): Promise<void>;
  acquire(queue: string, maxMessages: number, waitSeconds?: number, consumer?: number): Promise<readonly Delivery[]>;
  accept(deliveries: readonly Delivery[]): Promise<void>;
  /** The number of messages with this key. */
  find(queue: string, key: string): Promise<number>;
  /** Runs a verb that must return XA_OK. Retries 503, with which the service continues a large branch. */
  verb(xid: string, verb: "start" | "end" | "prepare" | "commit", work?: object): Promise<void>;
  /** A client in a new session. */
  attached(): Promise<Client>;
  within(xid: string): Client;
  /** A client whose calls are stored as commands of its session. */
  later(): Client;
  /** Waits until all commands of the session are complete. */
  sync(): Promise<void>;
  /** The number of messages in the queue that are not settled. */
  unsettled(queue: string): Promise<number>;
  /** The cost so far of all calls by this client and the clients created from it. */
  spent(): Units;
}

/** A large commit can take this many calls of 20 s. */
const ATTEMPTS = 10;

/** `service`: its URL, or a function that passes requests to it. */
export const client = (service: string | Fetch, attempts = ATTEMPTS): Client => {
  const fetch = typeof service === "string" ? fetchFrom(service) : service;
  let spent: Units = { wru: 0, rru: 0 };
  const outside = clientOf(async (path, request) => {
    for (let attempt = 1; ; attempt++) {
      const response = await fetch(path, request);
      // A call that ran out of time has none.
      const { wru = 0, rru = 0 } = receiptOf(response.headers) ?? {};
      spent = { wru: spent.wru + wru, rru: spent.rru + rru };
      if (response.status < 400) return response;
      const text = await response.text();
      if (response.status !== 503 || attempt === attempts)
        throw new Error(`${request.method} ${path} was refused: ${text}`);
    }
  });
  return stepsOf(outside, outside, () => spent);
};

/** `outside` has no session and no branch. */
const stepsOf = (api: Api, outside: Api, spent: () => Units): Client => ({
  post: async <Body>(path: string, body: object = {}) => (await api.call<Body>("POST", path, { body })).body,
  newQueue: async (settings = {}) => {
    const queue = queueName();
    // Not `declare`, which turns the default dead-letter queue off.
    await api.call("PUT", `/queues/${queue}`, { body: { ...settings } });
    return queue;
  },
  enqueue: async (queue, bodies, fieldsOf) => {
    const messages = bodies.map((body, i) => ({ body, ...fieldsOf?.(i) }));
    await api.enqueue(queue, messages);
  },
  acquire: async (queue, maxMessages, waitSeconds = 0, consumer = 0) => {
    const request = { headers: consumerHeader(consumer), body: { maxMessages, waitSeconds, leaseSeconds: 600 } };
    return (await api.call<{ deliveries: Delivery[] }>("POST", `/queues/${queue}/deliveries`, request)).body.deliveries;
  },
  accept: async (deliveries) => {
    // A command has no outcomes yet.
    const { outcomes = [] } = (await api.accept(deliveries.map(({ deliveryId }) => deliveryId))).body;
    // A call that was repeated after a 503 does not find what its first attempt has accepted.
    const other = outcomes.find(({ status }) => status !== "accepted" && status !== "not-found");
    if (other !== undefined) throw new Error(`an accept answered ${other.status}`);
  },
  find: async (queue, key) => (await api.findKey(queue, key)).body.messages.length,
  verb: async (xid, verb, work = {}) => {
    // The transaction manager commits, outside the session.
    const by = verb === "commit" ? outside : api;
    const body = verb === "start" ? { timeoutSeconds: 600 } : work;
    const { xa } = (await by.call<shapes.XaAnswer>("POST", `/dtx/${xid}/${verb}`, { body })).body;
    if (xa !== "XA_OK") throw new Error(`${verb} answered ${xa}`);
  },
  attached: async () =>
    stepsOf(await outside.attached(`session-${crypto.randomUUID().slice(0, 8)}`, 3600), outside, spent),
  within: (xid) => stepsOf(api.within(xid), outside, spent),
  later: () => stepsOf(api.later, outside, spent),
  sync: async () => {
    while ((await api.sync(api.context.session ?? "")).body.open.length > 0);
  },
  unsettled: async (queue) => {
    const { available, leased, held } = await outside.stats(queue);
    return Number(available) + Number(leased) + Number(held);
  },
  spent,
});

/** Throws if there are fewer messages: the measurement would look too good. */
export const exactly = async (c: Client, queue: string, count: number) => {
  const all = [];
  while (all.length < count) {
    const some = await c.acquire(queue, Math.min(500, count - all.length));
    if (some.length === 0) throw new Error(`${queue} gave ${all.length} of ${count} messages`);
    all.push(...some);
  }
  return all;
};
