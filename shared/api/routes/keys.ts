import type { Descriptions } from "../description.ts";
import { keyQuery } from "../requests/queues.ts";

// The key is in the query, because gateways decode `%2F` in a path.
export const keyRoutes = {
  "queues/find-key": {
    call: "GET /queues/{queue}/keys",
    scopes: ["receive", "operate"],
    query: keyQuery,
    summary: "Find the messages with a key",
    description: [
      "Sorted by `state`: `running` (leased, or held by a branch), `retrying` (it has been delivered before), `waiting`, `delayed`, and `dead`. `queue` is where the message is now.",
      "A dead letter is found until it leaves the dead-letter queue, or the next message with its key is stored. Of several dead letters, only the last is found. A message is not found before its branch has committed, and may not be found from 30 days after it was due.",
    ],
    responses: { 200: ["The messages; an empty list if there are none.", "keyedMessages"] },
    problems: ["not-found"],
  },
  "queues/remove-key": {
    call: "DELETE /queues/{queue}/keys",
    // In IAM, the right to DELETE `/queues/*` includes this path.
    scopes: ["send", "manage"],
    query: keyQuery,
    summary: "Remove the messages with a key",
    description: [
      "Removes those that are found as `retrying`, `waiting` or `delayed`. A running message and a dead letter stay. Without `Idempotency-Key`, a repeated call removes the messages that the key has by then.",
    ],
    headers: ["Idempotency-Key"],
    responses: { 200: ["The number of messages that this call has removed.", "removed"] },
    problems: ["not-found", "idempotency-key-reused"],
  },
} as const satisfies Descriptions;
