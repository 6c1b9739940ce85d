/** A query of DynamoDB is only read-committed, so it may show a later write without an earlier one, or half of a transaction. */
import { describe, expect, it } from "vitest";
import { enqueueApart } from "../../../bench/load/backlog.ts";
import { listCompletions, sync } from "../../../shared/broker/async/completions.ts";
import { runCommands } from "../../../shared/broker/async/worker.ts";
import type { Context } from "../../../shared/broker/base/context.ts";
import { livenessOf, loadSession } from "../../../shared/broker/base/sessions.ts";
import { loadOutcome } from "../../../shared/broker/dtx/stored.ts";
import { commitBranch, rollbackBranch } from "../../../shared/broker/dtx/verbs.ts";
import { doWork } from "../../../shared/broker/dtx/work/one-call-work.ts";
import { buildBatches } from "../../../shared/broker/messages/batches/batches.ts";
import { commitAdded } from "../../../shared/broker/messages/write-batch.ts";
import { enqueue } from "../../../shared/broker/queues/append/enqueue.ts";
import { acquire } from "../../../shared/broker/queues/receive/acquire.ts";
import { cancelJob } from "../../../shared/broker/queues/settle/cancel.ts";
import { endDelays } from "../../../shared/broker/queues/settle/end-delays.ts";
import { purge, purgeSelected } from "../../../shared/broker/queues/settle/purge.ts";
import { submitCommand } from "../../../shared/broker/send/store-command.ts";
import { submitMessages } from "../../../shared/broker/send/submit.ts";
import { notifyAllWorkers } from "../../../shared/broker/sessions/notify-worker.ts";
import { detachSession } from "../../../shared/broker/sessions/sessions.ts";
import type { MessageBatch } from "../../../shared/domain/message-batch.ts";
import type { Queue } from "../../../shared/domain/queue.ts";
import { GAPS_SETTLE_MS } from "../../../shared/domain/quiet-list.ts";
import { refuse } from "../../../shared/domain/refusal.ts";
import { readBatch } from "../../../shared/records/batch.ts";
import { hasMarks, isMarked } from "../../../shared/records/delay-index.ts";
import {
  batchKey,
  batchSk,
  branchKey,
  commandKey,
  completionKey,
  delayIndexKey,
  delayIndexSk,
  outcomeKey,
} from "../../../shared/records/keys.ts";
import type { Item } from "../../../shared/records/write.ts";
import { answered, attachedSession, freshXid, prepared, started } from "../../support/steps/branches.ts";
import { declared, messageOf } from "../../support/steps/messages.ts";
import { aroundStore } from "../../support/tables/around-store.ts";
import { useTable } from "../../support/tables/table.ts";

const table = useTable();

const take = async (call: Context, { name }: Queue, maxPerGroup = 1) => {
  const wanted = { queue: name, maxMessages: 10, maxPerGroup, waitSeconds: 0, session: undefined, xid: undefined };
  const delivered = answered(await acquire(call, { ...wanted, settle: "explicit" }));
  return delivered.map(({ message }) => String(Buffer.from(message.body)));
};

/** The first letter of a body is its group, except that those with an s belong to a session. */
const messagesOf = (bodies: readonly string[]) =>
  bodies.map((body) => messageOf(body, body.startsWith("s") ? {} : { group: body.slice(0, 1) }));

const send = async (queue: Queue, ...bodies: string[]) => {
  const batches = await buildBatches(table.call(), queue, 0, messagesOf(bodies), { session: "s" });
  await commitAdded(table.call(), batches ?? [], [], []);
};

/** A call whose first queries miss the records with these sort keys, and so may its first reads by key. */
const missing = (sks: readonly string[], { queries = Number.POSITIVE_INFINITY, reads = 0 } = {}) => {
  const call = table.call();
  const store = aroundStore(call.store, async ({ method, args }, next) => {
    const result = await next();
    if (method === "read" && sks.includes(args[0].sk) && reads-- > 0) return undefined as never;
    if (method !== "query" || queries-- <= 0) return result;
    return { ...result, items: Object(result).items.filter(({ sk }: Item) => !sks.includes(String(sk))) };
  });
  return { ...call, store };
};

describe("a group", () => {
  it("stays in order if a query passes one send, and finds the next", async () => {
    const queue = await declared(table.call());
    await send(queue, "a1");
    await send(queue, "a2");
    expect(await take(missing([batchSk(0)], { queries: 1 }), queue)).toEqual([]);
    expect(await take(table.call(), queue)).toEqual(["a1"]);
  });

  it.each([0, 1])("stays in order if all queries and %i reads miss the first record of a send", async (reads) => {
    const queue = await declared(table.call());
    await send(queue, "a1", "b1", "a2");
    expect(await take(missing([batchSk(0)], { reads }), queue)).toEqual(["b1"]);
    expect(await take(table.call(), queue)).toEqual(["a1"]);
  });

  it("ends its series before a record that the queries miss", async () => {
    const queue = await declared(table.call(), { maxPerGroup: 5 });
    await send(queue, "a1", "b1", "a2", "b2", "a3");
    expect(await take(missing([batchSk(2)]), queue, 5)).toEqual(["a1", "b1", "b2"]);
  });

  it("goes on if the earlier record has been purged", async () => {
    const queue = await declared(table.call());
    await send(queue, "a1", "b1", "a2");
    await purge(table.call(), queue.name, ["0"]);
    expect(await take(table.call(), queue)).toEqual(["b1", "a2"]);
  });

  it("stays in order if a query passes one step of a slow, large send, and finds the next", async () => {
    const queue = await declared(table.call());
    const between = Array.from({ length: 120 }, (_, i) => (i % 2 === 0 ? "b" : "c"));
    const call = table.call(3_600_000);
    const store = aroundStore(call.store, ({ method, args }, next) => {
      if (method === "commit" && args[0].some(({ key }) => key.sk === batchSk(0))) table.wait(15_000);
      return next();
    });
    const targets = [{ queue, messages: messagesOf(["a1", ...between, "a2"]) }];
    answered(await enqueue({ ...call, store }, targets, undefined, () => ({ messages: [], completed: true })));
    await purge(
      table.call(),
      queue.name,
      between.map((_, i) => String(i + 1)),
    );
    expect(await take(missing([delayIndexSk, batchSk(0)], { queries: 1 }), queue)).toEqual([]);
    expect(await take(table.call(), queue)).toEqual(["a1"]);
  });
});

describe("a session", () => {
  it("stays in order if a query passes one send, and finds the next", async () => {
    const queue = await declared(table.call());
    await send(queue, "s1");
    await send(queue, "s2");
    expect(await take(missing([batchSk(0)], { queries: 1 }), queue)).toEqual(["s1", "s2"]);
  });

  it("stays in order if all queries miss the first records of a send", async () => {
    const queue = await declared(table.call());
    await send(queue, "s1", "a1", "s2", "b1", "s3");
    expect(await take(missing([batchSk(0), batchSk(2)]), queue)).toEqual(["s1", "a1", "s2", "b1", "s3"]);
  });

  it("is not complete beyond a completion that the queries miss", async () => {
    const request = { kind: "enqueue", queue: (await declared(table.call())).name } as const;
    const session = await attachedSession(table.call());
    for (const message of messagesOf(["s1", "s2", "s3"])) {
      answered(await submitCommand(table.call(), { session, request, messages: [message] }));
    }
    await runCommands(table.call(), session.name);
    const torn = missing([completionKey(session.name, 2).sk]);
    expect(await listCompletions(torn, session.name, 0, 0, () => 100)).toMatchObject({ completedThrough: 1 });
  });

  it("waits for its newest command, although all queries miss it", async () => {
    const request = { kind: "enqueue", queue: (await declared(table.call())).name } as const;
    const session = await attachedSession(table.call());
    answered(await submitCommand(table.call(), { session, request, messages: messagesOf(["s1"]) }));
    const torn = missing([commandKey(session.name, 1).sk]);
    await notifyAllWorkers(torn);
    expect(await loadSession(table.call(), session.name)).toMatchObject({ completedThrough: 0, isIndexed: true });
    expect(await listCompletions(torn, session.name, 0, 0, () => 100)).toMatchObject({ completedThrough: 0 });
    expect(await sync(torn, session.name, undefined, 0)).toMatchObject({ through: 1, open: [1] });
  });

  it("keeps its leases after its end, although all queries miss its last accept", async () => {
    const session = await attachedSession(table.call());
    const request = { kind: "settle", verb: "accept", deliveryIds: [], delaySeconds: 0 } as const;
    answered(await submitCommand(table.call(), { session, request }));
    answered(await detachSession(table.call(), session.name, undefined));
    const isAlive = await livenessOf(missing([commandKey(session.name, 1).sk]), [session]);
    expect(isAlive(session)).toBe(true);
  });

  it.each([
    [1, 1],
    [2, 1],
    [1, 99],
    [2, 99],
  ])("has its commands run in order if number %i is missed by %i queries", async (id, queries) => {
    const queue = await declared(table.call());
    const session = await attachedSession(table.call());
    for (const message of messagesOf(["s1", "s2", "s3"])) {
      const request = { kind: "enqueue", queue: queue.name } as const;
      answered(await submitCommand(table.call(), { session, request, messages: [message] }));
    }
    await runCommands(missing([commandKey(session.name, id).sk], { queries }), session.name);
    await runCommands(table.call(), session.name);
    expect(await take(table.call(), queue)).toEqual(["s1", "s2", "s3"]);
  });
});

describe("a branch", () => {
  /** Its commit takes two steps, whose operations are in one block. */
  const preparedLarge = async (queue: Queue) => {
    const session = await attachedSession(table.call());
    const xid = await started(table.call(), session);
    for (const letter of "mn") {
      const messages = Array.from({ length: 60 }, (_, i) => messageOf("", { deduplicationId: letter + i }));
      const request = { kind: "enqueue", queue: queue.name } as const;
      answered(await submitMessages(table.call(), { request, messages, session, xid }));
    }
    await prepared(table.call(), session, xid);
    return xid;
  };

  it("applies no operation again if a read still shows its block as it was before a step", async () => {
    const xid = await preparedLarge(await declared(table.call()));
    const call = table.call();
    const blocks: unknown[] = [];
    const store = aroundStore(call.store, async ({ method, args }, next) => {
      const result = await next();
      if (method !== "read" || !args[0].sk.startsWith("OPS#")) return result;
      return blocks.push(result) === 2 ? (blocks[0] as never) : result;
    });
    answered(await commitBranch({ ...call, store }, xid, undefined, false));
    expect(await loadOutcome(call, xid)).toMatchObject({ outcome: "committed", dropped: 0 });
    expect(blocks).toHaveLength(3);
  });

  it("is not damaged if a read misses its block", async () => {
    const xid = await preparedLarge(await declared(table.call()));
    const call = table.call();
    let reads = 0;
    const store = aroundStore(call.store, async ({ method, args }, next) =>
      method === "read" && args[0].sk.startsWith("OPS#") && ++reads === 2 ? (undefined as never) : next(),
    );
    expect(await commitBranch({ ...call, store }, xid, undefined, false)).toMatchObject({ xa: "XA_OK" });
    expect(reads).toBe(3);
  });

  it.each(["commit", "rollback"])("answers a repeated %s, although a read misses its outcome", async (verb) => {
    const session = await attachedSession(table.call());
    const xid = await started(table.call(), session);
    await prepared(table.call(), session, xid);
    const end = (call: Context) =>
      verb === "commit" ? commitBranch(call, xid, undefined, false) : rollbackBranch(call, xid);
    answered(await end(table.call()));
    expect(await end(missing([outcomeKey(xid).sk], { reads: 1 }))).toEqual({ xa: "XA_OK", remembered: true });
  });

  it("doesn't refuse work that it has prepared, although a read misses its record", async () => {
    const xid = freshXid();
    const work = { deliveries: [], hash: "work", route: async () => ({ messages: [], targets: [] }) };
    answered(await doWork(table.call(), "prepare", xid, work));
    const refused = { ...work, route: async () => refuse("not-found", "its queue has been deleted since") };
    const torn = missing([branchKey(xid).sk], { reads: 1 });
    expect(await doWork(torn, "prepare", xid, refused)).toMatchObject({ xa: "XA_OK", remembered: true });
  });
});

const endings: Record<string, (call: Context, queue: Queue, batch: MessageBatch) => Promise<unknown>> = {
  "run now": (call, { name }) => endDelays(call, name, ["2"]),
  purged: (call, { name }) => purge(call, name, ["2"], ["delayed"]),
  removed: (call, queue, batch) => purgeSelected(call, queue, { batch, indexes: [0] }, ["delayed"]),
  cancelled: cancelJob,
};

it("a mark still counts for some seconds after a search has stored the index without it", async () => {
  const call = table.call();
  const queue = await declared(call);
  await enqueueApart(call.store, queue.name, 40, () => ({ delaySeconds: 3_600 }));
  await endDelays(call, queue.name, ["2"]);
  await take(call, queue);
  const index = await call.store.read(delayIndexKey({ ...queue, partition: 0 }));
  expect(hasMarks(index)).toBe(false);
  expect(isMarked(index, 2, call.now())).toBe(true);
  expect(isMarked(index, 2, call.now() + GAPS_SETTLE_MS)).toBe(false);
});

describe("with torn queries", () => {
  it.each(Object.entries(endings))("a delayed job that is %s holds nothing up", async (_, end) => {
    const call = table.call();
    const queue = await declared(call);
    await enqueueApart(call.store, queue.name, 40, (i) => ({ delaySeconds: 3_600, group: i === 2 ? "a" : "b" }));
    const key = { name: queue.name, generation: queue.generation, partition: 0, position: 2 };
    const old = (await call.store.read(batchKey(key))) as Item;
    await end(call, queue, readBatch(old, key));
    const store = aroundStore(call.store, async ({ method }, next) => {
      const result = await next();
      if (method !== "query") return result;
      const others = Object(result).items.filter(({ sk }: Item) => sk !== old.sk);
      return { ...result, items: others.flatMap((item: Item) => (item.sk === batchSk(1) ? [item, old] : item)) };
    });
    const atOnce = await take({ ...call, store }, queue);
    await send(queue, "a2");
    expect([...atOnce, ...(await take(table.call(), queue))]).toHaveLength(1);
  });
});
