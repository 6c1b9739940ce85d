/** Calls with one deduplication id, of which at least one needs several transactions. */
import { describe, expect, it } from "vitest";
import type { Client } from "../../../support/http/client.ts";
import { type InProcess, type SdkCall, useInProcessService } from "../../../support/in-process.ts";
import { newXid } from "../../../support/names.ts";
import { twoProcesses } from "../../../support/processes.ts";
import { newFanout, standingOn } from "../../../support/steps/exchanges.ts";
import { expectOk, expectRefused, expectXa, newQueue } from "../../../support/steps/moves.ts";
import { holdCalls } from "../../../support/tables/held-calls.ts";

const service = useInProcessService();

const once = { body: "once", deduplicationId: "id" };

/** Each group needs a record. */
const large = [once, ...Array.from({ length: 100 }, (_, i) => ({ body: "other", group: `${i}` }))];

const writes = ({ operation, input }: SdkCall, text: string): boolean =>
  operation === "TransactWriteItems" && JSON.stringify(input).includes(text);

const moments = {
  "before its decision": (call: SdkCall) => writes(call, 'outcome\\":\\"commit'),
  "after its decision": (call: SdkCall) => writes(call, '"M#'),
};

type Moment = keyof typeof moments;

const both = Object.keys(moments) as Moment[];

/** Runs `other` while the process stands still in `first`. */
const interrupt = async <A, B>(process: InProcess, at: Moment, first: () => Promise<A>, other: () => Promise<B>) => {
  const calls = holdCalls(process, (call) => (moments[at](call) ? at : undefined));
  const running = first();
  await calls.held(at);
  const second = await other();
  calls.release(at);
  return [await running, second] as const;
};

const crash = (process: InProcess, at: Moment): void => {
  process.onCall = async (call, next) => {
    if (!moments[at](call)) return next();
    call.request.stop();
    return new Promise(() => {});
  };
};

/** The stored copies of `once`, as an answer names them. */
const stored = async (c: Client, queue: string) =>
  expectOk(await c.browse(queue, { limit: 500 }))
    .messages.filter(({ body }) => body === once.body)
    .map(({ messageId, sequence }) => ({ messageId, queues: [{ queue, sequence }] }));

describe.each(both)("a large enqueue, %s", (at) => {
  const isDecided = at === "after its decision";

  it.each([
    ["large", large],
    ["small", [once]],
  ])("and a concurrent %s one name the same message, one as a duplicate", async (_, messages) => {
    const [one, { client: c }] = await twoProcesses(service);
    const queue = await newQueue(c);
    const answers = await interrupt(
      one,
      at,
      () => one.client.enqueue(queue, large),
      () => c.enqueue(queue, messages),
    );
    const [original] = await stored(c, queue);
    expect(answers.map((answer) => expectOk(answer, 201).messages[0])).toEqual([
      { ...original, duplicate: !isDecided },
      { ...original, duplicate: isDecided },
    ]);
    const all = String(large.length + messages.length - 1);
    expect(await c.stats(queue)).toMatchObject({ enqueued: all, available: all });
  });

  it("is a duplicate exactly if a concurrent branch was first", async () => {
    const [one, { client: c }] = await twoProcesses(service);
    const queue = await newQueue(c);
    const xid = newXid();
    expectXa(await c.prepare(xid, { enqueue: [{ queue, messages: [once] }] }), "XA_OK");
    const [answer] = await interrupt(
      one,
      at,
      () => one.client.enqueue(queue, large),
      () => c.commit(xid),
    );
    const copies = (await stored(c, queue)).map((copy) => ({ ...copy, duplicate: !isDecided }));
    expect(expectOk(answer, 201).messages.slice(0, 1)).toEqual(copies);
  });

  it("crashes: the message is on the queue when the retry is answered", async () => {
    const [one, { client: c }] = await twoProcesses(service);
    const queue = await newQueue(c);
    crash(one, at);
    expectRefused(await one.client.enqueue(queue, large), "unavailable");
    const { duplicate, ...told } = expectOk(await c.enqueue(queue, large), 201).messages[0] ?? {};
    expect(duplicate).toBe(isDecided);
    expect(await stored(c, queue)).toEqual([told]);
    expectOk(await c.recovery());
    expect(await stored(c, queue)).toEqual([told]);
  });
});

it.each<[string, (c: Client, queue: string) => Promise<unknown>]>([
  ["a transient message", (c, queue) => c.enqueue(queue, [{ ...once, deliveryMode: "transient" }])],
  ["a branch", (c, queue) => c.commit(newXid(), { onePhase: true, enqueue: [{ queue, messages: [once] }] })],
])("a duplicate as %s finishes the crashed enqueue, too", async (_, send) => {
  const [one, { client: c }] = await twoProcesses(service);
  const queue = await newQueue(c);
  crash(one, "after its decision");
  expectRefused(await one.client.enqueue(queue, large), "unavailable");
  await send(c, queue);
  expect(await c.stats(queue)).toMatchObject({ available: String(large.length) });
});

describe("a publish whose ids and reservations do not fit into one transaction", () => {
  const scene = async () => {
    const [one, { client: c }] = await twoProcesses(service);
    const { exchange, queues } = await newFanout(c, 52, { maxMessages: 2, maxBytes: 8 });
    const expectOnce = async (): Promise<void> => {
      expect(await standingOn(c, queues)).toEqual(queues.map(() => ["once"]));
      // Exactly its own capacity is in use.
      expectRefused(await c.publish(exchange, [{ body: "12345" }]), "resource-limit-exceeded");
      expectOk(await c.publish(exchange, [{ body: "1234" }]), 201);
      expectRefused(await c.publish(exchange, [{ body: "" }]), "resource-limit-exceeded");
    };
    return { one, c, expectOnce, publish: (from: Client) => () => from.publish(exchange, [once]) };
  };

  it.each(both)("meets the same publish %s", async (at) => {
    const { one, c, publish, expectOnce } = await scene();
    const answers = await interrupt(one, at, publish(one.client), publish(c));
    const [first, second] = answers.map((answer) => expectOk(answer, 201).messages[0]);
    expect(first).toEqual({ ...second, duplicate: !second?.duplicate });
    await expectOnce();
  });

  it("begins again if recovery has freed its capacity", async () => {
    const { one, c, publish, expectOnce } = await scene();
    const [answer, recovery] = await interrupt(one, "before its decision", publish(one.client), () => c.recovery());
    expect(expectOk(recovery).finished).toBe(1);
    expect(expectOk(answer, 201).messages[0]?.duplicate).toBe(false);
    await expectOnce();
  });

  it("keeps neither ids nor capacity after a crash before its decision", async () => {
    const { one, c, publish, expectOnce } = await scene();
    crash(one, "before its decision");
    expectRefused(await publish(one.client)(), "unavailable");
    expect(expectOk(await publish(c)(), 201).messages[0]?.duplicate).toBe(false);
    expectOk(await c.recovery());
    await expectOnce();
  });
});
