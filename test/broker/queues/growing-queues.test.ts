import { beforeAll, describe, expect, it } from "vitest";
import { DELETED_QUEUE_SWEEP_MS } from "../../../shared/domain/limits.ts";
import type { Client } from "../../support/http/client.ts";
import { type InProcess, useInProcessService } from "../../support/in-process.ts";
import { newXid, numbered, unique } from "../../support/names.ts";
import { wait } from "../../support/poll.ts";
import {
  acceptAll,
  begin,
  bodiesOf,
  browseAll,
  consume,
  countsOf,
  drain,
  endAndPrepare,
  enqueueBodies,
  expectOk,
  expectRefused,
  expectXa,
  newQueue,
  newSession,
  take,
  untilDone,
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

const growTo = async (queue: string, partitions: number) => {
  expect(expectOk(await c.changeQueue(queue, { partitions })).partitions).toBe(partitions);
};

/** The same session in another process. */
const movedTo = (process: Client, session: Client): Client => process.with(session.context);

describe("a queue that grows", () => {
  it("keeps the order of a session, also for processes that still know the old partitions", async () => {
    const queue = await newQueue(c);
    const sessions = await Promise.all(Array.from({ length: 6 }, () => newSession(c)));
    const sendAll = (process: Client, from: number, to: number) =>
      Promise.all(sessions.map((s, i) => enqueueBodies(movedTo(process, s), queue, numbered(to, `s${i}`).slice(from))));
    await sendAll(other, 0, 3);
    await growTo(queue, 3);
    await sendAll(other, 3, 6);
    await growTo(queue, 8);
    await sendAll(other, 6, 9);
    await sendAll(c, 9, 12);
    const browsed = await browseAll(c, queue);
    const delivered = await drain(other, queue);
    for (const seen of [browsed, delivered]) {
      expect(seen).toHaveLength(72);
      for (const i of sessions.keys()) {
        const own = seen.filter(({ body }) => body.startsWith(`s${i}-`));
        expect(own.map(({ body }) => body)).toEqual(numbered(12, `s${i}`));
      }
    }
    const sequences = new Map(browsed.map(({ messageId, sequence }) => [messageId, sequence]));
    expect(new Map(delivered.map(({ messageId, sequence }) => [messageId, sequence]))).toEqual(sequences);
    expect(new Set(sequences.values()).size).toBe(72);
  });

  it("gives the sequences that were answered, and remembers them for duplicates", async () => {
    const queue = await newQueue(c, ["first"]);
    await growTo(queue, 4);
    const message = { body: "a", deduplicationId: "d" };
    const places = [];
    for (let i = 0; i < 2; i++)
      places.push(expectOk(await other.enqueue(queue, [message]), 201).messages[0]?.queues[0]);
    const [, browsed] = await browseAll(c, queue);
    expect(places).toEqual([browsed, browsed].map((seen) => ({ queue, sequence: seen?.sequence })));
  });

  it("keeps its messages, leases and counts, and dead-letters them all when it is deleted", async () => {
    const letters = await newQueue(c);
    const queue = await newQueue(c, ["a", "b"], { deadLetterQueue: letters });
    const [leased] = await take(c, queue);
    await growTo(queue, 5);
    await enqueueBodies(c, queue, ["c", "d"]);
    expect(await countsOf(other, queue)).toEqual({ available: 3, leased: 1, held: 0 });
    expect(expectOk(await c.listQueues({ prefix: queue })).queues).toMatchObject([{ queue, depth: "4" }]);
    expectOk(await other.release(idsOf(leased === undefined ? [] : [leased])));
    expect((await take(other, queue)).map(({ body }) => body)).toEqual(["a"]);
    expectOk(await c.deleteQueue(queue), 204);
    expect((await bodiesOf(c, letters)).toSorted()).toEqual(["a", "b", "c", "d"]);
  });

  it("can be declared again with each number of partitions that it has had", async () => {
    const queue = await newQueue(c, [], { partitions: 2 });
    await growTo(queue, 3);
    await growTo(queue, 7);
    for (const partitions of [2, 3, 7]) {
      expect(expectOk(await other.declare(queue, { partitions }), 200).partitions).toBe(7);
    }
    expectRefused(await c.declare(queue, { partitions: 5 }), "precondition-failed");
    expectRefused(await c.changeQueue(queue, { partitions: 3 }), "invalid-argument");
  });

  it("grows once if two processes ask for it at the same time, and to the higher number", async () => {
    const queue = await newQueue(c, ["a"]);
    const answers = await Promise.all([c, other, c, other].map((each) => each.changeQueue(queue, { partitions: 4 })));
    for (const answer of answers) expect(expectOk(answer).partitions).toBe(4);
    const mixed = await Promise.all([
      c.changeQueue(queue, { partitions: 9 }),
      other.changeQueue(queue, { partitions: 6 }),
    ]);
    expectOk(mixed[0]);
    expect(expectOk(await c.getQueue(queue)).partitions).toBe(9);
    await enqueueBodies(other, queue, ["b"]);
    expect((await drain(c, queue)).map(({ body }) => body)).toEqual(["a", "b"]);
  });

  it("leaves the change counter of the store as it is, also after its deletion", async () => {
    const counter = async () => BigInt(expectOk(await c.storeStatus()).changeCounter);
    const queue = await newQueue(c, ["a", "b"]);
    const before = await counter();
    await growTo(queue, 20);
    expect(await counter()).toBe(before);
    await enqueueBodies(c, queue, ["c"]);
    await consume(c, queue, 3);
    expectOk(await c.deleteQueue(queue), 204);
    service.wait(DELETED_QUEUE_SWEEP_MS);
    for (let i = 0; i < 2; i++) await one.runSchedule();
    expect(await counter()).toBe(before + 4n);
  });

  it("costs an acquire nothing for its earlier partitions once they are permanently empty", async () => {
    const queue = await newQueue(c, ["a"], { partitions: 6 });
    await growTo(queue, 7);
    const emptyAcquire = async () => {
      const answer = await c.acquire(queue);
      expect(expectOk(answer).deliveries).toEqual([]);
      return answer.receipt.rru;
    };
    const [leased] = await take(c, queue, 1, 43_200);
    const before = await emptyAcquire();
    service.wait(DELETED_QUEUE_SWEEP_MS);
    await one.runSchedule();
    service.wait(30_000);
    expect(await emptyAcquire()).toBeGreaterThanOrEqual(before);
    await acceptAll(c, leased === undefined ? [] : [leased]);
    await one.runSchedule();
    service.wait(30_000);
    await enqueueBodies(c, queue, ["b"]);
    await consume(c, queue);
    expect(await emptyAcquire()).toBeLessThanOrEqual(before - 6 * 0.5);
  });
});

describe("a branch that is open while a queue grows", () => {
  it.each([3, 150])("puts its %i messages behind those of its session, in order", async (count) => {
    const queue = await newQueue(c, [], { partitions: 2 });
    const s = await newSession(c);
    const xid = newXid();
    await enqueueBodies(s, queue, ["first"]);
    const inBranch = await begin(s, xid, 3600);
    const sent = numbered(count);
    for (const body of sent.slice(0, -1)) await enqueueBodies(inBranch, queue, [body]);
    await growTo(queue, 5);
    await enqueueBodies(inBranch, queue, sent.slice(-1));
    await endAndPrepare(s, xid);
    await growTo(queue, 11);
    await enqueueBodies(s, queue, ["before the commit"]);
    expectXa(await untilDone(() => other.commit(xid)), "XA_OK");
    await enqueueBodies(movedTo(other, s), queue, ["after the commit"]);
    const expected = ["first", "before the commit", ...sent, "after the commit"];
    expect(await bodiesOf(c, queue)).toEqual(expected);
    expect((await drain(c, queue)).map(({ body }) => body)).toEqual(expected);
    expect(await countsOf(c, queue)).toEqual({ available: 0, leased: 0, held: 0 });
  });

  it("gives back what it accepted, before everything newer", async () => {
    const queue = await newQueue(c, ["a", "b"]);
    const s = await newSession(c);
    const xid = newXid();
    await consume(await begin(s, xid, 3600), queue);
    await growTo(queue, 4);
    await enqueueBodies(s, queue, ["c"]);
    await endAndPrepare(s, xid);
    service.wait(DELETED_QUEUE_SWEEP_MS);
    await one.runSchedule();
    service.wait(30_000);
    expectXa(await c.rollback(xid), "XA_OK");
    expect((await drain(other, queue)).map(({ body }) => body)).toEqual(["a", "b", "c"]);
  });
});

describe("a queue that grows under load", () => {
  it("delivers every message once, and those of a session in order", async () => {
    const queue = unique();
    expectOk(await c.declare(queue), 201);
    const sessions = await Promise.all(Array.from({ length: 6 }, () => newSession(c)));
    const sending = sessions.map(async (s, i) => {
      for (let n = 0; n < 40; n++) {
        await enqueueBodies(movedTo(n % 2 === 0 ? c : other, s), queue, [`s${i}-${n}`]);
        const partitions = [2, 5, 12, 30][n / 8];
        if (i > 0 || partitions === undefined) continue;
        const answers = await Promise.all([c, other].map((each) => each.changeQueue(queue, { partitions })));
        for (const answer of answers) expectOk(answer);
      }
    });
    const received: string[] = [];
    const consuming = (async () => {
      while (received.length < 240) {
        const deliveries = await take(other, queue, 7);
        received.push(...deliveries.map(({ body }) => body));
        if (deliveries.length > 0) await acceptAll(other, deliveries);
        await wait(1);
      }
    })();
    await Promise.all([...sending, consuming]);
    for (const i of sessions.keys()) {
      expect(received.filter((body) => body.startsWith(`s${i}-`))).toEqual(numbered(40, `s${i}`));
    }
    expect(await countsOf(c, queue)).toEqual({ available: 0, leased: 0, held: 0 });
  });
});
