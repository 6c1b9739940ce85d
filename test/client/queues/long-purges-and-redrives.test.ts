/** A purge, a redrive or a deletion that takes several calls or attempts leaves alone what arrives after it has begun. */

import { afterEach, beforeAll, beforeEach, describe, expect, it, vi } from "vitest";
import { redrive as redriveCommand } from "../../../cli/messages/list-redrive-purge.ts";
import { endLeases as endLeasesCommand } from "../../../cli/queues/show.ts";
import { connect } from "../../../cli/service/service.ts";
import { Cairn } from "../../../client/src/index.ts";
import { LONG_CALL_MS } from "../../../shared/domain/limits.ts";
import type { Client } from "../../support/http/client.ts";
import { type InProcess, type SdkCall, useInProcessService } from "../../support/in-process.ts";
import { unique } from "../../support/names.ts";
import {
  bodiesOf,
  countsOf,
  enqueueBodies,
  expectOk,
  expectRefused,
  newQueue,
  take,
} from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { withPriorities } from "../../support/steps/priorities.ts";

const service = useInProcessService();
/** It serves the operation under test, and `c` does all else. */
let slow: InProcess;
let c: Client;
/** No call goes there: `serve` answers them all. */
const url = "http://cairn.invalid";

beforeAll(async () => {
  slow = await service.process("slow");
  c = (await service.process("other")).client;
});
beforeEach(() => slow.restart());
afterEach(() => vi.restoreAllMocks());

const isBatchWrite = ({ operation, input }: SdkCall) =>
  !/Get|Query/.test(operation) && JSON.stringify(input).includes('"M#0');

/** Each call runs out of time with its first change of a batch. */
const runOutOfTime = () => {
  slow.onCall = async (call, next) => {
    const result = await next();
    if (isBatchWrite(call)) call.request.aheadMs = LONG_CALL_MS;
    return result;
  };
};

/** The first call dies after its first change of a batch. */
const dieOnce = () => {
  slow.onCall = async (call, next) => {
    const result = await next();
    if (!isBatchWrite(call)) return result;
    slow.onCall = undefined;
    call.request.stop();
    return result;
  };
};

type Pass = (body?: object) => Promise<Response>;

/** Lets `slow` answer the client. `around` gets each call that changes something, and its number from 1. Returns their count. */
function serve(around: (pass: Pass, number: number, body: Record<string, unknown>) => Promise<Response>) {
  const changes = { count: 0 };
  vi.spyOn(globalThis, "fetch").mockImplementation((target, request = {}) => {
    const pass: Pass = async (body) => {
      const path = String(target).slice(url.length);
      const answer = await slow.fetch(path, { ...request, ...(body && { body: JSON.stringify(body) }) });
      return new Response((await answer.text()) || null, answer);
    };
    if (request.method === "GET") return pass();
    if (++changes.count > 30) return Promise.resolve(refusal("", "the operation doesn't end"));
    return around(pass, changes.count, JSON.parse(String(request.body ?? "{}")));
  });
  return changes;
}

const afterEachCall = (act: (number: number) => Promise<unknown>) =>
  serve(async (pass, number) => {
    const answer = await pass();
    await act(number);
    return answer;
  });

const refusal = (path: string, message: string) =>
  Response.json(
    { code: "invalid-argument", detail: `${path} ${message}`, retryable: false, errors: [{ path, message }] },
    { status: 400 },
  );

const queueOf = (name: string) => new Cairn({ url }).queue(name);

/** Each message gets a batch of its own. They are spread over all lanes, partitions and tenants. */
const fill = async (queue: string, body: string, count: number) => {
  const hasLanes = "priorities" in Object(expectOk(await c.call("GET", `/queues/${queue}`)));
  for (let i = 0; i < count; i++) {
    expectOk(await c.enqueue(queue, [{ body, priority: hasLanes ? (4 * i) % 10 : 4, tenant: `t${i % 3}` }]), 201);
  }
};

const layouts = [{}, { partitions: 4 }, { priorities: 3 }, { tenants: true }];

describe("a purge of several calls", () => {
  it.each(layouts)("spares the messages that are sent during it, with %o", async (settings) => {
    const queue = await newQueue(c, [], settings);
    await fill(queue, "old", 40);
    runOutOfTime();
    const calls = afterEachCall(() => fill(queue, "new", 3));

    expect(await queueOf(queue).purge()).toBe(40);
    expect(calls.count).toBeGreaterThan(1);
    expect(await bodiesOf(c, queue)).toEqual(Array(3 * calls.count).fill("new"));
  });

  it("spares the new partitions of a queue that grows, and empties the earlier ones", async () => {
    const queue = await newQueue(c);
    await fill(queue, "old", 20);
    expectOk(await c.call("PATCH", `/queues/${queue}`, { body: { partitions: 2 } }));
    await fill(queue, "old", 20);
    runOutOfTime();
    afterEachCall(async (number) => {
      if (number > 1) return;
      expectOk(await c.call("PATCH", `/queues/${queue}`, { body: { partitions: 4 } }));
      await fill(queue, "new", 4);
    });

    expect(await queueOf(queue).purge()).toBe(40);
    expect(await bodiesOf(c, queue)).toEqual(Array(4).fill("new"));
  });

  it("ends even if it takes several calls to pass the messages that stay", async () => {
    const queue = await newQueue(c, [], { partitions: 4 });
    for (let i = 0; i < 40; i++) await c.enqueue(queue, [{ body: "later", delaySeconds: 900 }]);
    slow.onCall = ({ operation, request }, next) => {
      if (operation.includes("Query")) request.aheadMs += 0.6 * LONG_CALL_MS;
      return next();
    };
    const calls = serve((pass) => pass());

    expect(await queueOf(queue).purge()).toBe(0);
    expect(calls.count).toBeGreaterThan(1);
  });

  it("stops at a new queue of the same name", async () => {
    const queue = await newQueue(c);
    await fill(queue, "old", 40);
    runOutOfTime();
    afterEachCall(async (number) => {
      if (number > 1) return;
      await c.deleteQueue(queue);
      await c.declare(queue);
      await fill(queue, "new", 40);
    });

    await expect(queueOf(queue).purge()).rejects.toMatchObject({ code: "not-found" });
    expect(await countsOf(c, queue)).toMatchObject({ available: 40 });
  });

  it.each(["", "a b", "abc.1-2", "abc.0-0-1e9", 7])("refuses the cursor %j, and deletes nothing", async (cursor) => {
    const queue = await newQueue(c, ["a"]);
    expectRefused(await c.call("POST", `/queues/${queue}/purge`, { body: { cursor } }), "invalid-argument");
    expect(await bodiesOf(c, queue)).toEqual(["a"]);
  });
});

describe("a redrive of several calls", () => {
  /** `fail` rejects all that the queue has. */
  const withDeadLetters = async (settings: object = {}) => {
    const dead = await newQueue(c, [], settings);
    const newSource = () => newQueue(c, [], { deadLetterQueue: dead, partitions: 4, ...withPriorities(2) });
    const [queue, other] = [await newSource(), await newSource()];
    const fail = async () => {
      for (const source of [queue, other]) {
        const { available } = await countsOf(c, source);
        if (available > 0) expectOk(await c.reject(idsOf(await take(c, source, available))));
      }
    };
    // The two queues take turns, because neighbours of one queue would move in a single write.
    for (let i = 0; i < 6; i++) {
      expectOk(
        await c.enqueue(i % 2 ? other : queue, [{ body: "a", priority: (4 * i) % 10, tenant: `t${i % 3}` }]),
        201,
      );
      await fail();
    }
    return { dead, queue, fail };
  };

  it.each(layouts)("moves each dead letter once, although all fail again, with %o", async (settings) => {
    const { dead, queue, fail } = await withDeadLetters(settings);
    runOutOfTime();
    afterEachCall(fail);

    expect(await queueOf(dead).redrive()).toEqual({ redriven: 6, left: 0 });
    expect(await c.stats(queue)).toMatchObject({ enqueued: "6", deadLettered: "6" });
  });

  it("does the same in the command", async () => {
    const { dead, fail } = await withDeadLetters();
    runOutOfTime();
    afterEachCall(fail);

    const report = await redriveCommand(await connect({ url }), dead, [], undefined);
    expect([report.data, report.isOpen]).toEqual([{ redriven: 6, left: 0, more: false }, false]);
  });

  it("keeps its end if each answer is lost once", async () => {
    const { dead, fail } = await withDeadLetters();
    runOutOfTime();
    afterEachCall((number) => fail().then(() => number % 2 === 1 && Promise.reject(new TypeError("fetch failed"))));

    expect(await queueOf(dead).redrive()).toEqual({ redriven: 6, left: 0 });
  });

  it("keeps its end if its first call dies", async () => {
    const { dead, queue, fail } = await withDeadLetters();
    dieOnce();
    afterEachCall(fail);

    expect(await queueOf(dead).redrive()).toEqual({ redriven: 5, left: 0 });
    expect(await c.stats(queue)).toMatchObject({ enqueued: "6" });
  });
});

it("a purge whose first call dies spares a message that is sent before the repetition", async () => {
  const queue = await newQueue(c, ["old"]);
  dieOnce();
  afterEachCall(async (number) => number === 1 && enqueueBodies(c, queue, ["new"]));

  await queueOf(queue).purge();
  expect(await bodiesOf(c, queue)).toEqual(["new"]);
});

it("a deletion whose answer is lost spares a new queue of the same name", async () => {
  const queue = await newQueue(c, ["old"]);
  afterEachCall(async (number) => {
    if (number > 1) return;
    await c.declare(queue);
    await enqueueBodies(c, queue, ["new"]);
    throw new TypeError("fetch failed");
  });

  await queueOf(queue).delete();
  expect(await bodiesOf(c, queue)).toEqual(["new"]);
});

it("a late repetition of a refused deletion spares a new queue of the same name", async () => {
  const queue = await newQueue(c, ["old"]);
  const request = () => c.call("DELETE", `/queues/${queue}?ifEmpty=true`, { headers: { "idempotency-key": queue } });
  expect((await request()).status).toBe(412);
  await c.deleteQueue(queue);
  await c.declare(queue);

  expect((await request()).status).toBe(404);
  expect(await bodiesOf(c, queue)).toEqual([]);
});

it("the command ends only the leases that a queue had when it began", async () => {
  const queue = await newQueue(c);
  for (const _ of [1, 2]) await enqueueBodies(c, queue, Array(300).fill("a"));
  await take(c, queue, 500, 600);
  await take(c, queue, 1, 600);
  afterEachCall(async (number) => number === 1 && take(c, queue, 500, 600).then(() => take(c, queue, 99, 600)));

  expect((await endLeasesCommand(await connect({ url }), queue, [])).data).toEqual({ ended: 501 });
});

describe("PurgeQueue of SQS", () => {
  const sqs = async (action: string, body: object) => {
    const headers = { "content-type": "application/x-amz-json-1.0", "x-amz-target": `AmazonSQS.${action}` };
    return (await slow.fetch("/sqs/operate", { method: "POST", headers, body: JSON.stringify(body) })).status;
  };

  const interrupted = async () => {
    const queue = unique();
    const purge = () => sqs("PurgeQueue", { QueueUrl: `${url}/000000000000/${queue}` });
    await c.declare(queue);
    await fill(queue, "old", 40);
    runOutOfTime();
    expect(await purge()).toBe(503);
    slow.onCall = undefined;
    await enqueueBodies(c, queue, ["new"]);
    return { queue, purge };
  };

  it("continues when it is repeated, and the next one starts over", async () => {
    const { queue, purge } = await interrupted();
    expect([await purge(), await bodiesOf(c, queue)]).toEqual([200, ["new"]]);
    expect([await purge(), await bodiesOf(c, queue)]).toEqual([200, []]);
  });

  it("starts over if it was given up", async () => {
    const { queue, purge } = await interrupted();
    service.wait(LONG_CALL_MS + 61_000);
    expect([await purge(), await bodiesOf(c, queue)]).toEqual([200, []]);
  });
});
