import { describe, expect, it, onTestFinished, vi } from "vitest";
import { SettleCounter } from "../../../../shared/broker/messages/write-batch.ts";
import { acquire } from "../../../../shared/broker/queues/receive/acquire.ts";
import { Allowance } from "../../../../shared/broker/queues/receive/allowance.ts";
import { claimBatch } from "../../../../shared/broker/queues/receive/claim.ts";
import { type Acquire, Progress } from "../../../../shared/broker/queues/receive/progress.ts";
import { readFront } from "../../../../shared/broker/queues/search/pick-list.ts";
import { accept, endLeases, release } from "../../../../shared/broker/queues/settle/settle.ts";
import type { Delivered, Delivery } from "../../../../shared/domain/delivery.ts";
import type { Queue, QueueSettings } from "../../../../shared/domain/queue.ts";
import { isRefusal } from "../../../../shared/domain/refusal.ts";
import { pickListKey } from "../../../../shared/records/keys.ts";
import { Unavailable } from "../../../../shared/store/port.ts";
import { shareList } from "../../../support/steps/crowd.ts";
import { declared, messageOf, put } from "../../../support/steps/messages.ts";
import { isFull } from "../../../support/suite/size.ts";
import { aroundStore } from "../../../support/tables/around-store.ts";
import { type TestCall, useTable } from "../../../support/tables/table.ts";

const table = useTable();

const nobody = { session: undefined, xid: undefined };

const take = async (call: TestCall, queue: Queue, how: Partial<Acquire> = {}): Promise<readonly Delivered[]> => {
  const wanted = { maxMessages: 1, waitSeconds: 0, leaseSeconds: undefined, settle: "explicit", ...nobody } as const;
  const delivered = await acquire(call, { queue: queue.name, ...wanted, ...how });
  if (isRefusal(delivered)) throw new Error(delivered.detail);
  return delivered;
};

const bodyOf = ({ message }: Delivered): number => Number(Buffer.from(message.body).toString());

const idOf = ({ batch, index, lease }: Delivered): Delivery => {
  if (lease === undefined) throw new Error("the message has no lease");
  return { batch, index, token: lease.token };
};

/** Enqueues messages with the bodies 0, 1, 2, …, this many in each batch. */
const filled = async (messages: number, perBatch = 1, settings?: Partial<QueueSettings>): Promise<Queue> => {
  const call = table.call();
  const queue = await declared(call, settings);
  for (let first = 0; first < messages; first += perBatch) {
    await put(
      call,
      queue,
      Array.from({ length: perBatch }, (_, i) => messageOf(String(first + i))),
    );
  }
  return queue;
};

/** Returns the messages in the order in which each consumer got them. */
const drain = (queue: Queue, consumers: number, how: Partial<Acquire> = {}): Promise<number[][]> =>
  Promise.all(
    Array.from({ length: consumers }, async () => {
      const got: number[] = [];
      for (;;) {
        const delivered = await take(table.call(), queue, how);
        if (delivered.length === 0) return got;
        got.push(...delivered.map(bodyOf));
        await accept(table.call(), { deliveries: delivered.map(idOf), ...nobody });
      }
    }),
  );

const upTo = (length: number): readonly number[] => Array.from({ length }, (_, i) => i);

/** Counts the writes that failed because another caller was first. */
const countFailures = (): { readonly failures: number } => {
  const counted = { failures: 0 };
  table.around(async (_, send) => {
    // Other callers continue between the calls to the table, as they do in AWS.
    await new Promise((resolve) => setTimeout(resolve, 1));
    const answer = (await send()) as { readonly done?: boolean } | undefined;
    if (answer?.done === false) counted.failures++;
    return answer;
  });
  return counted;
};

describe("many consumers of one queue", () => {
  it.each([
    ["messages that were enqueued one by one", 1, 1],
    ["ten of these at a time", 1, 10],
    ["messages of large batches", 100, 1],
    ["ten of these at a time", 100, 10],
  ])("get each message once, in order, and rarely compete for one: %s", async (_, perBatch, maxMessages) => {
    const messages = isFull ? 400 : 200;
    const queue = await filled(messages, perBatch);
    const counted = countFailures();
    const got = await drain(queue, 20, { maxMessages });
    expect(got.flat().toSorted((a, b) => a - b)).toEqual(upTo(messages));
    for (const one of got) expect(one).toEqual(one.toSorted((a, b) => a - b));
    expect(counted.failures / messages).toBeLessThan(3);
  });

  it.each(["released messages", "messages whose leases an operator has ended"])(
    "get %s before later ones",
    async (which) => {
      const queue = await filled(300);
      // Behind many leased messages, consumers share a list.
      const taken = [];
      for (let i = 0; i < 120; i++) taken.push(...(await take(table.call(), queue)));
      const back = [7, 70, 115];
      const returned = taken.filter((one) => back.includes(bodyOf(one)));
      if (which === "released messages") {
        await release(table.call(), { deliveries: returned.map(idOf), ...nobody }, 0, undefined);
      } else {
        const sequences = returned.map(({ sequence }) => sequence);
        expect(await endLeases(table.call(), queue.name, sequences)).toBe(3);
      }
      table.wait(200);
      const next = await take(table.call(), queue, { maxMessages: 5 });
      expect(next.map(bodyOf)).toEqual([...back, 120, 121]);
    },
  );
});

it("a call that returns to a batch and loses a race there delivers its earlier messages once", async () => {
  const queue = await filled(3, 3);
  const call = table.call();
  const partition = { name: queue.name, generation: queue.generation, partition: 0 };
  const [batch] = (await readFront(call, queue, partition, 1)).batches;
  if (batch === undefined) throw new Error("the queue is empty");
  const counter = new SettleCounter(call, partition);
  const wanted = { queue: queue.name, maxMessages: 3, waitSeconds: 0, settle: "explicit", ...nobody } as const;
  const allowance = await Allowance.of(call, queue);
  const progress = new Progress(call, { queue, call: wanted, token: "token", allowance }, call.now());

  await claimBatch(call, progress, batch, counter, { only: [0] });
  expect((await take(table.call(), queue)).map(bodyOf)).toEqual([1]);
  await claimBatch(call, progress, batch, counter, { only: [1] });

  expect(progress.leased).toMatchObject([{ indexes: [0] }]);
  expect(progress.messagesLeft).toBe(2);
});

describe("a consumer whose lease fails", () => {
  /** `rival` runs just before the acquire's first write. */
  const takeAfter = async (rival: () => Promise<unknown>, queue: Queue, maxMessages = 1) => {
    const call = table.call();
    let overtaking: Promise<unknown> | undefined;
    const store = aroundStore(call.store, async ({ method }, next) => {
      if (method === "commit") overtaking ??= rival();
      await overtaking;
      return next();
    });
    const delivered = await take({ ...call, store: { ...store, receipt: call.store.receipt } }, queue, { maxMessages });
    const list = await call.store.read(pickListKey({ ...queue, partition: 0 }));
    return { bodies: delivered.map(bodyOf), hasList: list !== undefined };
  };

  it.each([
    ["one group, sent singly", ["g", "g", "g"], 1, { bodies: [], hasList: false }],
    ["one group, sent together", ["g"], 3, { bodies: [], hasList: false }],
    ["two groups", ["g", "g", "h"], 1, { bodies: [2], hasList: true }],
    ["one group, and a message without one", ["g", undefined], 1, { bodies: [1], hasList: true }],
    ["no group, sent singly", [undefined, undefined], 1, { bodies: [1], hasList: true }],
    ["no group, sent together", [undefined], 2, { bodies: [1], hasList: true }],
  ])("makes a list only if two messages can be delivered at once: %s", async (_, groups, perBatch, expected) => {
    const queue = await declared(table.call());
    for (const [i, group] of groups.entries()) {
      const messages = upTo(perBatch).map((n) => messageOf(String(i * perBatch + n), group ? { group } : {}));
      await put(table.call(), queue, messages);
    }

    expect(await takeAfter(() => take(table.call(), queue), queue)).toEqual(expected);
  });

  // A lease of more than ten messages replaces the record, so any change of the batch makes it fail.
  it("tries again without a list if only another message of the batch has changed", async () => {
    const queue = await filled(30, 30);
    const deliveries = (await take(table.call(), queue)).map(idOf);

    const found = await takeAfter(() => accept(table.call(), { deliveries, ...nobody }), queue, 15);

    expect(found).toEqual({ bodies: upTo(16).slice(1), hasList: false });
  });

  it.each([false, true])("makes a list if one of its messages was taken; after a lease: %s", async (wasLeased) => {
    const queue = await filled(30, 30);
    if (wasLeased) await take(table.call(), queue);
    table.wait(31_000);

    const found = await takeAfter(() => take(table.call(), queue), queue, 15);

    expect(found).toEqual({ bodies: upTo(16).slice(1), hasList: true });
  });
});

describe("behind hundreds of leased messages", () => {
  const LEASED = 400;

  const behindLeased = async (
    messages: number,
    leaseSeconds?: number,
    settings?: Partial<QueueSettings>,
  ): Promise<Queue> => {
    const queue = await filled(LEASED + messages, 1, settings);
    await take(table.call(), queue, { maxMessages: LEASED, leaseSeconds });
    return queue;
  };

  /** A minute passes after the next call has leased three messages. */
  const endLeasesDuringCall = (): void => {
    let left = 3;
    table.around(async (operation, send) => {
      const answer = await send();
      if (operation === "PutItem" && --left === 0) table.wait(61_000);
      return answer;
    });
  };

  it("an acquire reads little", async () => {
    const queue = await behindLeased(20);
    const costs = [];
    for (let i = 0; i < 20; i++) {
      const call = table.call();
      expect((await take(call, queue)).map(bodyOf)).toEqual([LEASED + i]);
      costs.push(call.store.receipt.rru);
    }
    expect(costs.toSorted((a, b) => a - b)[10]).toBeLessThanOrEqual(3);
  });

  it("an acquire reads no more when messages were released", async () => {
    // The partition is read from its beginning again only after some time.
    vi.useFakeTimers({ toFake: ["Date"] });
    onTestFinished(() => void vi.useRealTimers());
    const queue = await filled(LEASED);
    const leased = await take(table.call(), queue, { maxMessages: LEASED });
    expect(await take(table.call(), queue)).toEqual([]);
    const cost = async () => {
      const call = table.call();
      await take(call, queue);
      return call.store.receipt.rru;
    };
    const before = await cost();
    for (const one of [0, 100, 200, 300]) {
      await release(table.call(), { deliveries: leased.slice(one, one + 1).map(idOf), ...nobody }, 0, undefined);
    }
    expect(await cost()).toBeLessThanOrEqual(before);
  });

  it("a message whose lease has ended is found within 5 seconds", async () => {
    const queue = await behindLeased(0, 60);
    table.wait(56_000);
    expect(await take(table.call(), queue)).toEqual([]);
    table.wait(5_000);
    expect((await take(table.call(), queue)).map(bodyOf)).toEqual([0]);
  });

  it("a message is found within 5 seconds when a consumer stopped before it leased it", async () => {
    const queue = await behindLeased(3);
    expect((await take(table.call(), queue)).map(bodyOf)).toEqual([LEASED]);
    const stopped = new Error("killed");
    table.around(async (operation, send) => {
      if (operation === "PutItem") throw stopped;
      return send();
    });
    await expect(take(table.call(), queue)).rejects.toBe(stopped);
    table.around((_, send) => send());
    expect((await take(table.call(), queue)).map(bodyOf)).toEqual([LEASED + 2]);
    table.wait(5_000);
    expect((await take(table.call(), queue)).map(bodyOf)).toEqual([LEASED + 1]);
  });

  it("an acquire answers a message once when its lease ends during the call, and the call leases it again", async () => {
    const queue = await behindLeased(3);
    endLeasesDuringCall();
    const delivered = await take(table.call(), queue, { maxMessages: 900, leaseSeconds: 60 });
    expect(delivered.map(bodyOf)).toEqual(upTo(LEASED + 3));
  });

  it("an acquire does not answer a message that it has dead-lettered when the lease ended during the call", async () => {
    const deadLetterQueue = await filled(0);
    const settings = { deadLetterQueue: deadLetterQueue.name, maxDeliveries: 1 };
    const queue = await behindLeased(3, 60, settings);
    endLeasesDuringCall();
    const delivered = await take(table.call(), queue, { maxMessages: 900, leaseSeconds: 60 });
    const dead = await take(table.call(), deadLetterQueue, { maxMessages: 500 });
    expect([...dead, ...delivered].map(bodyOf)).toEqual(upTo(LEASED + 3));
  });

  it("a removal on delivery returns its messages, also if the shared list can't be changed then", async () => {
    const queue = await filled(0);
    const groups = [...Array.from({ length: 120 }, (_, i) => `slow${i % 2}`), "a"];
    for (const [i, group] of groups.entries()) await put(table.call(), queue, [messageOf(String(i), { group })]);
    await take(table.call(), queue, { maxMessages: 2 });
    let isRemoved = false;
    table.around(async (operation, send) => {
      if (isRemoved && operation === "UpdateItem") throw new Unavailable("throttled");
      isRemoved ||= operation === "TransactWriteItems";
      return send();
    });
    expect((await take(table.call(), queue, { settle: "none" })).map(bodyOf)).toEqual([120]);
  });

  it("a message waits for an earlier one of its group that no list has", async () => {
    const queue = await filled(0);
    const groups = [...Array.from({ length: 120 }, (_, i) => `slow${i % 2}`), "a", "b", "a", "b"];
    for (const [i, group] of groups.entries()) await put(table.call(), queue, [messageOf(String(i), { group })]);
    await take(table.call(), queue, { maxMessages: 2 });
    const stopped = new Error("killed");
    table.around(async (operation, send) => {
      if (operation === "TransactWriteItems") throw stopped;
      return send();
    });
    await expect(take(table.call(), queue)).rejects.toBe(stopped);
    table.around((_, send) => send());
    const second = await take(table.call(), queue);
    expect(second.map(bodyOf)).toEqual([121]);
    await accept(table.call(), { deliveries: second.map(idOf), ...nobody });
    expect((await take(table.call(), queue, { maxMessages: 10 })).map(bodyOf)).toEqual([123]);
    table.wait(5_000);
    expect((await take(table.call(), queue)).map(bodyOf)).toEqual([120]);
  });
});

it.each([false, true])(
  "a message that must be alone gets no fresh one as company; with a list: %s",
  async (hasList) => {
    const queue = await filled(20, 1, { maxDeliveries: 2 });
    await take(table.call(), queue);
    table.wait(31_000);
    const call = table.call();
    if (hasList) await shareList(call.store, queue.name, call.now, 0);
    expect((await take(call, queue, { maxMessages: 5 })).map(bodyOf)).toEqual([0]);
    expect((await take(table.call(), queue, { maxMessages: 5 })).map(bodyOf)).toEqual([1, 2, 3, 4, 5]);
  },
);
