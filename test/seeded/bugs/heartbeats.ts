import type { Bug } from "../bug.ts";

/** What Cairn reports about relays and outboxes. */
export const heartbeats: readonly Bug[] = [
  {
    name: "heartbeat-erases-promise",
    rule: "An application's heartbeat leaves the relay's promise as it is.",
    file: "shared/domain/outbox.ts",
    find: "? before?.relay",
    replace: "? undefined",
  },
  {
    name: "heartbeat-plain-attach-hides-silence",
    rule: "An attach without a heartbeat doesn't count as one of the relay.",
    file: "shared/domain/outbox.ts",
    find: "before && { ...before, epoch }",
    replace: "before",
  },
  {
    name: "heartbeat-entry-expires",
    rule: "A relay's entry stays until an operator forgets it.",
    file: "shared/domain/session.ts",
    find: "...(isLasting(outbox) && { listedUntilMs: FOR_GOOD_MS }),",
    replace: "",
  },
  {
    name: "heartbeats-end-after-failed-count",
    rule: "A count that has failed doesn't end the heartbeats.",
    file: "client/src/outbox/heartbeat.ts",
    find: "this.#counting = undefined;",
    replace: "if (rows !== undefined) this.#counting = undefined;",
  },
  {
    name: "heartbeat-of-mysql-relay-promises-nothing",
    rule: "A relay on MySQL promises to return, too.",
    file: "local/relay/databases.ts",
    find: "mysql.withMysql(cairn, pool, { ...options, ...AS_RELAY })",
    replace: "mysql.withMysql(cairn, pool, { ...options, serverless: false })",
  },
  {
    name: "heartbeat-id-in-metrics",
    rule: "The metrics don't have a database's secret id.",
    file: "local/metrics/outboxes.ts",
    find: "id: outbox.digest",
    replace: "id: outbox.id",
  },
];
