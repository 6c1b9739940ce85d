// tags: nightly
/** What commit dd45688 was the first to store, also as later releases wrote it. `data.test.ts` and `data-36adadd.test.ts` test the rest. */
import { describe, expect, it } from "vitest";
import type { Client } from "../../support/http/client.ts";
import { bodiesOf, drain, enqueueBodies, expectOk, expectXa } from "../../support/steps/moves.ts";
import { timersOn } from "../../support/steps/timers.ts";
import { since } from "./releases.ts";
import { copiesSince, serveCopy, useCopies } from "./serve-copy.ts";

const { serve } = useCopies();

const HOUR = 3_600;

const drained = async (c: Client, queue: string) => (await drain(c, queue)).map(({ body }) => body);

describe.each(copiesSince("dd45688"))("a %s that commit %s wrote", (kind, release) => {
  async function open() {
    const copy = await serve(kind, release);
    const firedAfter = async (seconds: number, queue: string) => {
      copy.wait(seconds);
      await copy.runSchedule();
      return drain(copy.c, queue);
    };
    return { ...copy, firedAfter };
  }

  it("fires each timer once when it is due", async () => {
    const { c, firedAfter } = await open();
    expect(await firedAfter(0, "timers")).toEqual([]);
    expect(await drained(c, "full")).toEqual(["in the way"]);
    expect(await firedAfter(HOUR, "timers")).toMatchObject([{ body: "once", group: "g", headers: { a: 1 } }]);
    expect(await drained(c, "full")).toEqual(["postponed"]);
    expect(await firedAfter(2 * HOUR, "timers")).toMatchObject([
      { body: "nightly", headers: { "cairn-scheduled-at": "2025-01-01T03:00:00.000Z" } },
    ]);
    expect(await firedAfter(HOUR, "timers")).toEqual([]);
    expect(expectOk(await timersOn(c, "timers").list()).timers).toMatchObject([
      { key: "nightly", cron: "0 4 * * *", timeZone: "Europe/Berlin", dueAt: "2025-01-02T03:00:00.000Z" },
    ]);
  });

  it.each([
    ["commit", ["added", "replaced"]],
    ["rollback", ["old cancelled", "old replaced"]],
  ] as const)("fires the timers of a prepared branch only after its %s", async (verb, bodies) => {
    const { c, firedAfter } = await open();
    expect(await firedAfter(HOUR, "held")).toEqual([]);
    expectXa(await c[verb]("1.03."), "XA_OK");
    expect((await firedAfter(0, "held")).map(({ body }) => body).toSorted()).toEqual(bodies);
    expect(expectOk(await timersOn(c, "held").list()).timers).toEqual([]);
  });

  it("delivers by priority, also from a lane that has grown", async () => {
    const { c } = await open();
    const messages = [0, 4, 9].map((priority) => ({ body: `${priority} new`, priority }));
    expectOk(await c.enqueue("lanes", messages), 201);
    const bodies = await drained(c, "lanes");
    // The new partitions of the highest lane have no order among them.
    expect(bodies.splice(2, 2).toSorted()).toEqual(["9 new", "9 third"]);
    const others = [4, 0].flatMap((priority) => ["first", "second", "third", "new"].map((n) => `${priority} ${n}`));
    expect(bodies).toEqual(["9 first", "9 second", ...others]);
  });

  it("holds a group back until all of its leased run is settled", async () => {
    const { c, old } = await open();
    const nextRun = async () => expectOk(await c.acquire("runs", { maxMessages: 10, maxPerGroup: 3 })).deliveries;
    for (const body of ["r1", "r2", "r3"]) {
      expect(await nextRun()).toEqual([]);
      expect(expectOk(await c.accept([old.deliveries[body]])).outcomes).toMatchObject([{ status: "accepted" }]);
    }
    expect(await nextRun()).toMatchObject([{ body: "r4" }, { body: "r5" }]);
  });

  it("keeps a pause, and the count of a rate limit's window", async () => {
    const { c, wait } = await open();
    expect(await drained(c, "paused")).toEqual([]);
    expectOk(await c.call("PATCH", "/queues/paused", { body: { paused: false } }));
    expect(await drained(c, "paused")).toEqual(["waiting"]);

    expect(await drained(c, "rated")).toEqual(["3"]);
    wait(HOUR);
    expect(await drained(c, "rated")).toEqual(["4", "5", "6"]);
  });

  it("shows why messages have failed, and delivers them again", async () => {
    const { c, wait } = await open();
    expect(expectOk(await c.browse("failing", { state: "retrying" })).messages).toMatchObject([
      { body: "released", lastFailure: { reason: "the bank is down", deliveryCount: 1 } },
      { body: "rolled back", lastFailure: { reason: "deadlock", deliveryCount: 1 } },
    ]);
    wait(HOUR);
    expect(await drain(c, "failing")).toMatchObject([{ deliveryCount: 2 }, { deliveryCount: 2 }]);
  });

  it("uses a queue whose consumers have collided, and continues the sweep from its cursor", async () => {
    const { c } = await open();
    expect(expectOk(await c.recovery()).unreadable).toEqual([]);
    await enqueueBodies(c, "collided", ["a", "b"]);
    expect(await bodiesOf(c, "collided")).toEqual(["a", "b"]);
  });
});

it.each(since("dd45688"))(
  "a quiet pick list of commit %s holds its groups back, and misses no message",
  async (release) => {
    const { c, old } = await serveCopy(release);
    expectOk(await c.enqueue("quiet", [{ body: "behind", group: "b".repeat(125) }, { body: "free" }]), 201);
    await expect.poll(() => drained(c, "quiet")).toEqual(["free"]);
    expectOk(await c.accept([old.deliveries.a0]));
    await expect.poll(async () => (await drained(c, "quiet"))[0]).toBe("a1");
  },
);
