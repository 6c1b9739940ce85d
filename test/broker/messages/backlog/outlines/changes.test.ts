/** An outline hides no message, and breaks no order, whatever other processes do. */
import { setImmediate as turn } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import { commitBranch, rollbackBranch } from "../../../../../shared/broker/dtx/verbs.ts";
import { voidSpan } from "../../../../../shared/broker/messages/backlog/early-delays.ts";
import { changeQueue } from "../../../../../shared/broker/queues/queues.ts";
import { groupsBefore } from "../../../../../shared/broker/queues/search/listed-groups.ts";
import { createPickList } from "../../../../../shared/broker/queues/search/new-list.ts";
import { readFront } from "../../../../../shared/broker/queues/search/pick-list.ts";
import { endDelays } from "../../../../../shared/broker/queues/settle/end-delays.ts";
import { purge } from "../../../../../shared/broker/queues/settle/purge.ts";
import { accept, endLeases, release, setLeaseEnd } from "../../../../../shared/broker/queues/settle/settle.ts";
import { submitMessages } from "../../../../../shared/broker/send/submit.ts";
import { detachSession } from "../../../../../shared/broker/sessions/sessions.ts";
import type { Delivered } from "../../../../../shared/domain/delivery.ts";
import type { Properties } from "../../../../../shared/domain/message.ts";
import { endDelay } from "../../../../../shared/domain/message-batch.ts";
import { partitionAfterGrowth } from "../../../../../shared/domain/queue.ts";
import { Outage } from "../../../../../shared/domain/refusal.ts";
import { batchItem, putNewBatch, writeBatch } from "../../../../../shared/records/batch.ts";
import { batchKey, counterKey, delayIndexKey, groupKey } from "../../../../../shared/records/keys.ts";
import { put as putItem, remove, update } from "../../../../../shared/records/write.ts";
import { Chance } from "../../../../simulation/history/random.ts";
import { accepted, answered, attachedSession, ended, started } from "../../../../support/steps/branches.ts";
import { declared, messageOf, put } from "../../../../support/steps/messages.ts";
import { bodiesOf, later, nobody, settling, useScenes } from "./scene.ts";

const { table, scene } = useScenes();

const numbers = (length: number) => Array.from({ length }, (_, i) => i);

const submit = async (queue: string, body: string, properties: Partial<Properties>, by: object) =>
  answered(
    await submitMessages(table.call(), {
      request: { kind: "enqueue", queue },
      messages: [messageOf(body, properties)],
      ...nobody,
      ...by,
    }),
  );

describe("running jobs", () => {
  it.each(["release", "endLeases", "setLeaseEnd"])("one of 25 keeps its place after %s elsewhere", async (how) => {
    const { a, b, queue, send } = await scene();
    for (const i of numbers(25)) await send(`j${i}`);
    const one = (await a.take()).slice(22, 23);
    await a.idle(30);
    if (how === "release") await release(b.call, settling(one), 0, undefined);
    if (how === "endLeases") await endLeases(b.call, queue.name, [one[0]?.sequence ?? ""]);
    if (how === "setLeaseEnd") await setLeaseEnd(b.call, settling(one), 0);
    await send("newer");
    expect(await a.next()).toEqual(["j22", "newer"]);
  });

  it("of many, one that this process releases is found at once, and any other within 5 s", async () => {
    const { a, b, send } = await scene();
    for (const i of numbers(60)) await send(String(i));
    const running = await a.take();
    await a.next();
    expect(await a.idle(0)).toBeLessThan(10);
    await release(a.call, settling(running.slice(40, 41)), 0, undefined);
    expect(await a.next()).toEqual(["40"]);
    await release(b.call, settling(running.slice(50, 51)), 0, undefined);
    table.wait(5_000);
    expect(await a.next()).toEqual(["50"]);
  });

  it.each([0, partitionAfterGrowth(2, 0)])("their group goes on at once, in partition %i", async (to) => {
    const { a, b, queue, send } = await scene();
    for (const i of numbers(25)) await send(`j${i}`, { group: `g${i}` });
    const one = (await a.take()).slice(22, 23);
    if (to > 0) await changeQueue(a.call, queue.name, { partitions: 2 });
    for (const group of ["stuck", "g22"]) await send(group, { group }, to);
    await a.idle(30);
    await accept(b.call, settling(one));
    expect(await a.next()).toEqual(["g22"]);
  });

  it.each(["detach", "rollback", "release"])("those of a session keep their order after a %s", async (how) => {
    const { a, b, queue } = await scene();
    const [sender, session] = [await attachedSession(b.call), await attachedSession(a.call)];
    for (const i of numbers(40)) await submit(queue.name, String(i), {}, { session: sender });
    const running = await a.take(40, { session });
    await a.idle(30);
    await submit(queue.name, "40", {}, { session: sender });
    if (how === "detach") await detachSession(a.call, session.name, session.epoch);
    if (how === "release") await release(b.call, settling(running), 0, undefined);
    if (how === "rollback") {
      const xid = await started(b.call, session);
      await accepted(b.call, session, xid, settling(running).deliveries);
      await ended(b.call, session, xid);
      answered(await rollbackBranch(b.call, xid, session));
    }
    expect([...(await a.next()), ...(await a.next())].map(Number)).toEqual(numbers(41));
  });

  it("keep a consumer from resting", async () => {
    const { a, queue, partition, send } = await scene();
    const restsUntilMs = async () => (await readFront(a.call, queue, partition, 4)).reader.restsUntilMs;
    expect(await restsUntilMs()).toBe(a.call.now() + 240_000);
    await send("runs");
    await a.next();
    await a.next();
    expect(await restsUntilMs()).toBe(0);
  });
});

describe("marks", () => {
  const reminders = () => scene(120, (i) => ({ group: i < 10 ? `g${i}` : "g0", ...later }));

  it.each(["logged", "erased", "pushed out of the log"])(
    "a delay that has ended early is found if its mark is %s",
    async (how) => {
      const { a, b, queue, partition, warm } = await reminders();
      await endDelays(b.call, queue.name, ["7"]);
      await release(b.call, settling(await b.take()), 0, undefined);
      if (how === "erased") await b.call.store.commit([update(delayIndexKey(partition), { remove: [["j"]] })]);
      const others = numbers(how === "pushed out of the log" ? 70 : 2).map((i) => String(10 + i));
      await endDelays(b.call, queue.name, others);
      const running = await b.take();
      await warm();
      await release(b.call, settling(running), 0, undefined);
      await endDelays(b.call, queue.name, ["8"]);
      a.spy.records = 0;
      expect((await a.take()).map(({ sequence }) => sequence)).toEqual(["7", "8"]);
      if (how === "logged") expect(a.spy.records).toBeLessThan(15);
    },
  );

  it.each(["a new", "a known"])("a slow read of %s batch does not undo one", async (which) => {
    const { a, b, queue, partition, send } = await scene();
    const { key } = await send("reminder", later);
    if (which === "a known") {
      await a.next();
      a.outlines.outdate([key]);
    }
    a.spy.afterQuery = async ({ items }) => {
      if (!items.some(({ sk }) => sk === batchKey(key).sk)) return;
      a.spy.afterQuery = async () => {};
      await endDelays(b.call, queue.name, [String(key.position)]);
      await readFront(a.call, queue, partition, 4);
    };
    expect([...(await a.next()), ...(await a.next())]).toEqual(["reminder"]);
  });

  it("one that is visible before its batch is read again, and gets into no span until then", async () => {
    const { a, b, send, newProcess } = await reminders();
    const batch = await send("now", later);
    await send("reminder", later);
    await a.idle(30);
    table.wait(5_000);
    await b.call.store.commit([voidSpan(b.call, batch.key)]);
    await a.next();
    await b.call.store.commit([writeBatch(batch, endDelay(batch, [0]))]);
    const found = await (await newProcess()).take();
    expect(bodiesOf(found)).toEqual(["now"]);
    await release(b.call, settling(found), 0, undefined);
    table.wait(5_000);
    expect(await a.next()).toEqual(["now"]);
  });

  it.each(["runNow", "purge", "expiry", "a lower maxDeliveries"])(
    "a group behind a retry goes on after %s",
    async (how) => {
      const { a, b, queue, send } = await scene();
      const { key } = await send("head", { group: "g", ...(how === "expiry" && { ttlSeconds: 200 }) });
      await release(b.call, settling(await b.take()), 900, undefined);
      await send("reminder", later);
      await send("next", { group: "g" });
      await a.idle(0);
      if (how === "runNow") await endDelays(b.call, queue.name, [String(key.position)]);
      else if (how === "purge") await purge(b.call, queue.name, [String(key.position)], ["delayed"]);
      else if (how === "expiry") table.wait(200_000);
      else await changeQueue(a.call, queue.name, { maxDeliveries: 1, deadLetterQueue: (await declared(a.call)).name });
      expect(await a.next()).toEqual([how === "runNow" ? "head" : "next"]);
    },
  );
});

describe("gaps", () => {
  /** The gap of "first" has a finished neighbour, and so many gaps behind it that no search checks them all. */
  const withGaps = async (properties: Partial<Properties> = { group: "g" }, behind = 40) => {
    const made = await scene();
    const store = await made.beginSend("first", properties);
    await made.send("neighbour");
    await made.send("waits", later);
    for (const _ of numbers(behind)) {
      await made.beginSend("never");
      await made.send("waits", later);
    }
    await accept(made.a.call, settling(await made.a.take()));
    return { ...made, store };
  };

  it("a quick send is found at once, although others have passed it", async () => {
    const { a, store } = await withGaps({}, 10);
    await a.idle(0);
    await store();
    expect(await a.next()).toEqual(["first"]);
  });

  it.each([0, 30])("a send that takes %i s is not overtaken", async (seconds) => {
    const { a, send, store } = await withGaps();
    await a.idle(seconds);
    await store();
    await send("second", { group: "g" });
    const atOnce = await a.next();
    table.wait(5_000);
    expect([...atOnce, ...(await a.next())]).toEqual(["first"]);
  });

  it("nor is one that ends while a search runs", async () => {
    const { a, send, store } = await withGaps();
    await a.idle(30);
    a.spy.afterQuery = async () => {
      a.spy.afterQuery = async () => {};
      await store();
      await send("second", { group: "g" });
    };
    expect(await a.idle(0)).toBeLessThan(15);
    expect(await a.next()).toEqual(["first"]);
  });

  it("nor is one whose sender's clock is behind", async () => {
    const { a, b, queue, store } = await withGaps();
    await a.idle(0);
    await store();
    await put({ ...b.call, now: () => b.call.now() - 8_000 }, queue, [messageOf("second", { group: "g" })]);
    table.wait(4_000);
    expect(await a.next()).not.toContain("second");
  });

  it("nor is one in the newest gap, even if it loses its mark", async () => {
    const { a, send, store } = await withGaps({ group: "g" }, 0);
    await a.idle(30);
    await store(true);
    await send("second", { group: "g" });
    expect(await a.next()).toEqual(["first"]);
  });

  it.each([
    [false, 0],
    [true, 240],
  ])("a plain message in a settled gap is found (its sender dies: %s) within %i s", async (dies, seconds) => {
    const { a, store } = await withGaps({});
    await a.idle(30);
    await store(dies);
    table.wait(seconds * 1_000);
    expect(await a.next()).toEqual(["first"]);
  });

  it("they cost no reads once they have settled", async () => {
    const { a } = await withGaps();
    await a.idle(30);
    expect(await a.idle(10)).toBeLessThan(10);
  });

  it("a slow read does not remove a batch that came after it", async () => {
    const { a, send } = await scene();
    a.spy.afterQuery = async ({ items }) => {
      if (items.length > 0) return;
      a.spy.afterQuery = async () => {};
      await send("first", { group: "g", ...later });
      await a.next();
    };
    await a.next();
    expect(a.outline()?.lines.has("g")).toBe(true);
  });
});

describe("a store that loses writes", () => {
  it("keeps a group in order after another server", async () => {
    const { a, b, queue, send, server } = await scene();
    const first = await send("first", { group: "g" });
    await send("reminder", later);
    await accept(a.call, settling(await a.take()));
    await a.idle(30);
    server.changes++;
    await b.call.store.commit([putNewBatch(first), remove(groupKey(queue, "g"))]);
    await send("second", { group: "g" });
    expect(await a.next()).toEqual(["first"]);
  });

  it("delivers a job that has got the position of a lost one", async () => {
    const { a, b, partition, send, server } = await scene();
    const counter = (await b.call.store.read(counterKey(partition))) ?? {};
    const lost = [await send("lost", later), await send("lost", later)];
    await a.idle(0);
    await b.call.store.commit([
      putItem(counterKey(partition), counter),
      ...lost.map(({ key }) => remove(batchKey(key))),
    ]);
    server.changes++;
    await send("new");
    expect(await a.next()).toEqual(["new"]);
  });

  it("is noticed by another batch at a known position, too", async () => {
    const { a, b, send } = await scene();
    const lost = await send("new", { group: "stuck" });
    await a.idle(0);
    await b.call.store.commit([
      putItem(batchKey(lost.key), batchItem({ ...lost, group: "g", messageIdBase: "other" })),
    ]);
    table.wait(3_600_000);
    expect([...(await a.next()), ...(await a.next())]).toEqual(["new"]);
  });
});

it("a search may fail before or after any of its calls: the outline stays, and hides nothing", async () => {
  const { a, b, queue, send } = await scene();
  const outline = a.outline();
  for (let step = 0, hasFailed = true; hasFailed; step++) {
    const { key } = await send("first", { group: `g${step}`, ...later });
    await send("second", { group: `g${step}` });
    await a.idle(0);
    await endDelays(b.call, queue.name, [String(key.position)]);
    let left = step;
    a.spy.stall = async () => {
      if (left-- === 0) throw new Outage("the statement has failed");
    };
    await a.take(1, { leaseSeconds: 1 }).catch((error) => expect(error).toBeInstanceOf(Outage));
    hasFailed = left < 0;
    a.spy.stall = async () => {};
    table.wait(1_000);
    for (const body of ["first", "second"]) {
      const taken = await a.take();
      expect(bodiesOf(taken)).toEqual([body]);
      await accept(a.call, settling(taken));
    }
    expect(a.outline()).toBe(outline);
  }
});

it("gets past expired messages, and takes a series", async () => {
  const { a, send } = await scene();
  for (const i of numbers(5)) await send(String(i), { group: "g", ...(i < 3 && { ttlSeconds: 1 }) });
  table.wait(2_000);
  expect(bodiesOf(await a.take(10, { maxPerGroup: 5 }))).toEqual(["3", "4"]);
});

it("makes no list at whose end a process without an outline could begin", async () => {
  const { a, queue, partition } = await scene();
  const { reader } = await readFront(a.call, queue, partition, 4);
  expect(await groupsBefore(a.call, await createPickList(a.call, reader, undefined))).toBeUndefined();
});

it("keeps the groups of a large, slow commit in order", async () => {
  const { a, b, queue, send } = await scene();
  const session = await attachedSession(b.call, 900);
  const xid = await started(b.call, session, 600);
  for (const i of numbers(250)) await submit(queue.name, String(i), { group: `g${i % 5}` }, { session, xid });
  await ended(b.call, session, xid);
  const got: number[] = [];
  const work = async () => {
    const some = await a.take();
    got.push(...bodiesOf(some).map(Number));
    await accept(a.call, settling(some));
  };
  b.spy.stall = async () => {
    table.wait(2_000);
    await send("reminder", later);
    await work();
  };
  answered(await commitBranch(b.call, xid, session, true));
  await send("250", { group: "g0" });
  for (const _ of numbers(60)) await work();
  expect(Object.groupBy(got, (n) => n % 5)).toEqual(Object.groupBy(numbers(251), (n) => n % 5));
});

it.each([1, 2, 3])("keeps groups in order while the searches of a process overlap, seed %i", async (seed) => {
  const { a, b, queue, beginSend, send } = await scene();
  const chance = new Chance(seed);
  const pause = async (turns: number) => {
    for (const _ of numbers(turns)) await turn();
  };
  for (const one of [a, b]) one.spy.stall = () => pause(chance.isOneIn(15) ? 60 : chance.whole(0, 2));
  const done: number[][] = numbers(6).map(() => []);
  let senders = done.length;
  const produce = async (group: number) => {
    for (const i of numbers(15)) {
      const store = await beginSend(`${group} ${i}`, { group: `g${group}` });
      if (chance.isOneIn(2)) await send("reminder", later);
      await pause(chance.isOneIn(6) ? 3_000 : 50);
      await store();
    }
    senders--;
  };
  const finish = (job: Delivered) => {
    const [group = 0, i = 0] = String(bodiesOf([job]))
      .split(" ")
      .map(Number);
    done[group]?.push(i);
    return accept(chance.of([a, b]).call, settling([job]));
  };
  const consume = async (one: typeof a) => {
    for (let round = 0; round < 500 && senders > 0; round++) {
      table.wait(300);
      for (const job of await one.take(chance.whole(1, 3))) {
        const { call } = chance.of([a, b]);
        const retrySeconds = chance.isOneIn(3) ? chance.of([0, 900]) : undefined;
        await (retrySeconds === undefined
          ? finish(job)
          : release(call, settling([job]), retrySeconds, undefined, false));
        if (retrySeconds) await pause(100).then(() => endDelays(call, queue.name, [job.sequence]));
      }
    }
  };
  await Promise.all([...numbers(6).map(produce), ...[a, a, a, b, b].map(consume)]);
  for (const _ of numbers(20)) {
    table.wait(5_000);
    for (const job of await a.take()) await finish(job);
  }
  expect(done).toEqual(done.map(() => numbers(15)));
});
