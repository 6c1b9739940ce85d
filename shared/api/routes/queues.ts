import type { Descriptions } from "../description.ts";
import { changeBody, deleteQuery, nameListQuery, purgeBody, redriveBody, settingsBody } from "../requests/queues.ts";

export const queueRoutes = {
  "queues/list": {
    call: "GET /queues",
    scopes: ["manage", "operate"],
    tableAccess: "read",
    query: nameListQuery,
    summary: "List queues",
    description: [
      "Sorted by name. `depth` counts all messages of a queue, in any state; `oldestAgeSeconds` is the age of the oldest one. `unreadable` lists queues whose settings can't be read.",
      "A queue with `maxMessages` or `maxBytes` has `freeMessages` or `freeBytes`. Prepared branches reserve capacity for the messages that their commit will enqueue. Both are negative if the queue holds more than a lowered limit. `throttledAt`: DynamoDB has throttled the queue at that time. It is not recorded for queues that can't get more partitions.",
    ],
    responses: { 200: ["A page. `cursor` is present if there may be more.", "queuePage"] },
  },
  "queues/declare": {
    call: "PUT /queues/{queue}",
    scopes: ["manage"],
    body: settingsBody,
    summary: "Declare a queue",
    description: [
      "Declaring an existing queue again returns 200 if the settings are the same, otherwise 412. Use `PATCH` to change them. `partitions` may be any number that the queue has had: the response has the current one.",
      "`leaseSeconds`: how long a consumer keeps a message to itself, unless it asks for another time. After `messageTtlSeconds`, an unsettled message goes to the dead-letter queue, or is dropped if there is none. After `retentionSeconds` it is dropped in any case. Without them, messages are kept until they are settled.",
      'A queue that has reached `maxMessages` or `maxBytes` refuses new messages with `resource-limit-exceeded`. With `overflow: "ring"` it drops its oldest available ones instead. A transaction drops them when it is prepared, and its rollback does not bring them back.',
      "The `deadLetterQueue` must exist (404) and be another queue. `maxDeliveries` defaults to 10 with a dead-letter queue, and to 0 (no limit) without one.",
      "`messageDurability` selects the messages that are persisted on this queue: `always` all, `never` none, `default` those whose `deliveryMode` is `persistent`. With `strictOrder`, persistent and transient messages of one session stay in order.",
    ],
    headers: ["Session", "Prefer"],
    responses: {
      201: ["Created.", "queue"],
      200: ["It already exists with these settings.", "queue"],
    },
    problems: ["not-found", "not-allowed", "precondition-failed"],
  },
  "queues/change": {
    call: "PATCH /queues/{queue}",
    scopes: ["manage"],
    audited: true,
    body: changeBody,
    summary: "Change a queue's settings",
    description: [
      "Changes only the settings in the body. They apply everywhere within 30 s. Concurrent changes of different settings are both kept.",
      "`maxMessages` and `maxBytes` can be raised and lowered, but not added or removed. If a queue holds more than a lowered limit, it keeps its messages and counts as full until enough of them have been removed.",
      "One partition carries about 300 small messages a second, and keeps all its messages in order. With several partitions, those of one session and those of one `group` stay in order. `partitions` can be raised, but not lowered. A queue without `maxMessages` and `maxBytes` also gets more partitions on its own while the table throttles it. New messages then go to new partitions. Consumers get the earlier messages first, so those of a session stay in order. A queue can have 64 partitions, and 85 with all that it had before.",
      "New values of `messageTtlSeconds` and `retentionSeconds` apply to messages enqueued afterwards. If `maxDeliveries` was never set, its default follows `deadLetterQueue`.",
    ],
    responses: { 200: ["All settings.", "queue"] },
    problems: ["not-found"],
  },
  "queues/get": {
    call: "GET /queues/{queue}",
    scopes: ["operate"],
    summary: "Get settings and stats of a queue",
    description: [
      "`available`, `leased` (including delayed messages) and `held` are exact counts, without expired messages. Only the first 10,000 records are counted: beyond that `exact` is false, and `available` is an estimate from the queue's counters.",
      '`settled` includes `dropped`. A message is dropped if it expires, is rejected or reaches `maxDeliveries` and no dead-letter queue takes it, or if a full queue with `overflow: "ring"` evicts it.',
      "`enqueued`, `settled` and `deadLettered` include calls in progress. If such a call fails, they are corrected, and may go back by its messages. `changeCounter` never goes back.",
    ],
    responses: { 200: ["The queue.", "queueWithStats"] },
    problems: ["not-found"],
  },
  "queues/delete": {
    call: "DELETE /queues/{queue}",
    scopes: ["manage"],
    audited: true,
    query: deleteQuery,
    summary: "Delete a queue",
    description: [
      "The name can be used again at once; a new queue of that name shares nothing with the old one. All messages, leased ones too, go to the dead-letter queue, or are dropped if there is none. Messages held by a branch follow when the branch ends.",
      "Refused with 409 `not-allowed` while other queues use this one as their `deadLetterQueue`. With `force` it is deleted anyway; those queues then drop and count their dead letters.",
    ],
    headers: ["Session", "Prefer"],
    responses: { 204: ["Deleted."] },
    problems: ["not-found", "not-allowed", "precondition-failed"],
  },
  "queues/purge": {
    call: "POST /queues/{queue}/purge",
    scopes: ["operate"],
    body: purgeBody,
    summary: "Purge a queue",
    description: [
      "Removes the messages that were available when the call began. Delayed, leased and held messages stay. `more` means that the time limit was reached: call again for the rest.",
      "With `sequences`, removes only these messages, if they are available.",
    ],
    responses: { 200: ["Purged.", "purged"] },
    problems: ["not-found"],
  },
  "queues/redrive": {
    call: "POST /queues/{queue}/redrive",
    scopes: ["operate"],
    body: redriveBody,
    summary: "Move dead letters back to their queues",
    description: [
      "Moves the available dead letters of this queue back to the queues that they came from, in order, each one atomically. With `to`, moves them all to that queue, including messages that are not dead letters. With `sequences`, moves only these messages, if they are available.",
      "A moved message keeps its `messageId`. Its `deadLetter` field, delay and delivery count are reset, and its `deduplicationId` is not checked.",
      '`left` counts messages that stay here because their queue was deleted or is full; nothing is evicted for them, even with `overflow: "ring"`. `more` means that the time limit was reached: call again for the rest.',
    ],
    responses: { 200: ["Redriven.", "redriven"] },
    problems: ["not-found"],
  },
} as const satisfies Descriptions;
