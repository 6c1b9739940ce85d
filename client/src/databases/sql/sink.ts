import type { MessageInput } from "../../api.ts";
import type { Target } from "../../coordinator/branch.ts";
import type { Sink } from "../../queues/collector.ts";

/** Inserts messages in the order of their sends, also if a schema checks some of them asynchronously. */
export const orderedSink = (insert: (target: Target, message: MessageInput) => Promise<void>): Sink => {
  let slow: Promise<unknown> | undefined;
  return async (target, encode) => {
    const message = encode();
    // At once, so that a send that is not awaited stays in front of the next statement.
    if (slow === undefined && "body" in message) return insert(target, message);
    const inserting = Promise.all([message, slow]).then(([encoded]) => insert(target, encoded));
    slow = inserting.catch(() => {});
    return inserting;
  };
};
