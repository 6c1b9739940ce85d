import type { Bug } from "../bug.ts";

/** The client on other platforms and drivers than a server with a pool. */
export const platforms: readonly Bug[] = [
  {
    name: "platform-vercel-is-a-server",
    rule: "Vercel is recognized as a platform of functions.",
    file: "client/src/platform.ts",
    find: "|| isVercel ||",
    replace: "|| (isVercel && false) ||",
  },
  {
    name: "platform-waits-for-nested-work-in-vain",
    rule: "The promise that waitUntil has got also waits for the work that its work begins.",
    file: "client/src/coordinator/background.ts",
    find: "keptAlive.run(kept, work)",
    replace: "work()",
  },
  {
    name: "platform-hurries-after-response",
    rule: "With waitUntil, a hand-over may take more than a second.",
    file: "client/src/outbox/relay.ts",
    find: "const AFTER_RESPONSE_MS = 10_000;",
    replace: "const AFTER_RESPONSE_MS = 1_000;",
  },
  {
    name: "platform-ignores-outbox-wait",
    rule: "With outboxWaitMs, a transaction waits for its messages, even with waitUntil.",
    file: "client/src/databases/sql/driver.ts",
    find: "= outboxWaitMs !== undefined;",
    replace: "= false;",
  },
  {
    name: "platform-batches-across-requests",
    rule: "In Workers, a send doesn't wait for the call of another request.",
    file: "client/src/sending/batcher.ts",
    find: "const isOfOneTurn = isInWorkers();",
    replace: "const isOfOneTurn = isInWorkers() && false;",
  },
  {
    name: "platform-shares-calls-across-requests",
    rule: "In Workers, each branch calls alone.",
    file: "client/src/coordinator/shared-calls.ts",
    find: "!isInWorkers() &&",
    replace: "(!isInWorkers() || true) &&",
  },
  {
    name: "platform-joins-other-request",
    rule: "In Workers, no caller waits for work that another has begun.",
    file: "client/src/platform.ts",
    find: "isInWorkers() ? undefined : work",
    replace: "work",
  },
  {
    name: "platform-uses-pool-of-other-request",
    rule: "In Workers, a call for a key hands over only the outboxes of its own request.",
    file: "client/src/platform.ts",
    find: "({ isOwn }) => isOwn()",
    replace: "() => true",
  },
  {
    name: "platform-reads-too-much-again",
    rule: "After a failed read, a hand-over takes fewer rows.",
    file: "client/src/outbox/hand-over.ts",
    find: "if (most > 1) this.#fits.wasRefused(most);",
    replace: "",
  },
  {
    name: "platform-kysely-waits-for-itself",
    rule: "With Kysely on PGlite, a statement outside tx rejects instead of waiting for its own transaction.",
    file: "client/src/databases/postgres/adapters/pglite-kysely.ts",
    find: 'await connection.refuseIfHeldByCaller("statement");',
    replace: "",
  },
];
