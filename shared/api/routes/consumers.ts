import type { Descriptions } from "../description.ts";
import { xid } from "../requests/many-branches.ts";
import { acquireBody } from "../requests/messages.ts";

export const consumerRoutes = {
  "dtx/commit-and-acquire": {
    // Not below `/dtx` or `/queues`, where a wildcard in an IAM policy for one of the two steps would also allow the other.
    call: "POST /consumers/{queue}/commit",
    scopes: ["transact"],
    alsoNeeds: "receive",
    // The handler confirms the commit before it leases anything.
    confirms: false,
    body: acquireBody
      .pick({ maxMessages: true, maxPerGroup: true, leaseSeconds: true, isolate: true })
      .extend({ xid })
      .meta({ examples: [{ xid: "1.0a." }] }),
    summary: "Commit a prepared branch, and acquire the next messages",
    description: [
      "Does what `POST /dtx/{xid}/commit` does in two phases, and then what `POST /queues/{queue}/deliveries` does without waiting. That saves a consumer with a backlog one of its three calls. The caller needs the rights for both. A service that has this route names `commit-and-acquire` in `Cairn-Features`.",
      "A refusal is always that of the commit, and nothing is leased then. If only the acquire is refused, for example because the queue was deleted, `deliveries` is empty.",
      "The two steps are not atomic: if the call fails, the branch may be committed, and messages may be leased. Repeat the commit on its own route, because each repetition of this call leases further messages.",
    ],
    headers: ["Session", "Cairn-Consumer"],
    responses: { 200: ["The branch is committed.", "committedWithDeliveries"] },
    problems: ["not-found", "illegal-state", "other-outcome"],
  },
} as const satisfies Descriptions;
