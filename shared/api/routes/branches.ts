import { FORMAT_ID } from "../../../client/src/xid-format.ts";
import type { Descriptions } from "../description.ts";
import {
  commitBody,
  endBody,
  heuristicBody,
  prepareBody,
  rollbackBody,
  startBody,
  timeoutBody,
} from "../requests/branches.ts";

const anyCaller =
  "Any authorized caller may call this; no association is needed. If a `Session` is given, its epoch is checked first.";

/** `then`: what the call does with the work. */
const aboutWork = (then: string): readonly string[] => [
  `With \`accept\`, \`enqueue\` or \`timers\`, the call brings the whole work of a new branch. It creates the branch, accepts the deliveries, enqueues the messages, sets and cancels the timers and ${then}, all in one transaction. No session, \`start\` or \`end\` is needed. If the call names a session, the branch belongs to it.`,
  "If any part of the work is refused, nothing happens. `delivery-lost` names each delivery that can't be accepted in `errors`. Work that changes more than 91 records is refused with `invalid-argument`: each batch of messages, each deduplication id and each queue is one.",
  "An entry of `timers` has `queue` and `key`, and either the body of `PUT /queues/{queue}/timers/{key}` or `cancel: true`. Of several entries for one timer, the last one counts. `inSeconds` begins with this call. A prepare holds each key, also one without a timer, until the branch ends: the timer doesn't fire, and other calls that change it get 503. Each timer counts as three of the 91 records.",
  "The call can be repeated for 24 h. With the same work it returns XA_OK with `remembered`, or `other-outcome` if the branch was rolled back. A commit with the work of an earlier prepare commits that branch. With other work, or if a session started the branch, it is refused with `not-allowed`.",
];

/** Problems of calls that bring work. */
const workProblems = ["not-allowed", "delivery-lost", "resource-limit-exceeded", "no-route"] as const;

export const branchRoutes = {
  "dtx/get": {
    call: "GET /dtx/{xid}",
    confirms: true,
    scopes: ["transact", "operate"],
    reserved: "api/commit",
    summary: "Get a branch, or the outcome of a completed one",
    description: "Lists at most 10,000 operations; `more` means that there are others.",
    responses: { 200: ["The branch, or for 24 h after completion its outcome.", "branch"] },
    problems: ["not-found"],
  },
  "dtx/start": {
    call: "POST /dtx/{xid}/start",
    scopes: ["transact"],
    body: startBody,
    summary: "Start, join or resume a branch",
    description: [
      "`timeoutSeconds` applies only to a plain start, not to a join or resume; 0 means the default of 60.",
      "A join or resume is refused with `other-outcome` if the branch can only be rolled back. `xa` is then XA_RBROLLBACK or XA_RBTIMEOUT, and nothing has changed.",
    ],
    headers: ["Session!"],
    responses: { 200: ["The session is associated with the branch.", "verb"] },
    problems: [
      "not-found",
      "command-invalid",
      "not-allowed",
      "illegal-state",
      "other-outcome",
      "resource-limit-exceeded",
    ],
  },
  "dtx/end": {
    call: "POST /dtx/{xid}/end",
    scopes: ["transact"],
    body: endBody,
    summary: "End or suspend an association",
    description:
      "With `fail`, the messages that the branch has accepted return as after a rollback that names no delay.",
    headers: ["Session!"],
    responses: {
      200: ["Ended. With XA_RBROLLBACK or XA_RBTIMEOUT the branch can only be rolled back.", "verb"],
    },
    problems: ["command-invalid", "illegal-state"],
  },
  "dtx/prepare": {
    call: "POST /dtx/{xid}/prepare",
    scopes: ["transact"],
    body: prepareBody,
    summary: "Prepare a branch",
    description: [
      anyCaller,
      "Preparing a prepared branch again returns XA_OK with `remembered`.",
      ...aboutWork("prepares the branch"),
      "With `inSteps`, `enqueue` may have 20,000 entries, and the work may change 20,000 records. The prepare is still all or nothing. If the work doesn't fit one transaction, its commit is applied in steps, so a reader may see a part of it first. The accepted batches and the queues with limits must still fit one transaction. Without `inSteps`, `enqueue` may have 500 entries.",
      "With `parts`, the call prepares 2 to 25 small branches as one pack, which costs far less. Each entry is a pair: how many deliveries the part accepts, 0 or 1, and the queue of each message that it sends. The parts take the deliveries, and the messages of each queue, in order." +
        ` The xid has the format id ${FORMAT_ID}, no bqual, and a gtrid of 20 bytes and one more with the number of parts. A part's gtrid adds a byte with its number, from 0.`,
      "A pack can only be committed whole. Any call for a part first turns all parts into ordinary prepared branches; the pack's prepare and commit are then refused with `other-outcome`. A pack may have 500 messages and 1 MiB, and no exchanges, timers or deduplication ids. It may have each key only once for each queue, and its commit adds the messages of a group in the order of the call.",
      "With `early`, a consumer prepares a pack before its handlers run. Its parts send nothing, and accept the deliveries of one acquire. The consumer starts them in their order, at most `early` at once, and listings repeat that number for a recovery. While their queue is paused, the prepare is refused with `illegal-state`.",
      "A branch that can't be prepared is refused with `other-outcome`. XA_RBROLLBACK (it failed, or a queue is full): its work is undone, and it stays `rollback-only` until `rollback` or `commit` is called. XA_RBTIMEOUT: the branch has ended, and a repeated call is 404.",
    ],
    headers: ["Session", "Traceparent", "Cairn-Evidence"],
    responses: { 200: ["Prepared.", "verb"] },
    problems: ["not-found", "illegal-state", "other-outcome", ...workProblems],
  },
  "dtx/commit": {
    call: "POST /dtx/{xid}/commit",
    scopes: ["transact", "operate"],
    reserved: "api/commit",
    body: commitBody,
    summary: "Commit a branch, in one phase or after a prepare",
    description: [
      anyCaller,
      "For 24 h after an XA_OK, a repeated call returns XA_OK with `remembered`, with either value of `onePhase`.",
      "If the branch was rolled back instead, the call is refused with `other-outcome`. XA_RBROLLBACK and XA_RBTIMEOUT end the branch: a repeated call is 404, and `GET /dtx/{xid}` returns the outcome. XA_HEURRB keeps the branch listed until it is forgotten. For 24 h after a `rollback` that returned XA_OK, `xa` is XA_RBROLLBACK.",
      "If another message with the same deduplication id was enqueued before the commit, the branch's message is dropped and counted.",
      ...aboutWork("commits the branch"),
      "A commit that brings work needs `onePhase: true`.",
    ],
    headers: ["Session", "Traceparent"],
    responses: { 200: ["Committed. XA_HEURCOM: an operator had already committed it.", "verb"] },
    problems: ["not-found", "illegal-state", "other-outcome", ...workProblems],
  },
  "dtx/rollback": {
    call: "POST /dtx/{xid}/rollback",
    scopes: ["transact", "operate"],
    reserved: "api/commit",
    body: rollbackBody,
    summary: "Roll a branch back",
    description: [
      anyCaller,
      "`delaySeconds`, `backoff`, `countDelivery` and `reason` apply to the messages that the branch has accepted, as in a release; `reason` only to the first 500. They have no effect if the rollback was decided before, by an earlier call, a failure or a timeout.",
      "The rollback of a part of an early pack gives its delivery the lease back, which ends when it would have ended, and ignores `delaySeconds` and `backoff`. With `countDelivery: false`, it returns the message to its queue as usual.",
      "For 24 h after an XA_OK, a repeated call returns XA_OK with `remembered`.",
      "If the branch was committed instead, the call is refused with `other-outcome`. `xa` is XA_HEURCOM if an operator committed it. For 24 h after a `commit` that returned XA_OK there is no `xa`, because XA has no status for that case.",
    ],
    headers: ["Session"],
    responses: {
      200: [
        "Rolled back. XA_RBTIMEOUT: it had already timed out. XA_HEURRB: an operator had already rolled it back.",
        "verb",
      ],
    },
    problems: ["not-found", "illegal-state", "other-outcome"],
  },
  "dtx/forget": {
    call: "POST /dtx/{xid}/forget",
    scopes: ["transact", "operate"],
    reserved: "api/commit",
    audited: true,
    summary: "Forget a heuristically completed branch",
    description: anyCaller,
    headers: ["Session"],
    responses: { 204: ["Forgotten. The xid is unknown from now on; its outcome can be read for 24 h."] },
    problems: ["not-found", "illegal-state"],
  },
  "dtx/heuristic": {
    call: "POST /dtx/{xid}/heuristic",
    scopes: ["operate"],
    reserved: "api/commit",
    body: heuristicBody,
    summary: "Commit or roll back a prepared branch as an operator",
    description: `${anyCaller} The decision is applied at once. The branch stays listed until it is forgotten. \`reason\` is optional.`,
    headers: ["Session"],
    responses: { 200: ["Decided and applied.", "verb"] },
    problems: ["not-found", "illegal-state"],
  },
  "dtx/get-timeout": {
    call: "GET /dtx/{xid}/timeout",
    scopes: ["transact", "operate"],
    summary: "Get the timeout of a branch",
    responses: { 200: ["The timeout.", "timeout"] },
    problems: ["not-found"],
  },
  "dtx/set-timeout": {
    call: "PUT /dtx/{xid}/timeout",
    scopes: ["transact"],
    body: timeoutBody,
    summary: "Set the timeout of a branch",
    description: `${anyCaller} Restarts the timeout of a branch that is neither prepared nor rollback-only; 0 means the default of 60.`,
    headers: ["Session"],
    responses: { 200: ["The new timeout.", "timeout"] },
    problems: ["not-found", "illegal-state"],
  },
} as const satisfies Descriptions;
