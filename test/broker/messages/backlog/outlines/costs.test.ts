/** Which partitions get an outline, and what it costs in reads and memory. */
import { describe, expect, it } from "vitest";
import { Outlines } from "../../../../../shared/broker/messages/backlog/outlines/outlines.ts";
import { purge } from "../../../../../shared/broker/queues/settle/purge.ts";
import { accept, release } from "../../../../../shared/broker/queues/settle/settle.ts";
import { ForcedOutlines } from "../../../../support/forced-outlines.ts";
import { bodiesOf, later, settling, stuck, useScenes } from "./scene.ts";

const { table, backlog, scene } = useScenes();

it.each([
  [100, undefined, false],
  [120, undefined, true],
  [120, 0, false],
])("%i waiting jobs, with %s MB, earn one: %s", async (size, megabytes, isEarned) => {
  const a = await (await backlog(size)).newProcess(new Outlines({ megabytes }));
  await a.idle(30);
  expect(a.outline() !== undefined).toBe(isEarned);
});

it("a function earns one when it is warm, and reads no more than without until then", async () => {
  const without = await (await backlog(300)).newProcess(new Outlines({ megabytes: 0 }), true);
  const a = await (await backlog(300)).newProcess(new Outlines(), true);
  expect(await a.idle(15)).toBe(await without.idle(15));
  await a.idle(10);
  expect(a.outline()).toBeDefined();
});

it("running jobs earn none, if the process reads them only every 5 s", async () => {
  const a = await (await backlog(300, () => ({}))).newProcess();
  await a.take(300);
  await a.idle(60);
  expect(a.outline()).toBeUndefined();
});

it("reads that have built the delay index earn none, but checks of jobs behind a retry do", () => {
  const [outlines, partition] = [new Outlines(), { name: "q", generation: "g", partition: 0 }];
  const search = (inVain: number, indexed: number) => {
    outlines.noteSearch(partition, { inVain, indexed, running: 0, isFunction: false }, 1);
    return outlines.isEarned(partition);
  };
  expect([search(3_000, 2_000), search(3_000, 4_000), search(50, 4_000)]).toEqual([false, false, false]);
  for (let position = 0; position < 2_000; position++) outlines.retryWaitsUntil({ ...partition, position }, 1);
  expect(search(0, 4_000)).toBe(true);
});

it("is closed when its backlog is gone", async () => {
  const { queue, newProcess } = await backlog(300);
  const a = await newProcess();
  await a.idle(10);
  expect(a.outline()).toBeDefined();
  await purge(a.call, queue.name, undefined, ["available", "delayed"]);
  await a.idle(10);
  expect(a.outline()).toBeUndefined();
});

it("a group's next job costs a few records, wherever it lies", async () => {
  const { a, b, send } = await scene();
  await send("first", { group: "g" });
  for (let i = 0; i < 110; i++) await send("waits", { group: "stuck" });
  await send("second", { group: "g" });
  const first = await a.take();
  await a.idle(0);
  await accept(b.call, settling(first));
  a.spy.records = 0;
  expect(await a.next()).toEqual(["second"]);
  expect(a.spy.records).toBeLessThan(10);
});

it("due retries are leased side by side, like new jobs", async () => {
  const a = await (await backlog(20, () => ({}))).newProcess();
  await release(a.call, settling(await a.take()), 1, undefined);
  table.wait(1_000);
  const writes = { now: 0, most: 0 };
  table.around((_, send) => {
    writes.most = Math.max(writes.most, ++writes.now);
    return send().finally(() => writes.now--);
  });
  expect(await a.next()).toHaveLength(20);
  expect(writes.most).toBeGreaterThan(15);
});

describe("memory", () => {
  it("is limited while an outline is built, and the search then goes on without it", async () => {
    const { newProcess, send } = await backlog(2_000);
    for (const group of ["stuck", "free"]) await send(group, { group });
    const a = await newProcess(new Outlines({ megabytes: 0.2 }));
    await release(a.call, settling(await a.take()), 0, undefined);
    const sizes: number[] = [];
    a.spy.afterQuery = async () => void sizes.push(a.outlines.bytes);
    table.wait(5_000);
    expect(await a.next()).toEqual(["free"]);
    expect(Math.max(...sizes)).toSatisfy((bytes) => bytes > 50_000 && bytes <= 200_000);
    expect(a.outline()).toBeUndefined();
  });

  it("is taken from the largest outline", async () => {
    const outlines = new ForcedOutlines({ megabytes: 0.3 });
    const all = [];
    for (const size of [150, 500, 150]) all.push(await (await backlog(size)).newProcess(outlines));
    for (const one of all) await one.idle(0);
    expect(all.map((one) => one.outline()?.entries.length)).toEqual([150, undefined, 150]);
  });
});

describe("audits", () => {
  const withGaps = (size: number) => scene(2 * size, (i) => (i % 2 === 0 ? later : "consumed"));

  it("leave jobs without gaps alone for many minutes", async () => {
    const { a } = await scene(1_000, () => later);
    expect(await a.idle(600, 60)).toBeLessThan(20);
  });

  it("are shared among the searches, of which each reads a bounded part", async () => {
    const { a } = await withGaps(1_000);
    await a.idle(30);
    table.wait(240_000);
    expect(await a.idle(0)).toSatisfy((records) => records > 200 && records < 300);
    await Promise.all(Array.from({ length: 8 }, a.next));
    expect(a.spy.records).toSatisfy((records) => records >= 999 && records < 1_050);
  });

  it("keep the stored spans fit for a new process", async () => {
    const { a, newProcess } = await withGaps(1_500);
    await a.idle(600, 20);
    expect(await (await newProcess()).idle(0)).toBeLessThan(100);
  });
});

it("keeps a tenant's flood in the stored spans, too", async () => {
  const { a, send, newProcess } = await scene(0, stuck, { tenants: true, partitions: 3, maxPerTenant: 1 });
  for (let i = 0; i < 200; i++) await send("flood", { tenant: "t" }, 1);
  expect(await a.next()).toHaveLength(1);
  await a.idle(10);
  expect(await (await newProcess()).idle(0)).toBeLessThan(50);
});

it("a search reads no more of a flood once it has taken the tenant's last slot", async () => {
  const { a, send } = await scene(0, stuck, { tenants: true, partitions: 3, maxPerTenant: 1 });
  for (let i = 0; i < 200; i++) await send("flood", { tenant: "t" }, 1);
  const running = await a.take(4);
  await a.idle(10);
  await accept(a.call, settling(running));
  await send("quiet", { tenant: "u" }, 1);
  a.spy.records = 0;
  expect(bodiesOf(await a.take(4))).toEqual(["flood", "quiet"]);
  expect(a.spy.records).toBeLessThan(30);
});
