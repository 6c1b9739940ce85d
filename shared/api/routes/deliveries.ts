import type { Descriptions } from "../description.ts";
import { acceptBody, extendBody, rejectBody, releaseBody } from "../requests/messages.ts";

const outsideBranches = "With `Xid` the call is 400 `command-invalid`: a branch can only accept deliveries.";

const whoSettles =
  "Any caller that has a delivery id may settle it while the lease is valid, in any session or none. Each delivery has its own outcome, in the order given. That of a cancelled job is `lease-lost` with `cancelled`: stop its work, and then release it.";

export const deliveryRoutes = {
  "deliveries/accept": {
    call: "POST /deliveries/accept",
    scopes: ["receive"],
    body: acceptBody,
    summary: "Accept deliveries",
    description: [
      "Removes the messages from their queues. With `Xid` they are removed when the branch commits; the session must be actively associated with it.",
      "If a branch can't accept a delivery, the call is refused with `delivery-lost`: `errors` names the lost deliveries, and the branch can only be rolled back. Release the other deliveries of the call, which may still be leased.",
      whoSettles,
    ],
    headers: ["Session", "Xid", "Prefer"],
    responses: { 200: ["The outcome of each delivery.", "accepted"] },
    problems: ["not-found", "command-invalid", "illegal-state", "delivery-lost", "resource-limit-exceeded"],
  },
  "deliveries/release": {
    call: "POST /deliveries/release",
    scopes: ["receive"],
    body: releaseBody,
    summary: "Release deliveries",
    description: [
      "Returns the messages to their original positions. After a delay, one without a `group` takes its turn by the time at which it became due. A message that was delivered `maxDeliveries` times is dead-lettered instead, with `reason` as its note. If no dead-letter queue takes it, or its group waits for it (`groupsWait`), it stays, and returns after an hour. The others show `reason` as their `lastFailure` for 7 days, if their delivery counts. If the call's `maxDeliveries` is above the queue's, the messages keep it as their limit.",
      "With `countDelivery: false` the delivery does not count, and the call neither dead-letters nor drops. Use it for a message that no handler has seen: its next delivery has the same `deliveryCount` and `redelivered`, and a new id.",
      whoSettles,
      outsideBranches,
    ],
    headers: ["Session", "Prefer"],
    responses: { 200: ["The outcome of each delivery.", "released"] },
    problems: ["not-found", "command-invalid"],
  },
  "deliveries/reject": {
    call: "POST /deliveries/reject",
    scopes: ["receive"],
    body: rejectBody,
    summary: "Reject deliveries",
    description: [
      "Moves the messages to the dead-letter queue. A dead letter keeps its `messageId`, has a `deadLetter` field, and loses its `ttlSeconds` and `delaySeconds`.",
      "A message that no dead-letter queue takes, because there is none or it is full, stays on its queue, and returns after an hour. Its status is `kept`, and its lease has ended.",
      "With `lastDelivery` or `unreadable`, a message with a `group` is also `kept` if its queue has `groupsWait`. A reject without them lets the group go on.",
      whoSettles,
      outsideBranches,
    ],
    headers: ["Session", "Prefer"],
    responses: { 200: ["The outcome of each delivery.", "rejected"] },
    problems: ["not-found", "command-invalid"],
  },
  "deliveries/extend": {
    call: "POST /deliveries/extend",
    scopes: ["receive"],
    body: extendBody,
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
} as const satisfies Descriptions;
