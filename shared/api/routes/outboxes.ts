import type { Descriptions } from "../description.ts";
import { nameListQuery } from "../requests/queues.ts";

export const outboxRoutes = {
  "outboxes/list": {
    call: "GET /outboxes",
    scopes: ["operate"],
    tableAccess: "read",
    query: nameListQuery.omit({ prefix: true }),
    summary: "List the outboxes of databases",
    description: [
      "Lists, by id, what the header `Cairn-Heartbeat` has last said about each database. A page may have fewer entries than `limit`, or none, although it has a `cursor`.",
      "A store in PostgreSQL also reads its outboxes in the same database. The first page then has `waitingRows`, with an entry for each `destination`, such as `queue orders`. `exact` is false if an outbox has more than the 10,000 rows that are counted. `unreadable` lists such outboxes, and the records of sessions, that can't be read.",
    ],
    responses: { 200: ["A page of outboxes.", "outboxPage"] },
  },
  "outboxes/forget": {
    call: "DELETE /outboxes/{id}",
    scopes: ["operate"],
    summary: "Forget a database's outbox and its relay",
    description:
      "Takes the database's `digest` or its `id`. Removes the entry until the database's next heartbeat. The epoch of its session stays. Forgetting again returns 204 again.",
    responses: { 204: ["Forgotten."] },
    problems: ["not-found"],
  },
} as const satisfies Descriptions;
