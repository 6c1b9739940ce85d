// tags: slow
/**
 * Every later version must serve a table that commit c5d413a wrote: `test/support/fixtures/README.md`. The tests use it through the
 * HTTP API only, so that they hold for every later form of the records.
 */
import { readFile } from "node:fs/promises";
import { beforeAll, describe, expect, it } from "vitest";
import type { Client } from "../../support/http/client.ts";
import type { QueueSettings } from "../../support/http/shapes.ts";
import { type InProcess, useInProcessService } from "../../support/in-process.ts";
import { numerals } from "../../support/names.ts";
import { contractDefaults } from "../../support/settings.ts";
import {
  acceptAll,
  bodiesOf,
  browseAll,
  countsOf,
  drain,
  expectOk,
  expectRefused,
  expectXa,
  stateOf,
  take,
} from "../../support/steps/moves.ts";
import { isFull } from "../../support/suite/size.ts";
import { type OldTable, type StoredItem, serveOldTable } from "../../support/tables/old-table.ts";

const service = useInProcessService("dynamodb");

let old: OldTable;

beforeAll(async () => {
  old = JSON.parse(
    await readFile(new URL("../../support/fixtures/table-c5d413a.json", import.meta.url), "utf8"),
  ) as OldTable;
});

const serve = (items = old.items): Promise<InProcess> => serveOldTable(service, { ...old, items });

/** A client that uses a session which the old version attached. */
const inSession = (c: Client, session: string): Client => c.with({ session, epoch: old.epochs[session] ?? 0 });

const xidOf = (name: string): string => `1.${Buffer.from(name).toString("hex")}.`;

const delivery = (name: string): string => {
  const id = old.deliveries[name];
  if (id === undefined) throw new Error(`the fixture has no delivery ${name}`);
  return id;
};

/** As the pinned table spells them: with a space. */
const storedTexts = (what: string, count: number) => numerals(count).map((n) => `${what} ${n}`);

/** Queues whose settings are not the defaults. */
const settings: Readonly<Record<string, QueueSettings>> = {
  "every-setting": {
    messageDurability: "always",
    strictOrder: true,
    leaseSeconds: 60,
    maxDeliveries: 3,
    deadLetterQueue: "letters",
    messageTtlSeconds: 3600,
    retentionSeconds: 86_400,
    maxMessages: 100,
    maxBytes: 100_000,
    overflow: "ring",
    partitions: 4,
  },
  never: { messageDurability: "never" },
  // This queue does not exist. The old version did not check that.
  misspelt: { deadLetterQueue: "leters", maxDeliveries: 1 },
  full: { maxMessages: 2, maxBytes: 1000 },
  ring: { maxMessages: 3, overflow: "ring" },
  kept: { retentionSeconds: 86_400, messageTtlSeconds: 7200 },
  dying: { deadLetterQueue: "letters", maxDeliveries: 1 },
  "to-limited": { maxMessages: 10 },
  ...Object.fromEntries(storedTexts("wide", 15).map((name) => [name.replace(" ", "-"), { maxMessages: 10 }])),
};

const withDefaults = [
  ..."again bodies bound by-completed-command commands defaults dropped-by-command early fields from halfway".split(
    " ",
  ),
  ..."large-commit large-prepared large-rollback leases letters once routed-a routed-b settled states to".split(" "),
];

const queues: ReadonlyMap<string, QueueSettings> = new Map(
  [...Object.entries(settings), ...withDefaults.map((name) => [name, {}] as const)].map(([name, own]) => [
    name,
    { ...contractDefaults, ...own },
  ]),
);

const expectQueues = async (c: Client): Promise<void> => {
  const listed = expectOk(await c.listQueues({ limit: 500 })).queues;
  expect(listed.map(({ queue }) => queue).toSorted()).toEqual([...queues.keys()].toSorted());
  for (const one of listed) expect(one).toMatchObject(queues.get(one.queue) ?? {});
  await Promise.all(
    [...queues].map(async ([queue, own]) => {
      expect(expectOk(await c.getQueue(queue))).toMatchObject({ queue, ...own });
      if (queue !== "misspelt") expectOk(await c.declare(queue, own));
    }),
  );
};

describe("A table that commit c5d413a wrote: queues", () => {
  it("are listed with their settings, and can be declared again with the same ones", async () => {
    const { client: c } = await serve();
    await expectQueues(c);
    expectRefused(await c.declare("defaults", { strictOrder: true }), "precondition-failed");
    expectRefused(await c.getQueue("deleted"), "not-found");
  });

  const names = Object.keys(contractDefaults);
  const lacking: readonly [string, string[]][] = [
    ["any setting", names],
    ...(isFull ? names : []).map((name): [string, string[]] => [name, [name]]),
  ];

  it.each(lacking)("that were declared before %s existed have its default", async (_, lacked) => {
    const isLeftOut = ([name, value]: [string, unknown]) =>
      lacked.includes(name) && value === contractDefaults[name as keyof typeof contractDefaults];
    const without = (item: StoredItem): StoredItem => {
      const { settings: all } = item;
      if (all === null || typeof all !== "object") return item;
      const kept = Object.entries(all).filter((setting) => !isLeftOut(setting));
      return { ...item, settings: Object.fromEntries(kept) };
    };
    const { client: c } = await serve(old.items.map(without));
    await expectQueues(c);
    expectOk(await c.enqueue("defaults", [{ body: "to an old queue" }]), 201);
    expect(await drain(c, "defaults")).toMatchObject([{ body: "to an old queue" }]);
  });

  it("keep their limits, and free capacity when messages leave", async () => {
    const { client: c } = await serve();
    expectRefused(await c.enqueue("full", [{ body: "third" }]), "resource-limit-exceeded");
    expect((await drain(c, "full")).map(({ body }) => body)).toEqual(["first", "second"]);
    expectOk(await c.enqueue("full", [{ body: "third" }, { body: "fourth" }]), 201);
    expectRefused(await c.enqueue("full", [{ body: "fifth" }]), "resource-limit-exceeded");
    expectOk(await c.enqueue("ring", [{ body: "four" }]), 201);
    expect(await bodiesOf(c, "ring")).toEqual(["two", "three", "four"]);
  });

  it("keep the messages of all partitions", async () => {
    const { client: c } = await serve();
    const from = ["a", "b", "c", "d"].map((session) => `from ${session}`);
    expect((await bodiesOf(c, "every-setting")).toSorted()).toEqual(from);
    expect((await drain(c, "every-setting")).map(({ body }) => body).toSorted()).toEqual(from);
  });

  it("that were deleted are removed, and their messages are dead-lettered", async () => {
    const process = await serve();
    const { client: c } = process;
    const counter = BigInt(old.changeCounter);
    expect(expectOk(await c.storeStatus())).toMatchObject({ storeId: old.storeId, changeCounter: String(counter) });
    service.wait(2 * 3_600_000);
    for (let runs = 0; runs < 3; runs++) await process.runSchedule();
    const letters = (await browseAll(c, "letters")).filter(({ deadLetter }) => deadLetter?.queue === "deleted");
    expect(letters.map(({ body }) => body).toSorted()).toEqual(["leased of a deleted queue", "of a deleted queue"]);
    expect(await bodiesOf(c, "again")).toEqual(["of the second life"]);
    expect(BigInt(expectOk(await c.storeStatus()).changeCounter)).toBeGreaterThanOrEqual(counter);
  });
});

describe("A table that commit c5d413a wrote: messages", () => {
  it("have all their fields and exact bodies", async () => {
    const { client: c } = await serve();
    const first = {
      body: "every field",
      bodyEncoding: "utf8",
      contentType: "application/json",
      messageId: "m-1",
      correlationId: "c-1",
      replyTo: "replies",
      headers: { text: "v", number: 1.5, yes: true },
      deliveryMode: "persistent",
      ttlSeconds: 7200,
      priority: 4,
      deduplicationId: "d-1",
    };
    const expected = [first, { body: "AP8Q", bodyEncoding: "base64" }, { body: "" }, { body: "Grüße, 世界" }];
    expect(await browseAll(c, "fields")).toMatchObject(expected);
    const taken = await take(c, "fields", 5);
    expect(taken).toMatchObject(expected.map((message) => ({ ...message, redelivered: false, deliveryCount: 1 })));
    await acceptAll(c, taken);
    const large = [..."abc"].map((letter) => letter.repeat(2000));
    const bodies = [...large, "d".repeat(500_000), "small beside large"];
    expect(await bodiesOf(c, "bodies")).toEqual(bodies);
    expect((await drain(c, "bodies")).map(({ body }) => body)).toEqual(bodies);
    expect((await drain(c, "kept")).map(({ body }) => body)).toEqual(["short", "k".repeat(3000)]);
  });

  it("of one batch each have their own state", async () => {
    const { client: c } = await serve();
    expect(await countsOf(c, "states")).toEqual({ available: 4, leased: 2, held: 1 });
    const available = await take(c, "states", 9, 3600);
    expect(available.map(({ body, redelivered, deliveryCount }) => [body, redelivered, deliveryCount])).toEqual([
      ["message 0", true, 2],
      ["message 5", true, 2],
      ["message 7", false, 1],
      ["message 8", false, 1],
    ]);
    await acceptAll(c, available);
    expect(expectOk(await c.accept([delivery("states 6")])).outcomes).toMatchObject([{ status: "accepted" }]);
    expectXa(await c.rollback("1.686f6c64.01"), "XA_OK");
    expect((await drain(c, "states")).map(({ body }) => body)).toEqual(["message 3"]);
    service.wait(1_800_000);
    expect((await drain(c, "states")).map(({ body }) => body)).toEqual(["message 1"]);
    expect(await countsOf(c, "states")).toEqual({ available: 0, leased: 0, held: 0 });
  });

  it("stay leased while the lease and its session are valid", async () => {
    const { client: c } = await serve();
    const names = ["leases living", "leases detached", "leases over"];
    const { outcomes } = expectOk(await c.accept(names.map(delivery)));
    expect(outcomes.map(({ status }) => status)).toEqual(["accepted", "lease-lost", "lease-lost"]);
    const left = await take(c, "leases", 3);
    expect(left.map(({ body, deliveryCount }) => [body, deliveryCount])).toEqual([
      ["of a session that was detached", 2],
      ["of nobody, for a second", 2],
    ]);
  });

  it("that were dead-lettered say why, and can be redriven", async () => {
    const { client: c } = await serve();
    // A read of the queue moves expired messages.
    expect(await drain(c, "dying")).toEqual([]);
    const letters = (await browseAll(c, "letters")).filter(({ deadLetter }) => deadLetter?.queue === "dying");
    expect(letters).toMatchObject([
      { body: "rejected", messageId: "r-1", headers: { k: "v" }, deadLetter: { reason: "rejected", note: "no use" } },
      { body: "delivered", deadLetter: { deliveryCount: 1 } },
      { body: "expired", deadLetter: { reason: "expired" } },
    ]);
    expect(expectOk(await c.redrive("letters")).redriven).toBe(3);
    expect((await drain(c, "dying")).map(({ body }) => body)).toEqual(["rejected", "delivered", "expired"]);
    // Without a dead-letter queue, a message that has reached `maxDeliveries` stays.
    expectOk(await c.release([delivery("misspelt")]));
    expect(await countsOf(c, "misspelt")).toEqual({ available: 0, leased: 1, held: 0 });
  });

  it("are recognized by their deduplication id and by the Idempotency-Key of their call", async () => {
    const { client: c } = await serve();
    const again = expectOk(await c.enqueue("once", [{ body: "other", messageId: "o-9", deduplicationId: "o" }]), 201);
    expect(again.messages).toMatchObject([{ messageId: "o-1", duplicate: true, queues: [{ sequence: "0" }] }]);
    const call = [{ body: "idempotent", messageId: "o-2" }];
    const repeated = expectOk(await c.enqueue("once", call, { "idempotency-key": "key-1" }), 201);
    expect(repeated.messages).toMatchObject([{ messageId: "o-2", queues: [{ queue: "once", sequence: "1" }] }]);
    expectRefused(
      await c.enqueue("once", [{ body: "another" }], { "idempotency-key": "key-1" }),
      "idempotency-key-reused",
    );
    expect(await bodiesOf(c, "once")).toEqual(["deduplicated", "idempotent"]);
  });

  it("in the command queue are enqueued once", async () => {
    const process = await serve();
    const { client: c } = process;
    const transient = old.queued.filter(({ body }) => !body.includes('"wake"'));
    expect(transient).toHaveLength(3);
    await service.queues.fill(service.tableName, transient);
    await process.runWorker("twice");
    expect((await drain(c, "never")).map(({ body }) => body).toSorted()).toEqual([
      "applied",
      "g".repeat(300_000),
      "in the command queue",
    ]);
    expect(await bodiesOf(c, "commands")).toContain("transient of a session");
  });
});

describe("A table that commit c5d413a wrote: exchanges", () => {
  it("route as before, and can be changed", async () => {
    const { client: c } = await serve();
    const publish = async (exchange: string, body: string, more = {}, headers = {}) =>
      expectOk(await c.publish(exchange, [{ body, headers }], more), 201);
    expect(expectOk(await c.getExchange("by-key"))).toMatchObject({ type: "direct", alternateExchange: "rest" });
    expect(expectOk(await c.getExchange("by-headers"))).toMatchObject({ type: "headers", stats: { unroutable: "1" } });
    expect(expectOk(await c.listBindings("by-headers")).bindings).toMatchObject([
      { queue: "routed-a", arguments: { "x-match": "any", color: "red", size: 3 } },
    ]);
    await publish("by-key", "key", { routingKey: "a" });
    await publish("by-key", "alternate", { routingKey: "b" });
    await publish("by-topic", "topic", { routingKey: "orders.2" });
    await publish("by-headers", "headers", {}, { color: "red", size: 4 });
    await publish("amq.topic", "standard", { routingKey: "standard" });
    expect(await bodiesOf(c, "routed-a")).toEqual(["orders.new", "key", "topic", "headers"]);
    expect(await bodiesOf(c, "routed-b")).toEqual(["orders.new", "alternate", "topic", "standard"]);
    expectRefused(await c.deleteExchange("rest"), "not-allowed");
    expectOk(await c.unbind("by-key", { queue: "routed-a", bindingKey: "a" }), 204);
    expectOk(await c.deleteExchange("by-key"), 204);
    expectOk(await c.deleteExchange("rest"), 204);
    expectOk(await c.deleteQueue("routed-a"), 204);
    expect(expectOk(await c.listBindings("by-topic")).bindings).toMatchObject([{ queue: "routed-b" }]);
  });
});

describe("A table that commit c5d413a wrote: branches", () => {
  const states = {
    active: "active",
    suspended: "suspended",
    idle: "idle",
    "rollback-only": "rollback-only",
    brief: "rollback-only",
    "timed-out": "timed-out",
    prepared: "prepared",
    "prepared-limited": "prepared",
    "large-prepared": "prepared",
    bulky: "prepared",
    "to-deleted": "prepared",
    "heuristic-commit": "heuristically-committed",
    "heuristic-rollback": "heuristically-rolled-back",
    "large-commit": "deciding",
    "large-rollback": "deciding",
    committed: "committed",
    dropped: "committed",
    "rolled-back": "rolled-back",
  };

  it("are in their states, and recover lists those in doubt", async () => {
    const { client: c } = await serve();
    for (const [name, state] of Object.entries(states))
      expect([name, await stateOf(c, xidOf(name))]).toEqual([name, state]);
    const inDoubt = Object.entries(states).filter(([, state]) => state === "prepared" || state.startsWith("heuristic"));
    const expected = [...inDoubt.map(([name]) => xidOf(name)), "1.686f6c64.01"];
    expect((await c.recover()).map(({ xid }) => xid).toSorted()).toEqual(expected.toSorted());
  });

  it("continue from their state, and apply their operations once", async () => {
    const { client: c } = await serve();
    const [worker, other] = [inSession(c, "worker"), inSession(c, "other")];
    const active = xidOf("active");
    expectOk(await other.within(active).enqueue("to", [{ body: "to active, by another" }]), 201);
    for (const s of [worker, other]) expectXa(await s.end(active), "XA_OK");
    expectXa(await c.commit(active, { onePhase: true }), "XA_OK");
    expectXa(await worker.start(xidOf("suspended"), { resume: true }), "XA_OK");
    expectXa(await worker.end(xidOf("suspended")), "XA_OK");
    expectXa(await c.rollback(xidOf("suspended")), "XA_OK");
    expectXa(await c.prepare(xidOf("idle")), "XA_OK");
    expectXa(await c.commit(xidOf("idle")), "XA_OK");
    for (const name of ["rollback-only", "brief", "prepared-limited"]) expectXa(await c.rollback(xidOf(name)), "XA_OK");
    expectXa(await c.rollback(xidOf("timed-out")), "XA_RBTIMEOUT");
    for (const name of ["prepared", "committed", "bulky", "to-deleted"]) expectXa(await c.commit(xidOf(name)), "XA_OK");
    expectXa(await c.rollback(xidOf("rolled-back")), "XA_OK");
    expectXa(await c.commit(xidOf("heuristic-commit")), "XA_HEURCOM");
    for (const name of ["heuristic-commit", "heuristic-rollback"]) expectOk(await c.forget(xidOf(name)), 204);
    service.wait(31_000);
    expect(await stateOf(c, xidOf("late"))).toBe("timed-out");

    const committed = ["heuristic-commit", "committed", "active", "active, by another", "idle", "prepared"];
    const added = (await drain(c, "to")).map(({ body }) => body);
    expect(added).toEqual([...committed.map((name) => `to ${name}`), "e".repeat(5000)]);
    const rolledBack = "suspended rollback-only timed-out heuristic-rollback rolled-back prepared-limited".split(" ");
    const back = await drain(c, "from");
    expect(back.map(({ body, redelivered }) => [body, redelivered])).toEqual(
      rolledBack.map((name) => [`from ${name}`, true]),
    );
    expect(await countsOf(c, "from")).toEqual({ available: 0, leased: 0, held: 0 });
    expect(await bodiesOf(c, "letters")).toContain("for a deleted queue");
    // The branch's reserved capacity is free again.
    const ten = storedTexts("limited", 10).map((body) => ({ body }));
    expectOk(await c.enqueue("to-limited", ten), 201);
  });

  it("that are large are completed as decided, or can be committed", async () => {
    const process = await serve();
    const { client: c } = process;
    const added = (count: number) => storedTexts("added", count);
    expectXa(await c.commit(xidOf("large-commit")), "XA_OK");
    expectOk(await c.recovery());
    expect(await stateOf(c, xidOf("large-rollback"))).toBe("rolled-back");
    expectXa(await c.commit(xidOf("large-prepared")), "XA_OK");
    expect(await bodiesOf(c, "large-commit")).toEqual(added(96));
    expect(await bodiesOf(c, "large-rollback")).toEqual(["taken 0", "taken 1"]);
    expect((await drain(c, "large-prepared")).map(({ body }) => body)).toEqual(added(40));
  });
});

describe("A table that commit c5d413a wrote: sessions", () => {
  it("continue with their epochs, which are never reused", async () => {
    const { client: c } = await serve();
    expect(expectOk(await c.getSession("holder"))).toMatchObject({ epoch: 1, state: "attached" });
    expectOk(await inSession(c, "holder").keepAlive("holder"));
    for (const name of ["leaver", "brief"]) {
      expectRefused(await inSession(c, name).keepAlive(name), "session-fenced");
      expect(expectOk(await c.attach(name))).toMatchObject({ epoch: 2, resumed: true });
    }
    const { sessions } = expectOk(await c.listSessions());
    expect(sessions.map(({ session }) => session)).toEqual(["brief", "holder", "leaver"]);
    const { inDoubt } = expectOk(await c.attach("holder")).recovery;
    expect(inDoubt).toMatchObject([{ xid: "1.686f6c64.01", dequeues: [{ queue: "states", sequence: "3" }] }]);
    expectRefused(await inSession(c, "holder").keepAlive("holder"), "session-fenced");
  });

  it("have the completions of their commands", async () => {
    const { client: c } = await serve();
    const { completions, completedThrough } = expectOk(await inSession(c, "done").completions("done"));
    expect(completedThrough).toBe("4");
    expect(completions).toMatchObject([
      { commandId: "1", status: 201, body: { messages: [{ queues: [{ queue: "commands" }] }] } },
      { commandId: "2", status: 404, body: { code: "not-found" } },
      { commandId: "3", status: 200, body: { outcomes: [{ deliveryId: delivery("accepted"), status: "accepted" }] } },
      { commandId: "4", status: 201, body: { queue: "by-completed-command" } },
    ]);
    const early = inSession(c, "early");
    expect(expectOk(await early.completions("early")).completedThrough).toBe("2");
    const message = [{ body: "second", messageId: "e-2" }];
    const repeated = expectOk(await early.enqueue("early", message, { "idempotency-key": "key-3" }), 201);
    expect(repeated.messages).toMatchObject([{ messageId: "e-2", queues: [{ sequence: "1" }] }]);
    expect(await bodiesOf(c, "early")).toEqual(["first", "second"]);
  });

  it("execute their pending commands of every kind, with one completion each", async () => {
    const process = await serve();
    const { client: c } = process;
    await process.runSchedule();
    await process.runWorker("twice at once");
    const sender = inSession(c, "sender");
    const { completions } = expectOk(await sender.completions("sender"));
    const statuses = [201, 201, 201, 200, 200, 200, 201, 204, 201, 204, 201, 204];
    expect(completions.map(({ commandId, status }) => [commandId, status])).toEqual(
      statuses.map((status, i) => [String(i + 1), status]),
    );
    const message = [{ body: "behind, awaited", messageId: "b-1" }];
    const awaited = expectOk(await sender.enqueue("commands", message, { "idempotency-key": "key-2" }), 201);
    expect(awaited.messages).toMatchObject([{ messageId: "b-1" }]);
    const sent = ["complete", "open enqueue", "f".repeat(3000), "behind, transient", "behind, awaited"];
    // Transient and persistent messages may overtake each other.
    expect((await bodiesOf(c, "commands")).toSorted()).toEqual(sent.toSorted());
    expect(await bodiesOf(c, "routed-a")).toEqual(["orders.new", "open publish"]);
    expect(expectOk(await c.getQueue("by-open-command"))).toMatchObject({ maxMessages: 5 });
    expectRefused(await c.getQueue("dropped-by-command"), "not-found");
    expect(expectOk(await c.getExchange("exchange-by-command"))).toMatchObject({ type: "topic" });
    expectRefused(await c.getExchange("dropped-exchange"), "not-found");
    expect(expectOk(await c.listBindings("command-exchange")).bindings).toMatchObject([{ queue: "commands" }]);
    expect(expectOk(await c.listBindings("rest")).bindings).toMatchObject([{ queue: "routed-b" }]);
    // Commands that an old worker had partly executed.
    expect(expectOk(await inSession(c, "halfway").completions("halfway")).completions).toMatchObject([
      { status: 200, body: { outcomes: [{ status: "accepted" }, { status: "accepted" }] } },
    ]);
    expect(await countsOf(c, "halfway")).toEqual({ available: 0, leased: 0, held: 0 });
    expect(expectOk(await inSession(c, "fan-out").completions("fan-out")).completions).toMatchObject([{ status: 201 }]);
    for (const wide of storedTexts("wide", 15)) {
      expect(await bodiesOf(c, wide.replace(" ", "-"))).toEqual(storedTexts("to all", 5));
    }
  });
});
