// tags: nightly-on-dynamodb
/** Rounds on an older store, after a late write, and while a cancel waits for them. */
import { expect, it } from "vitest";
import { commitBranch, rollbackBranch } from "../../../../shared/broker/dtx/verbs.ts";
import { cancelByKey } from "../../../../shared/broker/queues/by-key.ts";
import { acquire } from "../../../../shared/broker/queues/receive/acquire.ts";
import { release } from "../../../../shared/broker/queues/settle/settle.ts";
import { executeWork } from "../../../../shared/broker/send/route-work.ts";
import { submitMessages } from "../../../../shared/broker/send/submit.ts";
import type { Delivered } from "../../../../shared/domain/delivery.ts";
import type { Xid } from "../../../../shared/domain/xid.ts";
import { pickListKey } from "../../../../shared/records/keys.ts";
import type { ScannableStore } from "../../../../shared/store/port.ts";
import { answered } from "../../../support/steps/branches.ts";
import { counts, declared, messageOf, put } from "../../../support/steps/messages.ts";
import { packXids } from "../../../support/steps/packs.ts";
import { aroundStore } from "../../../support/tables/around-store.ts";
import { useTable } from "../../../support/tables/table.ts";

const table = useTable();
const outside = { session: undefined, xid: undefined };

const callAt = (around: Parameters<typeof aroundStore>[1] = (_, next) => next()) => {
  const call = table.call();
  return {
    ...call,
    store: aroundStore(call.store as ScannableStore, around),
  };
};
const takeAhead = (queue: string, call = callAt()) =>
  acquire(call, {
    queue,
    maxMessages: 2,
    waitSeconds: 0,
    leaseSeconds: 600,
    settle: "explicit",
    ahead: true,
    ...outside,
  });
const deliveriesOf = (taken: readonly Delivered[]) =>
  taken.map(({ batch, index, lease }) => ({ batch, index, token: String(lease?.token) }));
const prepare = (xid: Xid, taken: readonly Delivered[], call = callAt()) =>
  executeWork(call, "prepare", xid, undefined, {
    deliveries: deliveriesOf(taken),
    enqueue: [],
    parts: taken.map(() => [1, []] as const),
    early: 1,
    hash: "work",
  });
const queueWithKeys = async (): Promise<string> => {
  const { name: queue } = await declared(table.call());
  const messages = ["k", "l"].map((key) => messageOf(key, { key, group: key }));
  answered(await submitMessages(table.call(), { request: { kind: "enqueue", queue }, messages, ...outside }));
  return queue;
};

it("a late copy of its write doesn't bring back a lease ahead that was released", async () => {
  const queue = await declared(table.call());
  await put(table.call(), queue, ["a", "b", "c"]);
  const writes: (() => Promise<unknown>)[] = [];
  const noting = callAt(({ method }, next) => {
    if (method === "commit") writes.push(next);
    return next();
  });
  // After the first release, the messages have states of their own, which the conditions of the second lease name.
  for (const call of [callAt(), noting]) {
    const deliveries = deliveriesOf(answered(await takeAhead(queue.name, call)));
    answered(await release(table.call(), { deliveries, ...outside }, 0, undefined));
  }
  expect(await writes[0]?.()).toMatchObject({ done: false });
  expect(await counts(table.call(), queue)).toMatchObject({ leased: 0 });
});

it("a round that loses a record to another takes the next one, and stores no list", async () => {
  const queue = await declared(table.call());
  for (const bodies of ["ab", "cd", "ef"]) await put(table.call(), queue, [...bodies]);
  let winner: Promise<unknown> | undefined;
  const loser = callAt(async ({ method }, next) => {
    if (method === "commit") winner ??= takeAhead(queue.name);
    await winner;
    return next();
  });

  expect(answered(await takeAhead(queue.name, loser)).map(({ batch }) => batch.position)).toEqual([2, 2]);
  expect(await table.call().store.read(pickListKey({ ...queue, partition: 0 }))).toBeUndefined();
});

/** Cancels the first job of a round. Each poll takes a second by the call's clock, and `end` runs before the second one. */
const cancelInRound = async (end: (part: Xid) => Promise<unknown>) => {
  const queue = await queueWithKeys();
  const { xid, parts } = packXids(2);
  answered(await prepare(xid, answered(await takeAhead(queue))));
  let polls = 0;
  const call = callAt();
  const startMs = call.now();
  const store = aroundStore(call.store, async (used, next) => {
    const isPoll = used.method === "read" && JSON.stringify(used).includes('"M#');
    if (isPoll && ++polls === 2) await end(parts[0] as Xid);
    return next();
  });
  const answer = await cancelByKey({ ...call, store, now: () => startMs + polls * 1_000 }, queue, "k");
  return { answer, waitedSeconds: polls };
};

it.each([true, false])(
  "a cancel waits for a part that is rolled back with countDelivery: %s",
  async (countDelivery) => {
    const cancelled = await cancelInRound((part) => rollbackBranch(table.call(), part, undefined, { countDelivery }));
    expect(cancelled).toEqual({ answer: { removed: 1 }, waitedSeconds: 2 });
  },
);

it("a cancel is too late for a part that commits", async () => {
  const cancelled = await cancelInRound((part) => commitBranch(table.call(), part, undefined, false));
  expect(cancelled).toEqual({ answer: { removed: 0, tooLate: true }, waitedSeconds: 2 });
});

it("a cancel gives up on a part after 3 s", async () => {
  expect(await cancelInRound(async () => {})).toEqual({ answer: { removed: 0, tooLate: true }, waitedSeconds: 3 });
});
