import pg from "pg";
import { describe, expect, it, vi } from "vitest";
import { Pace } from "../../../client/src/outbox/pace.ts";
import { pause } from "../../../client/src/waiting.ts";
import { useShops } from "../support/shop.ts";

const newShop = useShops();

describe("the wait for more rows", () => {
  function start(handOver = { tookMs: 5, isShared: false }) {
    const clock = { ms: 1_000 };
    const pace = new Pace(() => clock.ms);
    const commit = (count: number, gapMs: number) => {
      for (let i = 0; i < count; i++) {
        clock.ms += gapMs;
        pace.noteCommit(false);
      }
    };
    commit(20, 1);
    pace.noteHandOver(handOver);
    return { clock, pace, commit };
  }

  it.each([
    [100, { tookMs: 5, isShared: false }],
    [200, { tookMs: 50, isShared: false }],
    [400, { tookMs: 5, isShared: true }],
    [500, { tookMs: 5_000, isShared: true }],
  ])("takes %i ms in a busy process after %o", (ms, handOver) => {
    const { pace, commit } = start(handOver);
    commit(ms - 1, 1);
    expect(pace.shouldWait).toBe(true);
    commit(1, 1);
    expect(pace.shouldWait).toBe(false);
  });

  it("ends at a pause, and doesn't begin again for a few commits", () => {
    const { clock, pace, commit } = start();
    clock.ms += 20;
    expect(pace.shouldWait).toBe(false);
    commit(11, 1);
    expect(pace.shouldWait).toBe(false);
  });

  it("also comes between the hand-overs of processes that take turns, even if they are quiet", () => {
    vi.spyOn(Math, "random").mockReturnValueOnce(0.5);
    const { clock, pace } = start({ tookMs: 5, isShared: true });
    clock.ms += 39;
    expect(pace.shouldWait).toBe(true);
    clock.ms += 1;
    expect(pace.shouldWait).toBe(false);
  });

  it("ends although the clock has stopped", async () => {
    const { pace } = start();
    await pace.wait(new AbortController().signal);
    expect(pace.shouldWait).toBe(true);
  });

  it.each(["flush", "stop"] as const)("ends at a %s", async (method) => {
    const { name, open, bodies } = await newShop();
    const db = await open({ outbox: true });
    const shouldWait = vi.spyOn(Pace.prototype, "shouldWait", "get").mockReturnValue(true);
    const wait = vi.spyOn(Pace.prototype, "wait").mockImplementation((signal) => pause(3_600_000, signal));
    await db.transaction((tx) => tx.send(name, "order"));
    await expect.poll(() => wait.mock.calls.length).toBe(1);
    await db[method]();

    expect(wait.mock.calls[0]?.[0].aborted).toBe(true);
    expect(await bodies()).toEqual(["order"]);
    for (const spy of [shouldWait, wait]) spy.mockRestore();
  });
});

it("a hand-over takes five round trips on a direct pool", async () => {
  const { name, open, bodies } = await newShop();
  const db = await open({ outbox: true });
  await db.transaction((tx) => tx.send(name, 1));
  await expect.poll(bodies).toEqual([1]);
  const query = vi.spyOn(pg.Client.prototype, "query");
  await db.transaction((tx) => tx.send(name, 2));
  await expect.poll(bodies).toEqual([1, 2]);
  const verbs = query.mock.calls.map(([text]) => String(text).split(" ")[0]);
  query.mockRestore();

  expect(verbs.join(" ")).toContain("begin set select with commit");
});

it("a hand-over takes as many keys as fit, so Cairn refuses none", async () => {
  const { name, open, bodies, cairn } = await newShop();
  const db = await open({ outbox: true });
  const call = vi.spyOn(cairn.connection, "call");
  const numbers = Array.from({ length: 135 }, (_, n) => n);
  await db.transaction((tx) => Promise.all(numbers.map((n) => tx.send(name, n, { key: `${n}` }))));
  await db.flush();

  expect(call.mock.calls.filter(([, path]) => path.endsWith("/prepare"))).toHaveLength(3);
  expect(await bodies()).toEqual(numbers);
});
