import type { Descriptions } from "../description.ts";
import { nameListQuery } from "../requests/queues.ts";
import { completionsQuery, detachQuery, sessionBody, syncBody } from "../requests/sessions.ts";

/** Callers that may have a session. */
const clients = ["send", "receive", "manage", "transact"] as const;

export const sessionRoutes = {
  "sessions/list": {
    call: "GET /sessions",
    scopes: ["operate"],
    tableAccess: "read",
    query: nameListQuery,
    summary: "List sessions",
    description: [
      "Lists, by name, the attached sessions, and the ended ones that have worked in a branch that still exists or that have incomplete commands. A page may have fewer sessions than `limit`, or none, although it has a `cursor`.",
      "`unreadable` lists sessions whose record can't be read.",
    ],
    responses: { 200: ["A page of sessions.", "sessionPage"] },
  },
  "sessions/attach": {
    call: "PUT /sessions/{session}",
    scopes: clients,
    // Before the client recovers, it attaches and reads a session, to detect copies of its database.
    reserved: "api/recovery",
    sends: true,
    body: sessionBody,
    summary: "Attach, resume or keep alive a session",
    description: [
      "Without `Session-Epoch` this attaches a new session, or resumes an existing one: the epoch goes up by one, older epochs are fenced, and recovery handles the branches they left. With the current `Session-Epoch` it is a keep-alive: it renews the expiry. So does a send, an acquire, a settlement, a command or a verb other than a plain start, if it has the session's headers, once half of the timeout has passed.",
      "`timeoutSeconds` defaults to 300 on an attach and stays unchanged on a keep-alive. If a `Session` header names another session than the path does, `Session-Epoch` belongs to that one and is ignored here.",
      "With an `Idempotency-Key`, a repeated attach returns the epoch of the first one, and doesn't raise it again. A keep-alive ignores that header.",
    ],
    headers: ["Session-Epoch", "Idempotency-Key", "Cairn-Heartbeat", "Cairn-Redo-Log", "Cairn-Evidence"],
    responses: { 201: ["Attached a new session.", "attached"], 200: ["Resumed or kept alive.", "attached"] },
    problems: ["not-found", "not-allowed"],
  },
  "sessions/get": {
    call: "GET /sessions/{session}",
    scopes: [...clients, "operate"],
    reserved: "api/recovery",
    tableAccess: "read",
    summary: "Get a session",
    description:
      "Does not renew the expiry. `incompleteCommands` counts the session's pending commands. `unreadable` lists branches whose record can't be read; the session may be associated with them.",
    responses: { 200: ["The session.", "session"] },
    problems: ["not-found"],
  },
  "sessions/detach": {
    call: "DELETE /sessions/{session}",
    scopes: [...clients, "operate"],
    audited: true,
    query: detachQuery,
    summary: "Detach a session",
    description:
      "With `Session-Epoch`, only that epoch is detached: if it is not the current one, the call is refused. Detaching again returns 204 again. A session that was never attached is 404.",
    headers: ["Session-Epoch"],
    responses: { 204: ["Detached."] },
    problems: ["not-found"],
  },
  "sessions/completions": {
    call: "GET /sessions/{session}/completions",
    confirms: true,
    scopes: [...clients, "operate"],
    tableAccess: "read",
    query: completionsQuery,
    summary: "List the results of a session's commands",
    description: [
      "Lists completed commands with an id above `after`, in order, at most 500. Each command has one completion, even if it failed. If there is none yet, the call waits up to `waitSeconds`.",
      "All commands up to and including `completedThrough` are complete. In a truncated list it is at most the last id listed. Pass it as `after` to continue.",
      "Completions are kept for 7 days. A command that completes after its epoch was detached has none. `unreadable` lists commands whose completion can't be read.",
    ],
    responses: { 200: ["The completions.", "completions"] },
    problems: ["not-found"],
  },
  "sessions/sync": {
    call: "POST /sessions/{session}/sync",
    scopes: clients,
    tableAccess: "read",
    sends: true,
    body: syncBody,
    summary: "Wait for a session's commands",
    description:
      "Waits until all commands that the session sent before this call are complete. If some are still pending after `waitSeconds`, the response is 202 with the lowest 100 ids; `more` means that there are others.",
    headers: ["Session-Epoch"],
    responses: { 200: ["All commands are complete.", "synced"], 202: ["Some commands are still pending.", "synced"] },
    problems: ["not-found"],
  },
} as const satisfies Descriptions;
