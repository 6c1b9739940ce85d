import type { Descriptions } from "../description.ts";
import { manyBody } from "../requests/many-branches.ts";

export const manyBranchesRoutes = {
  "dtx/many": {
    call: "POST /dtx",
    scopes: ["transact"],
    body: manyBody,
    summary: "Prepare or commit several branches",
    description: [
      "Does what concurrent calls of `POST /dtx/{xid}/prepare` and of `POST /dtx/{xid}/commit` in two phases do, in no order. It costs less: branches that use the same queue or batch share their writes.",
      "In a valid request, each branch succeeds or fails on its own, so check each result for a `problem`. The call can be repeated, and so can each branch on its own route. Together, the branches may accept and enqueue 500 messages, where a timer counts as one, in a request of 1 MiB.",
    ],
    headers: ["Session", "Traceparent", "Cairn-Evidence"],
    responses: { 200: ["A result for each branch, in the order of the request.", "manyResults"] },
  },
} as const satisfies Descriptions;
