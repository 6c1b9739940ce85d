// tags: slow
import { afterAll, describe, expect, it } from "vitest";
import * as responses from "../../../shared/api/responses.ts";
import { routes } from "../../../shared/api/routes.ts";
import type { Answer } from "../../support/http/http.ts";
import { newXid, unique } from "../../support/names.ts";
import { useService } from "../../support/service.ts";
import { beat, newDatabaseId } from "../../support/steps/outboxes.ts";
import { cancelling, timersOn } from "../../support/steps/timers.ts";

const service = useService();
const schemas = { ...responses };
const operations = Object.fromEntries(routes.map((route) => [route.lambda, route]));
const told = new Map<string, Set<number>>();

/** Validates a response with the route's schema in the document. */
const documented = (lambda: string, answer: Answer<unknown>): void => {
  const where = `${lambda} ${answer.status}`;
  if (answer.problem !== undefined) {
    expect(schemas.problem.safeParse(answer.problem).error, where).toBeUndefined();
    expect(["invalid-argument", ...(operations[lambda]?.problems ?? [])], where).toContain(answer.problem.code);
  } else {
    const known = operations[lambda]?.responses[answer.status];
    expect(known, where).toBeDefined();
    if (known?.[1] !== undefined) expect(schemas[known[1]].safeParse(answer.body).error, where).toBeUndefined();
  }
  told.set(lambda, (told.get(lambda) ?? new Set()).add(answer.status));
};

describe("responses match docs/openapi.json:", () => {
  it("queues, messages and deliveries", async () => {
    const c = service.client;
    const [queue, letters] = [unique("orders"), unique("letters")];
    documented("health", await c.health());
    documented("store/status", await c.storeStatus());
    documented("queues/declare", await c.declare(letters));
    documented(
      "queues/declare",
      await c.declare(queue, { deadLetterQueue: letters, maxDeliveries: 3, maxMessages: 9 }),
    );
    documented("queues/declare", await c.declare(letters));
    documented("queues/declare", await c.declare(letters, { strictOrder: true }));
    documented("queues/declare", await c.declare("amq.mine"));
    documented("queues/list", await c.listQueues({ limit: 1 }));
    documented("queues/change", await c.changeQueue(queue, { maxMessages: 10 }));
    documented("queues/change", await c.changeQueue(queue, { maxBytes: 10 }));
    documented("queues/change", await c.changeQueue(queue, { deadLetterQueue: unique() }));
    const full = {
      body: "b",
      contentType: "text/plain",
      correlationId: "c",
      replyTo: "r",
      headers: { a: "b", n: 1, t: true },
      ttlSeconds: 600,
      priority: 4,
      deduplicationId: "d",
    };
    documented(
      "queues/enqueue",
      await c.enqueue(queue, [full, { body: "" }, { body: "AA==", bodyEncoding: "base64" }]),
    );
    documented("queues/enqueue", await c.enqueue(queue, [full]));
    documented("queues/enqueue", await c.enqueue(queue, Array(20).fill({ body: "" })));
    documented("queues/enqueue", await c.enqueue(queue, []));
    documented("queues/enqueue", await c.enqueue(unique(), [full]));
    documented("queues/browse", await c.browse(queue, { limit: 1 }));
    const acquired = await c.acquire(queue, { maxMessages: 2 });
    documented("queues/acquire", acquired);
    const ids = acquired.body.deliveries.map(({ deliveryId }) => deliveryId);
    documented("deliveries/extend", await c.extend(ids, 60));
    documented("queues/explain-wait", await c.call("GET", `/queues/${queue}/waits?sequence=0`));
    documented("queues/leases", await c.leases(queue, { limit: 1 }));
    const { messageId = "" } = acquired.body.deliveries[0] ?? {};
    documented("queues/browse", await c.browse(queue, { messageId }));
    documented("deliveries/reject", await c.reject(ids.slice(0, 1), "not mine"));
    documented("queues/chart", await c.chart(queue));
    documented("queues/message-summary", await c.summary(letters));
    documented("queues/runs", await c.runs(queue));
    documented("queues/run-summary", await c.runSummary(queue));
    documented("queues/redrive", await c.redrive(letters));
    documented("queues/redrive", await c.redrive(letters, letters));
    documented("queues/redrive", await c.redrive(unique()));
    documented("queues/acquire", await c.acquire(letters, { settle: "none" }));
    documented("deliveries/release", await c.release(ids.slice(1), { delaySeconds: 9 }));
    documented("deliveries/accept", await c.accept(ids));
    documented("queues/end-leases", await c.endLeases(queue, ["0", "1"]));
    documented("queues/end-delays", await c.endDelays(queue, ["0", "1"]));
    documented("queues/get", await c.getQueue(queue));
    documented("queues/settings", await c.call("GET", `/queues/${queue}/settings`));
    documented("queues/settings", await c.call("GET", `/queues/${unique()}/settings`));
    await c.enqueue(queue, [{ body: "sync", key: "k", delaySeconds: 9 }]);
    documented("queues/find-key", await c.findKey(queue, "k"));
    documented("queues/outcome", await c.outcome(queue, "k"));
    documented("queues/remove-key", await c.removeKey(queue, "k"));
    documented("queues/purge", await c.purge(queue));
    documented("queues/delete", await c.deleteQueue(queue, { ifEmpty: true }));
    documented("queues/delete", await c.deleteQueue(letters));
    documented("queues/delete", await c.deleteQueue(letters, { force: true }));
    documented("queues/get", await c.getQueue(letters));
  });

  it("timers", async () => {
    const c = service.client;
    const [queue, xid] = [unique("reminders"), newXid()];
    const timers = timersOn(c, queue);
    documented("timers/cancel", await timers.cancel("a"));
    await c.declare(queue);
    documented("timers/set", await timers.set("a", { cron: "0 3 * * *", timeZone: "Asia/Tokyo" }));
    documented("timers/set", await timers.set("b", { inSeconds: 600, message: { body: "", group: "g", priority: 4 } }));
    documented("dtx/prepare", await c.prepare(xid, { timers: [cancelling(queue, "a")] }));
    documented("dtx/get", await c.getBranch(xid));
    documented("queues/branch-messages", await c.call("GET", `/queues/${queue}/branch?xid=${xid}`));
    documented("timers/list", await timers.list("?limit=1"));
    documented("timers/set", await timers.set("c", { afterCohort: queue }));
    documented("timers/cohort", await c.call("GET", `/cohorts?id=${queue}`));
    documented("timers/get", await timers.get("b"));
    documented("dtx/commit", await c.commit(xid));
    documented("dtx/commit-and-acquire", await c.call("POST", `/consumers/${queue}/commit`, { body: { xid } }));
    documented("timers/get", await timers.get("a"));
    documented("timers/cancel", await timers.cancel("b"));
  });

  it("exchanges and bindings", async () => {
    const c = service.client;
    const [queue, exchange] = [unique("orders"), unique("events")];
    await c.declare(queue);
    documented(
      "exchanges/declare",
      await c.declareExchange(exchange, { type: "headers", alternateExchange: "amq.fanout" }),
    );
    documented(
      "exchanges/declare",
      await c.declareExchange(exchange, { type: "headers", alternateExchange: "amq.fanout" }),
    );
    documented("exchanges/declare", await c.declareExchange(exchange, { type: "direct" }));
    documented("exchanges/declare", await c.declareExchange(exchange, { type: "headers" }));
    documented("exchanges/declare", await c.declareExchange(unique(), { type: "topic", alternateExchange: unique() }));
    const given = { kind: "order", n: 1, b: true, there: null, "x-match": "any" };
    documented("exchanges/bind", await c.bind(exchange, { queue, bindingKey: "k", arguments: given }));
    documented("exchanges/bind", await c.bind(exchange, { queue, bindingKey: "k", arguments: given }));
    documented("exchanges/bind", await c.bind(exchange, { queue, bindingKey: "k" }));
    await c.bind(exchange, { queue, bindingKey: "l" });
    documented("exchanges/list-bindings", await c.listBindings(exchange, { limit: 1 }));
    documented("exchanges/publish", await c.publish(exchange, [{ body: "", headers: { n: 1 } }, { body: "" }]));
    documented("exchanges/publish", await c.publish(exchange, [{ body: "" }], { mandatory: true }));
    documented("exchanges/get", await c.getExchange(exchange));
    documented("exchanges/get", await c.getExchange(unique()));
    documented("exchanges/unbind", await c.unbind(exchange, { queue, bindingKey: "k" }));
    documented("exchanges/unbind", await c.unbind(exchange, { queue, bindingKey: "k" }));
    documented("exchanges/delete", await c.deleteExchange(exchange));
    documented("exchanges/delete", await c.deleteExchange(exchange));
    documented("exchanges/delete", await c.deleteExchange("amq.topic"));
  });

  it("commands and completions", async () => {
    const c = service.client;
    const [queue, exchange, name] = [unique("orders"), unique("events"), unique("billing")];
    const s = await c.attached(name);
    const { later } = s;
    documented("queues/declare", await later.declare(queue, { messageDurability: "never" }));
    documented("exchanges/declare", await later.declareExchange(exchange, { type: "fanout" }));
    documented("exchanges/bind", await later.bind(exchange, { queue }));
    documented("queues/enqueue", await later.enqueue(queue, [{ body: "1" }]));
    documented("exchanges/publish", await later.publish(exchange, [{ body: "2" }]));
    documented("sessions/sync", await s.sync(name));
    documented("queues/enqueue", await s.enqueue(queue, [{ body: "3" }]));
    documented("exchanges/publish", await s.publish(exchange, [{ body: "4" }]));
    const id = "MC8wLzAvVG9rZW4vR2VuL3F1ZXVl";
    documented("deliveries/accept", await later.accept([id]));
    documented("deliveries/release", await later.release([id]));
    documented("deliveries/reject", await later.reject([id]));
    documented("exchanges/unbind", await later.unbind(exchange, { queue }));
    documented("exchanges/delete", await later.deleteExchange(exchange));
    // The worker may complete the command before the first request.
    for (let status = 200; status === 200;) {
      await Promise.all(Array.from({ length: 10 }, () => later.enqueue(queue, [{ body: "5" }])));
      const synced = await s.sync(name, 0);
      documented("sessions/sync", synced);
      status = synced.status;
    }
    documented("queues/delete", await later.deleteQueue(queue));
    documented("sessions/sync", await s.sync(name));
    documented("sessions/completions", await s.completions(name));
    documented("sessions/completions", await s.completions(unique()));
    const stale = c.with({ session: name, epoch: 9 }).later;
    documented("queues/declare", await stale.declare(queue));
    documented("deliveries/accept", await stale.accept([id]));
  });

  it("sessions, branches and recovery", async () => {
    const c = service.client;
    const queue = unique("orders");
    await c.declare(queue);
    const name = unique("billing");
    documented("sessions/attach", await c.attach(name));
    documented("sessions/attach", await c.attach(name, 60));
    const s = c.with({ session: name, epoch: 2 });
    documented("sessions/attach", await s.keepAlive(name));
    const xid = newXid();
    documented("dtx/start", await s.start(xid));
    documented("dtx/start", await s.start(xid));
    documented("dtx/get-timeout", await c.getTimeout(xid));
    documented("dtx/set-timeout", await c.setTimeout(xid, 300));
    await c.enqueue(queue, [{ body: "taken" }]);
    documented("queues/enqueue", await s.within(xid).enqueue(queue, [{ body: "added" }]));
    const taken = await s.within(xid).acquire(queue);
    documented("queues/acquire", taken);
    documented("deliveries/accept", await s.within(xid).accept([taken.body.deliveries[0]?.deliveryId ?? ""]));
    documented("sessions/get", await c.getSession(name));
    documented("sessions/list", await c.listSessions());
    const database = newDatabaseId();
    documented("outboxes/forget", await c.call("DELETE", `/outboxes/${database}`));
    documented("sessions/attach", await beat(c, database, { periodSeconds: 30 }));
    documented("outboxes/list", await c.call("GET", "/outboxes"));
    documented("outboxes/forget", await c.call("DELETE", `/outboxes/${database}`));
    documented("dtx/get", await c.getBranch(xid));
    documented("dtx/end", await s.end(xid, { suspend: true }));
    documented("dtx/start", await s.start(xid, { resume: true }));
    documented("dtx/end", await s.end(xid));
    documented("dtx/prepare", await c.prepare(xid));
    documented("dtx/prepare", await c.prepare(xid));
    documented("dtx/many", await c.call("POST", "/dtx", { body: { prepare: [{ xid }], commit: [{ xid: "1.00." }] } }));
    documented("dtx/recover", await c.recoverPage({ limit: 1 }));
    documented("recovery", await c.recovery());
    documented("sessions/attach", await c.attach(name));
    documented("dtx/get", await c.getBranch(xid));
    documented("dtx/heuristic", await c.heuristic(xid, "commit"));
    documented("dtx/rollback", await c.rollback(xid));
    documented("dtx/get", await c.getBranch(xid));
    documented("dtx/recover", await c.recoverPage());
    documented("dtx/forget", await c.forget(xid));
    documented("dtx/get", await c.getBranch(xid));
    documented("dtx/commit", await c.commit(xid));
    const again = c.with({ session: name, epoch: 3 });
    documented("dtx/start", await s.start(xid));
    documented("dtx/start", await again.start(xid));
    documented("dtx/end", await again.end(xid));
    documented("dtx/commit", await c.commit(xid, { onePhase: true }));
    documented("dtx/commit", await c.commit(xid));
    documented("dtx/rollback", await c.rollback(xid));
    documented("dtx/start", await again.start(xid));
    documented("dtx/end", await again.end(xid, { fail: true }));
    documented("dtx/start", await again.start(xid, { join: true }));
    documented("dtx/prepare", await c.prepare(xid));
    documented("dtx/rollback", await c.rollback(xid));
    documented("dtx/commit", await c.commit(xid));
    documented("sessions/detach", await again.detach(name));
    documented("sessions/detach", await c.detach(unique()));
  });

  afterAll(() => {
    const answered = [...told].flatMap(([lambda, statuses]) => [...statuses].map((status) => `${lambda} ${status}`));
    const successes = routes.flatMap(({ lambda }) =>
      Object.keys(operations[lambda]?.responses ?? {}).map((status) => `${lambda} ${status}`),
    );
    expect(answered).toEqual(expect.arrayContaining(successes));
  });
});
