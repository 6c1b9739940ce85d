import type { Operations } from "./operation.ts";

const outsideBranches = "With `Xid` the call is 400 `command-invalid`: a branch can only accept deliveries.";
const whoSettles =
  "Any caller that has a delivery id may settle it while the lease is valid, in any session or none. Each delivery has its own outcome, in the order given.";

const searchedPages = "A page ends after 10,000 records, even if it has no entry yet: go on while there is a `cursor`.";

export const queueOperations: Operations = {
  "queues/list": {
    summary: "List queues",
    description: [
      "Sorted by name. `depth` counts all messages of a queue, in any state; `oldestAgeSeconds` is the age of the oldest one. `unreadable` lists queues whose settings can't be read.",
      "A queue with `maxMessages` or `maxBytes` has `freeMessages` or `freeBytes`. Prepared branches reserve capacity for the messages that their commit will enqueue. Both are negative if the queue holds more than a lowered limit. `throttledAt`: DynamoDB has throttled the queue at that time. It is not recorded for queues that can't get more partitions.",
    ],
    responses: { 200: ["A page. `cursor` is present if there may be more.", "queuePage"] },
  },
  "queues/declare": {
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
    summary: "Purge a queue",
    description: [
      "Removes the messages that were available when the call began. Delayed, leased and held messages stay. `more` means that the time limit was reached: call again for the rest.",
      "With `sequences`, removes only these messages, if they are available.",
    ],
    responses: { 200: ["Purged.", "purged"] },
    problems: ["not-found"],
  },
  "queues/redrive": {
    summary: "Move dead letters back to their queues",
    description: [
      "Moves the available dead letters of this queue back to the queues that they came from, in order, each one atomically. With `to`, moves them all to that queue, including messages that are not dead letters. With `sequences`, moves only these messages, if they are available.",
      "A moved message keeps its `messageId`. Its `deadLetter` field, delay and delivery count are reset, and its `deduplicationId` is not checked.",
      '`left` counts messages that stay here because their queue was deleted or is full; nothing is evicted for them, even with `overflow: "ring"`. `more` means that the time limit was reached: call again for the rest.',
    ],
    responses: { 200: ["Redriven.", "redriven"] },
    problems: ["not-found"],
  },
  "queues/browse": {
    summary: "Browse available messages, or find one by its id",
    description: [
      "Reads messages without leasing them or counting a delivery. `after` and `cursor` are sequences: the list begins after them.",
      "With `messageId`, returns the messages with this id in any state, and says what that is: `available`, `leased` (until `leaseExpiresAt`, by `session` if the consumer has one), `held` by the branch `xid`, or `delayed` (until `availableAt`). Ids are stored with the bodies, so this search reads the bodies of all messages. A message that has expired, or has no delivery left, is not found until it is in the dead-letter queue.",
      searchedPages,
    ],
    responses: { 200: ["A page, in queue order.", "messagePage"] },
    problems: ["not-found"],
  },
  "queues/enqueue": {
    summary: "Enqueue messages",
    description: [
      "Enqueues all messages or none, in the order given. Messages with the same `group` are delivered in order, the next one only when the one before is settled; other messages don't wait for them. Released messages keep their place, and `maxDeliveries` ends the wait for a message that always fails. Dead letters don't wait for each other. `priority` (0 to 9) is stored, but has no effect. The values of `headers` are strings, numbers, true or false; all headers together have at most 16 KiB as JSON. A number that a 64-bit float would change, such as 9007199254740993, is refused: send it as a string.",
      "**Transient messages.** The queue's `messageDurability` decides whether a message is persisted; if it is `default`, the message's `deliveryMode` does. A message that is not persisted is sent to the queue without being stored first. It has no `sequence` and stays in order, but may be lost in a disaster, and is dropped if the queue is full.",
      "**Pending commands.** If the session has pending commands, the messages are enqueued after them.",
      "**Deduplication.** Two messages with the same `deduplicationId` in one call are duplicates too. A transient message that is sent before the first one with its id has arrived is answered with `duplicate: false`, but is dropped.",
      "**Transactions.** With `Xid`, the session must be actively associated with the branch. All messages, transient ones too, are stored with the branch. They are invisible and have no `sequence` until it commits. `Prefer` is ignored.",
      "**Delays.** A message with `delaySeconds` becomes available when the delay ends, at its original position. The delay begins at `enqueuedAt`: when the branch commits, or when a command or transient message arrives on the queue. Until then the message counts as `leased` and towards the queue's limits, and is not browsed, purged or evicted. Every acquire reads past delayed messages, so use a separate queue for many long delays.",
      "**Expiry.** `ttlSeconds` begins when the delay ends. The queue's `retentionSeconds` begins at `enqueuedAt`, so the delay must be shorter than that (400).",
    ],
    headers: ["Session", "Xid", "Idempotency-Key", "Prefer", "Traceparent"],
    responses: {
      201: ["Stored on the queue. With `Xid`: stored with the branch (`completed: false`).", "enqueued"],
      202: [
        "No message has to be persisted: each is on its way to the queue or is a duplicate. Or: the call was stored as a command.",
        "enqueuedOrCommand",
      ],
    },
    problems: ["not-found", "illegal-state", "resource-limit-exceeded", "idempotency-key-reused"],
  },
  "queues/acquire": {
    summary: "Acquire messages",
    description: [
      "Leases available messages in queue order. `leaseSeconds` defaults to the queue's setting. An unknown queue is 404, also if it is deleted while the call waits.",
      '`settle: "none"` removes the messages on delivery. Such deliveries have no `deliveryId` and no `leaseExpiresAt`. With `Xid` it is 400 `command-invalid`.',
      "With `Xid` the session must be actively associated with the branch, as for every call on messages. The lease itself is not part of the transaction: only an accept is.",
      "`enqueuedAt` is the time at which the message arrived on this queue: for a branch its commit, for a dead letter or a redriven message the time of the move.",
    ],
    headers: ["Session", "Xid"],
    responses: { 200: ["The deliveries; an empty list if no message is available.", "deliveries"] },
    problems: ["not-found", "command-invalid", "illegal-state"],
  },
  "queues/leases": {
    summary: "List leases of a queue",
    description: [
      "The messages that consumers have at the moment, in queue order. A message that a branch has accepted is not leased but held, and is not listed.",
      searchedPages,
    ],
    responses: { 200: ["A page, in queue order.", "leasePage"] },
    problems: ["not-found"],
  },
  "queues/end-leases": {
    summary: "End leases of a queue",
    description: [
      "Takes messages away from their consumers, such as one that hangs. Each message returns to its original position, as if its consumer had released it: the delivery counts, and a message that was delivered `maxDeliveries` times is dead-lettered instead. If the consumer settles it later, the outcome is `lease-lost`.",
      "`sequences` are those of the list of leases. Messages that are not leased any more, or held by a branch, are left alone and not counted in `ended`. A repeated call ends the leases that the messages have by then, so list the leases again before you repeat it.",
    ],
    responses: { 200: ["The number of leases that this call has ended.", "endedLeases"] },
    problems: ["not-found"],
  },
};

export const deliveryOperations: Operations = {
  "deliveries/accept": {
    summary: "Accept deliveries",
    description: [
      "Removes the messages from their queues. With `Xid` they are removed when the branch commits; the session must be actively associated with it.",
      whoSettles,
    ],
    headers: ["Session", "Xid", "Prefer"],
    responses: { 200: ["The outcome of each delivery.", "accepted"] },
    problems: ["not-found", "illegal-state", "resource-limit-exceeded"],
  },
  "deliveries/release": {
    summary: "Release deliveries",
    description: [
      "Returns the messages to their original positions. A message that was delivered `maxDeliveries` times is dead-lettered instead, with `reason` as its note.",
      "With `countDelivery: false` the delivery does not count, and the call neither dead-letters nor drops. Use it for a message that no handler has seen: its next delivery has the same `deliveryCount` and `redelivered`, and a new id.",
      whoSettles,
      outsideBranches,
    ],
    headers: ["Session", "Prefer"],
    responses: { 200: ["The outcome of each delivery.", "released"] },
    problems: ["not-found", "command-invalid"],
  },
  "deliveries/reject": {
    summary: "Reject deliveries",
    description: [
      "Moves the messages to the dead-letter queue, or drops them if there is none. A dead letter keeps its `messageId`, has a `deadLetter` field, and loses its `ttlSeconds` and `delaySeconds`.",
      "With `drop: false`, a message that no dead-letter queue takes, because there is none or it is full, stays as it is. Its status is `kept`, and its lease goes on.",
      whoSettles,
      outsideBranches,
    ],
    headers: ["Session", "Prefer"],
    responses: { 200: ["The outcome of each delivery.", "rejected"] },
    problems: ["not-found", "command-invalid"],
  },
  "deliveries/extend": {
    summary: "Extend leases",
    description: [
      "Sets a new deadline, counted from now. A deadline earlier than the current one changes nothing.",
      whoSettles,
      outsideBranches,
    ],
    headers: ["Session"],
    responses: { 200: ["The outcome of each delivery.", "extended"] },
    problems: ["command-invalid"],
  },
};
