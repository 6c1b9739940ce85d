/** `at` in a message. In all else, such a message is like those of `delays.test.ts`. */
import { describe, expect, it } from "vitest";
import type { Client } from "../../support/http/client.ts";
import type { MessageInput } from "../../support/http/shapes.ts";
import { type InProcess, useInProcessService } from "../../support/in-process.ts";
import { newXid } from "../../support/names.ts";
import { queueWithHistory, runsOf } from "../../support/steps/history.ts";
import {
  acceptAll,
  begin,
  bodiesOf,
  browseAll,
  endAndPrepare,
  expectOk,
  expectRefused,
  expectXa,
  newQueue,
  newSession,
  take,
} from "../../support/steps/moves.ts";
import { packBody, packXids } from "../../support/steps/packs.ts";
import { delayedOn } from "../../support/steps/times.ts";

const service = useInProcessService();

const HOUR_MS = 3_600_000;
const OUTAGE_MS = 600_000;

/** Two messages that share their record with one that has a delay. */
const jobsAt = (at: number): MessageInput[] => [
  { body: "number", at },
  { body: "delay", delaySeconds: 7_200 },
  { body: "text", at: new Date(at + 1).toISOString(), delaySeconds: 1 },
];

/** With these, a call has more records than one commit takes. */
const fillers: MessageInput[] = Array.from({ length: 100 }, (_, i) => ({ body: "filler", group: `g${i}` }));

/** Each begins to send the messages, and returns the step that finishes that. */
type Way = (process: InProcess, queue: string, messages: MessageInput[]) => Promise<() => Promise<unknown>>;

const committing = (c: Client, xid: string) => async () => expectXa(await c.commit(xid), "XA_OK");

const stepwise =
  (more: MessageInput[]): Way =>
  async ({ client }, queue, messages) => {
    const [session, xid] = [await newSession(client), newXid()];
    const work = await begin(session, xid);
    expectOk(await work.enqueue(queue, messages), 201);
    for (let i = 0; i < more.length; i += 50) expectOk(await work.enqueue(queue, more.slice(i, i + 50)), 201);
    await endAndPrepare(session, xid);
    return committing(client, xid);
  };

const inOneCall =
  (more: MessageInput[]): Way =>
  async ({ client }, queue, messages) => {
    const xid = newXid();
    const enqueue = [{ queue, messages: [...messages, ...more] }];
    expectXa(await client.prepare(xid, { enqueue, inSteps: more.length > 0 }), "XA_OK");
    return committing(client, xid);
  };

const inPack =
  (isWhole: boolean): Way =>
  async ({ client }, queue, messages) => {
    const { xid, parts } = packXids(messages.length);
    expectXa(await client.prepare(xid, packBody(messages.map((one) => ({ send: [[queue, one]] })))), "XA_OK");
    return async () => {
      for (const one of isWhole ? [xid] : parts) await committing(client, one)();
    };
  };

const ways: Readonly<Record<string, Way>> = {
  "a branch": stepwise([]),
  "a large branch": stepwise(fillers),
  "a branch in one call": inOneCall([]),
  "a large branch in one call": inOneCall(fillers),
  "a pack": inPack(true),
  "the parts of a pack": inPack(false),
  "a branch that publishes": async ({ client }, queue, messages) => {
    const xid = newXid();
    expectOk(await client.bind("amq.direct", { queue, bindingKey: queue }), 201);
    const enqueue = [{ exchange: "amq.direct", routingKey: queue, messages }];
    expectXa(await client.prepare(xid, { enqueue }), "XA_OK");
    return committing(client, xid);
  },
  "an asynchronous command": async (process, queue, messages) => {
    expectOk(await (await newSession(process.client, 3_600)).later.enqueue(queue, messages), 202);
    return () => process.runWorker();
  },
  "the command queue": async (process, queue, messages) => {
    const transient = messages.map((one) => ({ ...one, deliveryMode: "transient" }) as const);
    expectOk(await process.client.enqueue(queue, transient), 202);
    return () => process.runWorker();
  },
};

describe("a message with at", () => {
  it.each(Object.entries(ways))("keeps its time while %s waits, and a delay begins afterwards", async (_, way) => {
    const process = await service.process("one");
    const [queue, at] = [await newQueue(process.client), service.now() + HOUR_MS];
    const finish = await way(process, queue, jobsAt(at));
    service.wait(OUTAGE_MS);
    const finishedAtMs = service.now();
    await finish();
    const { delay, ...others } = await delayedOn(process.client, queue);
    expect(others).toEqual({ number: at, text: at + 1 });
    expect(delay).toBeGreaterThanOrEqual(finishedAtMs + 2 * HOUR_MS);
  });

  it("keeps its time in an enqueue that is larger than one commit, on a queue with a limit", async () => {
    const { client: c } = await service.process("one");
    const [queue, at] = [await newQueue(c, [], { maxMessages: 500 }), service.now() + HOUR_MS];
    const messages = [{ body: "first", at }, ...fillers.map((one) => ({ ...one, at }))];
    expectOk(await c.enqueue(queue, messages), 201);
    expect(await delayedOn(c, queue)).toEqual({ first: at, filler: at });
  });

  it("is due at once if its time has passed, and its time to live begins when it is available", async () => {
    const { client: c } = await service.process("one");
    const [queue, xid, nowMs] = [await newQueue(c, [], { messageTtlSeconds: 1_800 }), newXid(), service.now()];
    const messages = [
      { body: "before the call", at: "1969-07-20T20:17:00Z", delaySeconds: 7_200 },
      { body: "before the commit", at: nowMs + OUTAGE_MS },
      { body: "later", at: nowMs + 2 * HOUR_MS },
    ];
    expectXa(await c.prepare(xid, { enqueue: [{ queue, messages }] }), "XA_OK");
    service.wait(HOUR_MS);
    await committing(c, xid)();
    const seen = [];
    for (const minutes of [0, 25, 10, 50, 10]) {
      service.wait(minutes * 60_000);
      seen.push(await bodiesOf(c, queue));
    }
    const past = ["before the call", "before the commit"];
    expect(seen).toEqual([past, past, [], ["later"], []]);
  });

  it("shows the delay that remained at its call, and its wait in the history counts from its time", async () => {
    const { client: c } = await service.process("one");
    const [queue, xid, at] = [await queueWithHistory(c), newXid(), service.now() + HOUR_MS];
    expectXa(await c.prepare(xid, { enqueue: [{ queue, messages: [{ body: "x", at }] }] }), "XA_OK");
    service.wait(OUTAGE_MS);
    await committing(c, xid)();
    service.wait(HOUR_MS);
    const deliveries = await take(c, queue);
    expect(deliveries.map(({ delaySeconds = 0 }) => Math.round(delaySeconds / 600))).toEqual([6]);
    await acceptAll(c, deliveries);
    await expect.poll(async () => (await runsOf(c, queue))[0]?.waitMs).toBeGreaterThanOrEqual(OUTAGE_MS);
  });

  it("is not delayed as a dead letter, or when it is moved before its time", async () => {
    const { client: c } = await service.process("one");
    const [letters, other, at] = [await newQueue(c), await newQueue(c), service.now() + HOUR_MS];
    const queue = await newQueue(c, [], { deadLetterQueue: letters });
    expectOk(await c.enqueue(queue, [{ body: "moved", at }]), 201);
    expectOk(await c.endDelays(queue, ["0"]));
    expect(expectOk(await c.redrive(queue, other))).toMatchObject({ redriven: 1 });
    expectOk(await c.enqueue(queue, [{ body: "dead", at }]), 201);
    expectOk(await c.deleteQueue(queue), 204);
    expect([await bodiesOf(c, other), await bodiesOf(c, letters)]).toEqual([["moved"], ["dead"]]);
  });

  it.each([
    [1_893_456_000, "multiply seconds by 1000"],
    ["202701071345", "its digits may be a date and a time"],
    [20_270_107_134_523, "its digits may be a date and a time"],
    ["2030-01-31T09:00:00", "it has no time zone"],
    ["2300-01-01T00:00:00Z", "at most ten years ahead"],
    [true, "must be a text such as"],
    [Date.now() + 365 * 24 * HOUR_MS, "must be less than 86400 seconds ahead"],
  ])("is refused with the time %s", async (at, advice) => {
    const { client: c } = await service.process("one");
    const queue = await newQueue(c, [], { retentionSeconds: 86_400 });
    const refused = await c.enqueue(queue, [{ body: "right" }, { body: "wrong", at: at as string }]);
    expect(refused.problem?.errors).toEqual([{ path: "messages[1].at", message: expect.stringContaining(advice) }]);
    expect(await browseAll(c, queue)).toEqual([]);
  });
});

describe("a repeated call", () => {
  it("is recognized after its time has passed", async () => {
    const { client: c } = await service.process("one");
    const [queue, xid, at] = [await newQueue(c), newXid(), service.now() + OUTAGE_MS];
    expectOk(await c.bind("amq.direct", { queue, bindingKey: queue }), 201);
    const plain = { body: "é", headers: { at: 1 }, delaySeconds: 600 };
    for (const message of Array(3).fill({ ...plain, at })) {
      expectOk(await c.enqueue(queue, [message], { "idempotency-key": `enqueue-${queue}` }), 201);
      const key = { "idempotency-key": `publish-${queue}` };
      expectOk(await c.publish("amq.direct", [message], { routingKey: queue }, key), 201);
      expectXa(await c.prepare(xid, { enqueue: [{ queue, messages: [message] }] }), "XA_OK");
      service.wait(OUTAGE_MS);
    }
    await committing(c, xid)();
    expect(await bodiesOf(c, queue)).toEqual(["é", "é", "é"]);
  });

  it("is another call if it has another at, and no delay", async () => {
    const { client: c } = await service.process("one");
    const [queue, xid, at] = [await newQueue(c), newXid(), service.now() + HOUR_MS];
    const enqueue = (ms: number) => c.enqueue(queue, [{ body: "x", at: ms }], { "idempotency-key": queue });
    const prepare = (ms: number) => c.prepare(xid, { enqueue: [{ queue, messages: [{ body: "x", at: ms }] }] });
    expectOk(await enqueue(at), 201);
    expectRefused(await enqueue(at + 1), "idempotency-key-reused");
    expectXa(await prepare(at), "XA_OK");
    expect((await prepare(at + 1)).status).toBe(409);
  });
});

it("a timer keeps its time while its branch waits, and refuses at in its message", async () => {
  const { client: c } = await service.process("one");
  const [queue, xid, at] = [await newQueue(c), newXid(), service.now() + HOUR_MS];
  const refused = await c.prepare(newXid(), { timers: [{ queue, key: "k", at, message: { body: "x", at } }] });
  expect(refused.problem?.errors).toMatchObject([{ path: "timers[0].message.at" }]);
  expectXa(await c.prepare(xid, { timers: [{ queue, key: "k", at, message: { body: "x" } }] }), "XA_OK");
  service.wait(OUTAGE_MS);
  await committing(c, xid)();
  expect(expectOk(await c.call("GET", `/queues/${queue}/timers/k`))).toMatchObject({
    dueAt: new Date(at).toISOString(),
  });
});
