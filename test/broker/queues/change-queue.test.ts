import { beforeAll, describe, expect, it } from "vitest";
import type { Client } from "../../support/http/client.ts";
import { type InProcess, useInProcessService } from "../../support/in-process.ts";
import { unique } from "../../support/names.ts";
import { contractDefaults } from "../../support/settings.ts";
import {
  availableOn,
  bodiesOf,
  enqueueBodies,
  expectOk,
  expectRefused,
  newQueue,
  take,
} from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";

const service = useInProcessService();
let one: InProcess;
let c: Client;
let other: Client;

beforeAll(async () => {
  one = await service.process("one");
  c = one.client;
  other = (await service.process("other")).client;
});

/** Runs `between` just before the first transaction or write of a call of process one. */
const meeting = async <T>(between: () => Promise<unknown>, call: () => Promise<T>): Promise<T> => {
  let isDone = false;
  one.onCall = async ({ operation }, next) => {
    if (!isDone && ["TransactWriteItems", "UpdateItem"].includes(operation)) {
      isDone = true;
      await between();
    }
    return next();
  };
  const answer = await call();
  one.onCall = undefined;
  expect(isDone).toBe(true);
  return answer;
};

describe("PATCH of a queue", () => {
  it("changes what is given, answers all settings, and is in force everywhere within 30 s", async () => {
    const queue = await newQueue(c, ["a"]);
    expect(await take(other, queue)).toHaveLength(1);
    const answer = expectOk(await c.changeQueue(queue, { leaseSeconds: 600, maxDeliveries: 3 }), 200);
    expect(answer).toEqual({ queue, ...contractDefaults, leaseSeconds: 600, maxDeliveries: 3 });
    expect(expectOk(await other.getQueue(queue))).toMatchObject({ leaseSeconds: 600, maxDeliveries: 3 });
    service.wait(30_000);
    await enqueueBodies(other, queue, ["b"]);
    const [delivery] = await take(other, queue);
    expect(Date.parse(delivery?.leaseExpiresAt ?? "") - service.now()).toBeGreaterThan(500_000);
  });

  it("with nothing, or with what is so already, changes nothing", async () => {
    const queue = await newQueue(c);
    for (const settings of [{}, { leaseSeconds: 30, partitions: 1, maxMessages: null }]) {
      expect(expectOk(await c.changeQueue(queue, settings), 200)).toEqual({ queue, ...contractDefaults });
    }
    expectOk(await c.declare(queue), 200);
  });

  it.each([
    ["an unknown setting", { colour: "red" }, "colour"],
    ["fewer partitions", { partitions: 1 }, "partitions"],
    ["more partitions than a queue can have", { partitions: 65 }, "partitions"],
    ["a limit that the queue does not have", { maxBytes: 100 }, "maxBytes"],
    ["no limit where it has one", { maxMessages: null }, "maxMessages"],
    ["a value out of range", { leaseSeconds: 0 }, "leaseSeconds"],
  ])("refuses %s, and changes nothing", async (_, settings, path) => {
    const queue = await newQueue(c, [], { maxMessages: 5, partitions: 2 });
    const answer = await c.call("PATCH", `/queues/${queue}`, { body: { strictOrder: true, ...settings } });
    expectRefused(answer, "invalid-argument");
    expect(answer.problem?.errors).toMatchObject([{ path }]);
    expect(expectOk(await c.getQueue(queue))).toMatchObject({
      ...contractDefaults,
      maxMessages: 5,
      partitions: 2,
    });
  });

  it("refuses a queue, and a dead-letter queue, that does not exist", async () => {
    const queue = await newQueue(c);
    expectRefused(await c.changeQueue(unique(), { leaseSeconds: 5 }), "not-found");
    const answer = await c.changeQueue(queue, { deadLetterQueue: "misspelt" });
    expectRefused(answer, "not-found");
    expect(answer.problem?.detail).toContain("deadLetterQueue: queue misspelt");
    expectRefused(await c.changeQueue(queue, { deadLetterQueue: queue }), "invalid-argument");
  });

  it("loses no dead letters of a process that still knows the old dead-letter queue, which is deleted", async () => {
    const [old, now] = [await newQueue(c), await newQueue(c)];
    const queue = await newQueue(c, ["a"], { deadLetterQueue: old });
    const deliveries = await take(c, queue);
    expectOk(await other.changeQueue(queue, { deadLetterQueue: now }));
    expectOk(await other.deleteQueue(old), 204);
    expectOk(await c.reject(idsOf(deliveries)));
    expect(await bodiesOf(c, now)).toEqual(["a"]);
  });

  it("gives a queue its dead-letter queue, which can't be deleted from then on", async () => {
    const [queue, letters] = [await newQueue(c, ["a"]), await newQueue(c)];
    expect(expectOk(await c.changeQueue(queue, { deadLetterQueue: letters })).maxDeliveries).toBe(20);
    expectRefused(await c.deleteQueue(letters), "not-allowed");
    expectOk(await c.reject(idsOf(await take(c, queue))));
    expect(await bodiesOf(c, letters)).toEqual(["a"]);
    expect(expectOk(await c.changeQueue(queue, { deadLetterQueue: null })).maxDeliveries).toBe(0);
    expectOk(await c.deleteQueue(letters), 204);
  });
});

describe("a limit", () => {
  it("is lowered below what is there: the queue is full until enough has left; raised, it takes more", async () => {
    const queue = await newQueue(c, ["a", "b", "c", "d"], { maxMessages: 5 });
    expectOk(await c.changeQueue(queue, { maxMessages: 2 }));
    for (let left = 4; left >= 2; left--) {
      expectRefused(await c.enqueue(queue, [{ body: "x" }]), "resource-limit-exceeded");
      expectOk(await c.accept(idsOf(await take(c, queue))));
    }
    await enqueueBodies(c, queue, ["e"]);
    expectRefused(await c.enqueue(queue, [{ body: "x" }]), "resource-limit-exceeded");
    expectOk(await c.changeQueue(queue, { maxMessages: 3 }));
    await enqueueBodies(c, queue, ["f"]);
    expectRefused(await c.enqueue(queue, [{ body: "x" }]), "resource-limit-exceeded");
    expect(await bodiesOf(c, queue)).toEqual(["d", "e", "f"]);
  });

  it("of a ring is kept by the next enqueue, which drops as many as are too many", async () => {
    const queue = await newQueue(c, ["a", "b", "c", "d"], { maxMessages: 4, maxBytes: 9, overflow: "ring" });
    expectOk(await c.changeQueue(queue, { maxMessages: 2, maxBytes: 2 }));
    await enqueueBodies(c, queue, ["e"]);
    expect(await bodiesOf(c, queue)).toEqual(["d", "e"]);
  });

  it("has room again when messages are over by a time that was taken back since", async () => {
    const queue = await newQueue(c, ["a", "b"], { maxMessages: 2, messageTtlSeconds: 60 });
    expectOk(await c.changeQueue(queue, { messageTtlSeconds: null }));
    service.wait(61_000);
    await enqueueBodies(c, queue, ["c", "d"]);
    expect(await bodiesOf(c, queue)).toEqual(["c", "d"]);
  });
});

describe("a change that meets", () => {
  it("an enqueue: a queue that was to be deleted only if it is empty stays, with the message", async () => {
    const queue = await newQueue(c, [], { partitions: 3 });
    const answer = await meeting(
      () => enqueueBodies(other, queue, ["a"]),
      () => c.deleteQueue(queue, { ifEmpty: true }),
    );
    expectRefused(answer, "precondition-failed");
    expect(await bodiesOf(c, queue)).toEqual(["a"]);
  });

  it("another one: both count, limits too", async () => {
    const queue = await newQueue(c, ["a"], { maxMessages: 9 });
    const first = () => other.changeQueue(queue, { leaseSeconds: 5, maxMessages: 4 });
    const answer = await meeting(first, () => c.changeQueue(queue, { strictOrder: true, maxMessages: 2 }));
    expect(expectOk(answer)).toMatchObject({ leaseSeconds: 5, strictOrder: true, maxMessages: 2 });
    await enqueueBodies(c, queue, ["b"]);
    expectRefused(await c.enqueue(queue, [{ body: "x" }]), "resource-limit-exceeded");
  });

  it("a deletion is refused", async () => {
    const queue = await newQueue(c);
    const answer = await meeting(
      () => other.deleteQueue(queue),
      () => c.changeQueue(queue, { leaseSeconds: 5 }),
    );
    expectRefused(answer, "not-found");
    expectRefused(await c.getQueue(queue), "not-found");
  });

  it("a deletion on its way counts for it: messages go to the new dead-letter queue", async () => {
    const [queue, letters] = [await newQueue(c, ["a"]), await newQueue(c)];
    const answer = await meeting(
      () => other.changeQueue(queue, { deadLetterQueue: letters }),
      () => c.deleteQueue(queue),
    );
    expectOk(answer, 204);
    expect(await availableOn(c, letters)).toEqual([1]);
  });
});
