import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { expect, onTestFinished } from "vitest";
import type { QueuePage } from "../../../client/src/api.ts";
import { Connection } from "../../../client/src/http/connection.ts";
import { type StartCairnOptions, startCairn } from "../../../local/index.ts";
import type { Delivered } from "../../../shared/domain/delivery.ts";
import type { Properties } from "../../../shared/domain/message.ts";

export const secret = `whsec_${Buffer.from("twenty-four bytes or more").toString("base64")}`;

/** Of a dispatcher in Lambda. */
export const env = {
  AWS_REGION: "eu-west-1",
  AWS_ACCESS_KEY_ID: "a",
  AWS_SECRET_ACCESS_KEY: "b",
  AWS_PROFILE: undefined,
  AWS_LAMBDA_FUNCTION_NAME: "dispatch",
  _X_AMZN_TRACE_ID: "Root=1-old;Lineage=1",
  CAIRN_WEBHOOKS: '{"https://hooks.test":["shop"]}',
};

/** A message with all that a native one has no field for. */
export const ofSqsClient = {
  MessageBody: "a",
  MessageGroupId: "tenant-7",
  MessageAttributes: {
    n: { DataType: "Number.int", StringValue: "2" },
    b: { DataType: "Binary", BinaryValue: Uint8Array.of(255, 0) },
  },
  MessageSystemAttributes: {
    AWSTraceHeader: { DataType: "String", StringValue: "Root=1-5759e988-bd862e3fe1be46a994272793" },
  },
};

/** Calls for the queue `orders` of a service. */
export function ordersAt(url: string) {
  const connection = new Connection({ url });
  const call = <T = object>(method: string, path: string, body?: object) => connection.call<T>(method, path, { body });
  const listed = async (name = "orders") =>
    (await call<QueuePage>("GET", "/queues")).queues.find(({ queue }) => queue === name);
  return {
    call,
    listed,
    declare: (settings: object = {}) => call("PUT", "/queues/orders", { deadLetterQueue: null, ...settings }),
    change: (push: unknown) => call("PATCH", "/queues/orders", { push }),
    send: (...messages: readonly (string | object)[]) =>
      call("POST", "/queues/orders/messages", {
        messages: messages.map((body) => (typeof body === "string" ? { body } : body)),
      }),
    /** Lets a final job follow a cohort whose only job is removed. Returns its counts. */
    async endCohort(id: string, headers: object = {}) {
      await call("PUT", "/queues/rows", {});
      await call("POST", "/queues/rows/messages", { messages: [{ body: "row", cohort: id }] });
      await call("POST", "/queues/rows/purge", {});
      await call("PUT", "/queues/orders/timers/final", { afterCohort: id, message: { body: "report", headers } });
      return { id, total: 1, pending: 0, done: 0, failed: 0, removed: 1, timedOut: false };
    },
    browse: async (name = "orders") =>
      (await call<{ messages: Record<string, unknown>[] }>("GET", `/queues/${name}/messages`)).messages,
    emptied: () => expect.poll(async () => (await listed())?.depth).toBe("0"),
    fails: (reason: RegExp) => expect.poll(async () => (await listed())?.pushFailure?.reason ?? "").toMatch(reason),
  };
}

export async function startOrders(options: StartCairnOptions = {}) {
  const log: string[] = [];
  const service = await startCairn({ ...options, log: (line) => log.push(line) });
  onTestFinished(() => service.stop());
  return { ...service, ...ordersAt(service.url), log };
}

export interface Received extends Pick<IncomingMessage, "url" | "method"> {
  readonly headers: Record<string, string>;
  readonly body: Buffer;
}

export async function startReceiver(answer: (response: ServerResponse, request: Received) => unknown) {
  const requests: Received[] = [];
  const server = createServer(async (request, response) => {
    const { url, method } = request;
    const received = { url, method, headers: request.headers as Record<string, string>, body: await buffer(request) };
    requests.push(received);
    answer(response, received);
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, requests };
}

export const delivered = (index: number, body = "a", properties: Partial<Properties> = {}): Delivered => ({
  batch: { name: "orders", generation: "g", partition: 0, position: 0 },
  index,
  sequence: String(index),
  message: { body: Buffer.from(body), properties: { bodyEncoding: "utf8", deliveryMode: "persistent", ...properties } },
  messageIdBase: "m",
  enqueuedAtMs: 1,
  deliveries: 1,
  declared: { maxDeliveries: 0, handlerTimeoutSeconds: 900 },
  lease: { token: "t", expiresAtMs: 2 },
});
