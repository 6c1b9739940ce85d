/** The dispatcher's side of a pushed function. */
import type { Delivery } from "../../../client/src/api.ts";
import type { Shop } from "./shop.ts";

/** Leases the messages, as the dispatcher does. A record's id is its body here. */
export async function eventOf(
  { call, name }: Pick<Shop, "call" | "name">,
  countsIfBlocked = false,
  waitSeconds = 0,
  maxMessages = 10,
) {
  const body = { maxMessages, leaseSeconds: 300, waitSeconds };
  const { deliveries } = await call("POST", `/queues/${name}/deliveries`, body);
  return {
    Records: (deliveries as Required<Delivery>[]).map(({ body, deliveryId, deliveryCount, contentType, key }) => ({
      messageId: body.replaceAll('"', ""),
      receiptHandle: deliveryId,
      body,
      attributes: { ApproximateReceiveCount: String(deliveryCount), SentTimestamp: "0" },
      cairn: { queue: name, contentType, countsIfBlocked, key },
    })),
  };
}

export const answer = (failed: string, blocked = "", untried = "") => ({
  batchItemFailures: [...failed, ...blocked, ...untried].map((itemIdentifier) => ({ itemIdentifier })),
  ...(blocked + untried && { cairn: { blocked: [...blocked], untried: [...untried] } }),
});

/** The answer of a function whose time has run out during the jobs `timedOut`. */
export const lateAnswer = (failed: string, timedOut: string) => ({
  ...answer(failed),
  cairn: { blocked: [], untried: [], timedOut: [...timedOut] },
});
