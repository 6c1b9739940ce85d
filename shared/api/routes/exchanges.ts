import type { Descriptions } from "../description.ts";
import { bindBody, bindingsQuery, exchangeBody, publishBody, unbindQuery } from "../requests/exchanges.ts";

export const exchangeRoutes = {
  "exchanges/declare": {
    call: "PUT /exchanges/{exchange}",
    scopes: ["manage"],
    body: exchangeBody,
    summary: "Declare an exchange",
    description:
      "An existing exchange can't be declared with another type (409 `not-allowed`) or another `alternateExchange` (412). The alternate exchange must exist. `amq.direct`, `amq.fanout`, `amq.topic` and `amq.match` (headers) always exist.",
    headers: ["Session", "Prefer"],
    responses: {
      201: ["Created.", "exchange"],
      200: ["It already exists with these settings.", "exchange"],
    },
    problems: ["not-found", "not-allowed", "precondition-failed"],
  },
  "exchanges/get": {
    call: "GET /exchanges/{exchange}",
    scopes: ["manage", "operate"],
    tableAccess: "read",
    summary: "Get type and stats of an exchange",
    description: "`unroutable` counts messages published to this exchange that matched no queue and were dropped.",
    responses: { 200: ["The exchange.", "exchangeWithStats"] },
    problems: ["not-found"],
  },
  "exchanges/delete": {
    call: "DELETE /exchanges/{exchange}",
    scopes: ["manage"],
    summary: "Delete an exchange",
    description:
      "Deletes its bindings too. Refused with 409 `not-allowed` for a standard exchange, and while another exchange uses this one as its alternate. With an `Idempotency-Key` and without `Prefer`, a repeated call gets the first answer, and spares a new exchange of that name.",
    headers: ["Session", "Prefer", "Idempotency-Key"],
    responses: { 204: ["Deleted."] },
    problems: ["not-found", "not-allowed"],
  },
  "exchanges/bind": {
    call: "PUT /exchanges/{exchange}/bindings",
    scopes: ["manage"],
    body: bindBody,
    summary: "Bind a queue to an exchange",
    description: [
      "A queue can be bound with several keys. Messages published after the response are routed by the binding. Declaring a binding again returns 200; with other `arguments` it is 412.",
      "Topic exchange: the words of a key are separated by dots; `*` matches one word, `#` any number of words.",
      "Headers exchange: `arguments` lists the headers that a message must have, all of them or, with `x-match` `any`, one of them. null matches any value. Other names that begin with `x-` are ignored.",
    ],
    headers: ["Session", "Prefer"],
    responses: {
      201: ["Bound.", "binding"],
      200: ["This binding already exists.", "binding"],
    },
    problems: ["not-found", "precondition-failed"],
  },
  "exchanges/list-bindings": {
    call: "GET /exchanges/{exchange}/bindings",
    scopes: ["manage", "operate"],
    tableAccess: "read",
    query: bindingsQuery,
    summary: "List an exchange's bindings",
    description:
      "Sorted by binding key. A page can be shorter than `limit` although there are more. `unreadable` lists bindings that can't be read, each as `<key>#<queue>`.",
    responses: { 200: ["A page. `cursor` is present if there may be more.", "bindingPage"] },
    problems: ["not-found"],
  },
  "exchanges/unbind": {
    call: "DELETE /exchanges/{exchange}/bindings",
    scopes: ["manage"],
    query: unbindQuery,
    summary: "Delete a binding",
    description:
      "Messages that it has already routed stay on the queue. With an `Idempotency-Key` and without `Prefer`, a repeated call gets the first answer, and spares a new binding.",
    headers: ["Session", "Prefer", "Idempotency-Key"],
    responses: { 204: ["Deleted."] },
    problems: ["not-found"],
  },
  "exchanges/publish": {
    call: "POST /exchanges/{exchange}/messages",
    scopes: ["send"],
    alone: true,
    body: publishBody,
    summary: "Publish messages to an exchange",
    description: [
      "Each message is enqueued once on each queue that a binding matches. If none matches, it goes to the alternate exchange; without one it is dropped and counted, and `queues` is empty. With `mandatory`, a message that reaches no queue is refused with 422 `no-route`, and nothing is enqueued.",
      "The call is all or nothing across all queues: one full queue refuses it. It can reach at most 2,000 queues, and as many copies as a 4 MB response can list.",
      "`duplicate` is true if the message is a duplicate on every one of its queues. A transient message that is sent before the first one with its `deduplicationId` has arrived is answered with `duplicate: false`, but is dropped.",
      "With `Xid`, messages are routed now and appear on their queues when the branch commits.",
    ],
    headers: ["Session", "Xid", "Idempotency-Key", "Prefer", "Traceparent"],
    responses: {
      201: [
        "Persisted messages are stored on all their queues. With `Xid`: stored with the branch (`completed: false`).",
        "enqueued",
      ],
      202: [
        "No message has to be persisted: each is on its way to its queues or is a duplicate. Or: the call was stored as a command.",
        "enqueuedOrCommand",
      ],
    },
    problems: ["not-found", "no-route", "illegal-state", "resource-limit-exceeded", "idempotency-key-reused"],
  },
} as const satisfies Descriptions;
