import type { Bug } from "../bug.ts";

/** The circuit breakers of tenants, and what a job keeps when it moves to another queue. */
export const fairness: readonly Bug[] = [
  {
    name: "breaker-counts-each-failure",
    rule: "Only a tenant's first failure counts for the queue's breaker.",
    file: "shared/broker/push/health.ts",
    find: "else if (!this.areOfFailingTenants(messages))",
    replace: "else",
  },
  {
    name: "breaker-ignores-many-tenants",
    rule: "Many failing tenants open the queue's breaker.",
    file: "shared/broker/push/health.ts",
    find: "else if (!this.areOfFailingTenants(messages))",
    replace: "else if (false)",
  },
  {
    name: "breaker-doubles-for-each-tenant",
    rule: "The queue's pauses grow slowly while only tenants fail.",
    file: "shared/broker/push/health.ts",
    find: "fail(nowMs, TENANTS_TO_DOUBLE_A_PAUSE)",
    replace: "fail(nowMs)",
  },
  {
    name: "breaker-never-pauses-tenant",
    rule: "A failing tenant's backlog waits during its pauses.",
    file: "shared/broker/push/health.ts",
    find: "? 0 : 1",
    replace: "? 1 : 1",
  },
  {
    name: "breaker-closed-by-other-tenant",
    rule: "Only its own success closes a tenant's breaker.",
    file: "shared/broker/push/health.ts",
    find: "if (id !== undefined) this.#byTenantId.delete(id)",
    replace: "this.#byTenantId.clear()",
  },
  {
    name: "breaker-stays-open",
    rule: "A success closes the tenant's breaker.",
    file: "shared/broker/push/health.ts",
    find: "if (id !== undefined) this",
    replace: 'if (id === "") this',
  },
  {
    name: "breaker-of-tenant-on-plain-queue",
    rule: "A queue without tenants has one breaker.",
    file: "shared/broker/push/pump.ts",
    find: "queue?.settings.tenants === true",
    replace: "true",
  },
  {
    name: "breaker-waits-for-hung-tenant",
    rule: "A failing tenant's call doesn't keep others from trying the target.",
    file: "shared/broker/push/pump.ts",
    find: "1 + ofFailing.length",
    replace: "1",
  },
  {
    name: "moved-letters-share-a-limit",
    rule: "A record with dead letters of several tenants has no tenant's limit.",
    file: "shared/broker/core/batches.ts",
    find: "properties.tenant !== tenant",
    replace: "false",
  },
  {
    name: "moved-letters-exceed-a-commit",
    rule: "Dead letters of many tenants fit into one transaction.",
    file: "shared/broker/core/dead-letters.ts",
    find: ", { maxBatches })",
    replace: ")",
  },
  {
    name: "moved-job-is-gone",
    rule: "A redrive notes where it has put a job.",
    file: "shared/broker/core/message-keys.ts",
    find: "isSameJob ?",
    replace: "false ?",
  },
];
