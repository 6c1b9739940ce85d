// tags: on-postgres-store
import { describe, expect, it } from "vitest";
import { useApi } from "../../support/api.ts";
import type { Client } from "../../support/http/client.ts";
import type { Delivery, RecoverPage, XaAnswer } from "../../support/http/shapes.ts";
import { newXid, unique } from "../../support/names.ts";
import {
  availableOn,
  begin,
  browseAll,
  countsOf,
  drain,
  expectOk,
  expectOther,
  expectRefused,
  expectXa,
  newQueue,
  newQueues,
  newSession,
  take,
} from "../../support/steps/moves.ts";

const service = useApi();

const prepare = (c: Client, xid: string, work: object) =>
  c.call<XaAnswer>("POST", `/dtx/${xid}/prepare`, { body: work });
const commitNow = (c: Client, xid: string, work: object) =>
  c.call<XaAnswer>("POST", `/dtx/${xid}/commit`, { body: { onePhase: true, ...work } });
const toQueue = (queue: string, ...bodies: readonly string[]) => ({
  queue,
  messages: bodies.map((body) => ({ body })),
});

const textsOf = (deliveries: readonly Pick<Delivery, "body">[]) => deliveries.map(({ body }) => body);

describe("a prepare that brings its work", () => {
  it("makes an ordinary prepared branch", async () => {
    const c = service.client;
    const [from, to] = [await newQueue(c, ["in"]), await newQueue(c)];
    const [delivery] = await take(c, from);
    const xid = newXid();
    const work = { accept: [delivery?.deliveryId], enqueue: [toQueue(to, "out 1", "out 2")] };

    expect(expectOk(await prepare(c, xid, work))).toEqual({ xa: "XA_OK", state: "prepared" });
    expect(await browseAll(c, to)).toEqual([]);
    const { branches } = expectOk(
      await c.call<{ branches: { xid: string }[] }>("GET", `/dtx?xidPrefix=${xid.slice(0, 12)}`),
    );
    expect(branches.map((branch) => branch.xid)).toEqual([xid]);
    expectXa(await c.commit(xid), "XA_OK");
    expect(textsOf(await drain(c, to))).toEqual(["out 1", "out 2"]);
    expect(await drain(c, from)).toEqual([]);
  });

  it("gives the messages back on rollback", async () => {
    const c = service.client;
    const [from, to] = [await newQueue(c, ["in"]), await newQueue(c)];
    const [delivery] = await take(c, from);
    const xid = newXid();
    expectXa(await prepare(c, xid, { accept: [delivery?.deliveryId], enqueue: [toQueue(to, "out")] }), "XA_OK");
    expectXa(await c.rollback(xid), "XA_OK");

    expect(await drain(c, from)).toMatchObject([{ body: "in", redelivered: true }]);
    expect(await drain(c, to)).toEqual([]);
  });

  it("answers the same work the same, and refuses other work under its xid", async () => {
    const c = service.client;
    const queue = await newQueue(c);
    const xid = newXid();
    const work = { enqueue: [toQueue(queue, "a")] };
    expectXa(await prepare(c, xid, work), "XA_OK");

    expect(expectOk(await prepare(c, xid, work))).toEqual({ xa: "XA_OK", state: "prepared", remembered: true });
    expectRefused(await prepare(c, xid, { enqueue: [toQueue(queue, "b")] }), "not-allowed");
    expectXa(await c.commit(xid), "XA_OK");
    expect(expectOk(await prepare(c, xid, work))).toMatchObject({ xa: "XA_OK", remembered: true });
    expectRefused(await prepare(c, xid, { enqueue: [toQueue(queue, "b")] }), "not-allowed");
    expect(textsOf(await drain(c, queue))).toEqual(["a"]);
  });

  it("is committed by a one-phase commit that brings the same work", async () => {
    const c = service.client;
    const [from, to] = [await newQueue(c, ["in"]), await newQueue(c)];
    const xid = newXid();
    const [delivery] = await take(c, from);
    const work = { accept: [delivery?.deliveryId], enqueue: [toQueue(to, "out")] };
    expectXa(await prepare(c, xid, work), "XA_OK");
    expectRefused(await commitNow(c, xid, { enqueue: [toQueue(to, "other")] }), "not-allowed");

    expect(expectOk(await commitNow(c, xid, work))).toEqual({ xa: "XA_OK" });

    expect(textsOf(await drain(c, to))).toEqual(["out"]);
    expect(expectOk(await commitNow(c, xid, work))).toEqual({ xa: "XA_OK", remembered: true });
    expect(expectOk(await prepare(c, xid, work))).toEqual({ xa: "XA_OK", remembered: true });
    expect(await availableOn(c, from, to)).toEqual([0, 0]);
  });

  it("is refused when it comes again after a rollback", async () => {
    const c = service.client;
    const queue = await newQueue(c);
    const xid = newXid();
    const work = { enqueue: [toQueue(queue, "a")] };
    expectXa(await prepare(c, xid, work), "XA_OK");
    expectXa(await c.rollback(xid), "XA_OK");

    expectOther(await prepare(c, xid, work), "rolled-back", "XA_RBROLLBACK");
    expect(await drain(c, queue)).toEqual([]);
  });

  it("names each delivery that is lost, and does nothing then", async () => {
    const c = service.client;
    const [from, to] = [await newQueue(c, ["1", "2"]), await newQueue(c)];
    const deliveries = await take(c, from, 2);
    const ids = deliveries.map(({ deliveryId }) => deliveryId);
    expectOk(await c.accept([ids[1] ?? ""]));
    const answer = await prepare(c, newXid(), { accept: ids, enqueue: [toQueue(to, "out")] });

    expectRefused(answer, "delivery-lost");
    expect(answer.problem?.errors).toEqual([{ path: "accept[1]", message: "not-found" }]);
    expect(await drain(c, to)).toEqual([]);
    expectOk(await c.accept([ids[0] ?? ""]));
  });

  it("is refused as a whole when one of its queues is missing or full", async () => {
    const c = service.client;
    const free = await newQueue(c);
    const full = await newQueue(c, ["x"], { maxMessages: 1 });
    const enqueue = [toQueue(free, "a")];

    expectRefused(await prepare(c, newXid(), { enqueue: [...enqueue, toQueue(unique(), "b")] }), "not-found");
    const refused = await prepare(c, newXid(), { enqueue: [...enqueue, toQueue(full, "b")] });
    expectRefused(refused, "resource-limit-exceeded");
    expect(refused.problem?.detail).toBe(`queue ${full} is full`);
    expect(await drain(c, free)).toEqual([]);
  });

  it("refuses more than one transaction takes, with the limit", async () => {
    const c = service.client;
    const queue = await newQueue(c);
    // A record for each group, and one for the queue.
    const messages = Array.from({ length: 91 }, (_, i) => ({ body: "a", group: `g${i}` }));
    const answer = await prepare(c, newXid(), { enqueue: [{ queue, messages }] });

    expectRefused(answer, "invalid-argument");
    expect(answer.problem?.detail).toContain("more than 91 records");
    expectXa(await prepare(c, newXid(), { enqueue: [{ queue, messages: messages.slice(1) }] }), "XA_OK");
  });

  it("takes more in steps: hidden until the commit, once, and within the queue's limit", async () => {
    const c = service.client;
    const queue = await newQueue(c, [], { maxMessages: 1_000 });
    const enqueue = Array.from({ length: 501 }, (_, i) => ({
      queue,
      messages: [{ body: `${i}`, deduplicationId: `${i}` }],
    }));
    const [xid, work] = [newXid(), { enqueue, inSteps: true }];
    expect((await prepare(c, xid, { enqueue })).problem?.detail).toContain("at most 500 entries");
    expectXa(await prepare(c, xid, work), "XA_OK");
    expect(expectOk(await prepare(c, xid, work))).toMatchObject({ remembered: true });
    expectRefused(await prepare(c, newXid(), work), "resource-limit-exceeded");
    expect(await drain(c, queue)).toEqual([]);
    expectXa(await c.commit(xid), "XA_OK");

    expect((await drain(c, queue)).map(({ body }) => body)).toEqual(enqueue.map((_, i) => `${i}`));
  });

  it("refuses steps for accepts that don't fit one transaction, and for an enqueue in a session", async () => {
    const c = service.client;
    const queue = await newQueue(c);
    const messages = Array.from({ length: 91 }, (_, i) => ({ body: "a", group: `g${i}` }));
    expectOk(await c.enqueue(queue, messages), 201);
    const accept = (await take(c, queue, 91)).map(({ deliveryId }) => deliveryId);
    const body = { messages, inSteps: true };

    expect((await prepare(c, newXid(), { accept, inSteps: true })).problem?.detail).toContain("more than 91 records");
    expectRefused(await (await newSession(c)).call("POST", `/queues/${queue}/messages`, { body }), "invalid-argument");
  });

  it("takes messages for 40 queues", async () => {
    const c = service.client;
    const queues = await newQueues(c, 40);
    const xid = newXid();
    expectXa(await prepare(c, xid, { enqueue: queues.map((queue) => toQueue(queue, "x".repeat(300))) }), "XA_OK");
    expectXa(await c.commit(xid), "XA_OK");

    expect(await availableOn(c, ...queues)).toEqual(queues.map(() => 1));
  });

  it("is refused under the xid of a branch that a session started", async () => {
    const c = service.client;
    const queue = await newQueue(c);
    const xid = newXid();
    const session = await newSession(c);
    await begin(session, xid);
    const work = { enqueue: [toQueue(queue, "a")] };

    expectRefused(await prepare(c, xid, work), "not-allowed");
    expectXa(await session.end(xid), "XA_OK");
    expectRefused(await commitNow(c, xid, work), "not-allowed");
    expectXa(await c.commit(xid, { onePhase: true }), "XA_OK");
    expectRefused(await prepare(c, xid, work), "not-allowed");
    expect(await drain(c, queue)).toEqual([]);
  });

  it("answers a repeated call as an operator decided the branch", async () => {
    const c = service.client;
    const queue = await newQueue(c);
    const [committed, rolledBack] = [newXid(), newXid()];
    const work = { enqueue: [toQueue(queue, "a")] };
    for (const xid of [committed, rolledBack]) expectXa(await prepare(c, xid, work), "XA_OK");
    expectOk(await c.heuristic(committed, "commit"));
    expectOk(await c.heuristic(rolledBack, "rollback"));

    expectXa(await prepare(c, committed, work), "XA_OK");
    expectOther(await prepare(c, rolledBack, work), "heuristically-rolled-back", "XA_HEURRB");
    expectOk(await c.forget(rolledBack), 204);
    expectOther(await prepare(c, rolledBack, work), "rolled-back", "XA_RBROLLBACK");
    expect(textsOf(await drain(c, queue))).toEqual(["a"]);
  });

  it("accepts a delivery once that is named twice", async () => {
    const c = service.client;
    const queue = await newQueue(c, ["1", "2"]);
    const [first, second] = (await take(c, queue, 2)).map(({ deliveryId }) => deliveryId);
    const xid = newXid();
    expectXa(await prepare(c, xid, { accept: [first, first] }), "XA_OK");
    const lost = await prepare(c, newXid(), { accept: [second, first, first] });

    expectRefused(lost, "delivery-lost");
    expect(lost.problem?.errors).toEqual([
      { path: "accept[1]", message: "locked" },
      { path: "accept[2]", message: "locked" },
    ]);
    expectXa(await c.commit(xid), "XA_OK");
    expect(await countsOf(c, queue)).toEqual({ available: 0, leased: 1, held: 0 });
  });

  it("may have no work at all", async () => {
    const c = service.client;
    const xid = newXid();
    expectXa(await prepare(c, xid, { accept: [] }), "XA_OK");

    expect(expectOk(await prepare(c, xid, { enqueue: [] })).remembered).toBe(true);
    expectXa(await c.commit(xid), "XA_OK");
    expectXa(await commitNow(c, newXid(), { accept: [], enqueue: [] }), "XA_OK");
  });

  it("checks the epoch of a session that it names, and does not depend on that session afterwards", async () => {
    const c = service.client;
    const queue = await newQueue(c);
    const session = await newSession(c);
    const { session: name = "", epoch = 0 } = session.context;
    const work = { enqueue: [toQueue(queue, "a")] };
    expectRefused(await prepare(c.with({ session: name, epoch: epoch + 1 }), newXid(), work), "session-fenced");
    expectRefused(await commitNow(c.with({ session: name, epoch: epoch + 1 }), newXid(), work), "session-fenced");
    const xid = newXid();
    expectXa(await prepare(session, xid, work), "XA_OK");
    expectOk(await session.detach(name), 204);

    expectXa(await c.commit(xid), "XA_OK");
    expect(textsOf(await drain(c, queue))).toEqual(["a"]);
  });

  it("is listed and shown without a session", async () => {
    const c = service.client;
    const xid = newXid();
    expectXa(await prepare(c, xid, { enqueue: [] }), "XA_OK");
    const { branches } = expectOk(await c.call<RecoverPage>("GET", `/dtx?xidPrefix=${xid}`));

    expect(branches).toHaveLength(1);
    expect(branches[0]).not.toHaveProperty("session");
    expect(expectOk(await c.getBranch(xid))).not.toHaveProperty("session");
  });

  it("keeps transient messages, delays and deduplication ids", async () => {
    const c = service.client;
    const queue = await newQueue(c, [], { messageDurability: "never" });
    const messages = [
      { body: "transient", deliveryMode: "transient" },
      { body: "late", delaySeconds: 100 },
      { body: "first", deduplicationId: "d" },
    ];
    const xid = newXid();
    expectXa(await prepare(c, xid, { enqueue: [{ queue, messages }, toQueue(queue, "last")] }), "XA_OK");
    expectXa(await c.commit(xid), "XA_OK");
    const again = [{ body: "second", deduplicationId: "d" }];
    expectXa(await commitNow(c, newXid(), { enqueue: [{ queue, messages: again }] }), "XA_OK");

    expect(textsOf(await drain(c, queue))).toEqual(["transient", "first", "last"]);
    service.wait(101_000);
    expect(textsOf(await drain(c, queue))).toEqual(["late"]);
  });

  it("says which message is delayed for longer than its queue keeps it", async () => {
    const c = service.client;
    const [free, short] = [await newQueue(c), await newQueue(c, [], { retentionSeconds: 60 })];
    const messages = [{ body: "a" }, { body: "b", delaySeconds: 60 }];
    const answer = await prepare(c, newXid(), { enqueue: [toQueue(free, "a"), { queue: short, messages }] });

    expectRefused(answer, "invalid-argument");
    expect(answer.problem?.errors).toMatchObject([{ path: "enqueue[1].messages[1].delaySeconds" }]);
  });

  it("reserves capacity, for which a ring drops its oldest messages", async () => {
    const c = service.client;
    const ring = await newQueue(c, ["1", "2"], { maxMessages: 2, overflow: "ring" });
    const limited = await newQueue(c, [], { maxMessages: 1 });
    const xid = newXid();
    expectXa(await prepare(c, xid, { enqueue: [toQueue(ring, "3"), toQueue(limited, "a")] }), "XA_OK");

    expect(textsOf(await browseAll(c, ring))).toEqual(["2"]);
    expectRefused(await c.enqueue(limited, [{ body: "b" }]), "resource-limit-exceeded");
    expectXa(await c.rollback(xid), "XA_OK");
    expectXa(await commitNow(c, newXid(), { enqueue: [toQueue(ring, "4", "5"), toQueue(limited, "c")] }), "XA_OK");
    expect(textsOf(await drain(c, ring))).toEqual(["4", "5"]);
    expect(textsOf(await drain(c, limited))).toEqual(["c"]);
  });

  it("sends messages to the dead-letter queue if their queue is deleted before the commit", async () => {
    const c = service.client;
    const deadLetterQueue = await newQueue(c);
    const [from, to] = [await newQueue(c, ["in"]), await newQueue(c, [], { deadLetterQueue })];
    const [delivery] = await take(c, from);
    const xid = newXid();
    expectXa(await prepare(c, xid, { accept: [delivery?.deliveryId], enqueue: [toQueue(to, "out")] }), "XA_OK");
    for (const queue of [from, to]) expectOk(await c.deleteQueue(queue), 204);
    expectXa(await c.commit(xid), "XA_OK");

    expect(textsOf(await drain(c, deadLetterQueue))).toEqual(["out"]);
  });

  it("refuses missing exchanges, messages without a route and large bodies as an enqueue does", async () => {
    const c = service.client;
    const to = (exchange: string) => ({ exchange, routingKey: unique(), mandatory: true, messages: [{ body: "a" }] });

    expectRefused(await prepare(c, newXid(), { enqueue: [to(unique())] }), "not-found");
    expectRefused(await prepare(c, newXid(), { enqueue: [to("amq.direct")] }), "no-route");
    const large = toQueue(await newQueue(c), "x".repeat(1024 * 1024 + 1));
    expectRefused(await prepare(c, newXid(), { enqueue: [large] }), "payload-too-large");
  });

  it("is forgotten after 24 h", async () => {
    const c = service.client;
    const queue = await newQueue(c);
    const xid = newXid();
    expectXa(await commitNow(c, xid, { enqueue: [toQueue(queue, "a")] }), "XA_OK");
    service.wait(24 * 3_600_000 + 1_000);
    expect(expectOk(await commitNow(c, xid, { enqueue: [toQueue(queue, "b")] }))).toEqual({ xa: "XA_OK" });

    expect(textsOf(await drain(c, queue))).toEqual(["a", "b"]);
  });

  it("routes by exchanges too", async () => {
    const c = service.client;
    const queue = await newQueue(c);
    expectOk(await c.bind("amq.topic", { queue, bindingKey: `${queue}.*` }), 201);
    const enqueue = [{ exchange: "amq.topic", routingKey: `${queue}.new`, messages: [{ body: "a" }] }];
    expectXa(await commitNow(c, newXid(), { enqueue }), "XA_OK");

    expect(textsOf(await drain(c, queue))).toEqual(["a"]);
  });
});

describe("a one-phase commit that brings its work", () => {
  it("moves messages in one call, once however often it is repeated", async () => {
    const c = service.client;
    const [from, to] = [await newQueue(c, ["in"]), await newQueue(c)];
    const [delivery] = await take(c, from);
    const xid = newXid();
    const work = { accept: [delivery?.deliveryId], enqueue: [toQueue(to, "out")] };

    expect(expectOk(await commitNow(c, xid, work))).toEqual({ xa: "XA_OK" });
    expect(expectOk(await commitNow(c, xid, work))).toEqual({ xa: "XA_OK", remembered: true });
    expect(textsOf(await drain(c, to))).toEqual(["out"]);
    expect(await drain(c, from)).toEqual([]);
  });

  it("moves a message to the end of its own queue, also of a limited one", async () => {
    const c = service.client;
    const queue = await newQueue(c, ["1", "2"], { maxMessages: 3 });
    const [delivery] = await take(c, queue);
    expectXa(
      await commitNow(c, newXid(), { accept: [delivery?.deliveryId], enqueue: [toQueue(queue, "1 again")] }),
      "XA_OK",
    );

    expect(textsOf(await drain(c, queue))).toEqual(["2", "1 again"]);
  });

  it("needs onePhase", async () => {
    const answer = await service.client.call("POST", `/dtx/${newXid()}/commit`, { body: { enqueue: [] } });

    expect(answer.problem?.errors).toMatchObject([{ path: "onePhase" }]);
  });
});
