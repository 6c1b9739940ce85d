import { describe, expect, it } from "vitest";
import { useApi } from "../../support/api.ts";
import type { Delivery } from "../../support/http/shapes.ts";
import { newXid } from "../../support/names.ts";
import { bodiesOf, consume, countsOf, drain, expectOk, expectXa, newQueue, take } from "../../support/steps/moves.ts";
import { expectOutcomes, idsOf } from "../../support/steps/outcomes.ts";

const service = useApi();
const c = service.client;

const bodies = (deliveries: readonly Delivery[]): string[] => deliveries.map((delivery) => delivery.body);

describe("release", () => {
  it("puts back to the original position, redelivered, the delivery counted", async () => {
    const queue = await newQueue(c, ["a", "b", "c", "d"]);
    const deliveries = await take(c, queue, 3);
    const [a, b] = idsOf(deliveries) as [string, string];
    expectOutcomes(await c.release([b, a]), [b, a], ["released", "released"]);
    expect(await countsOf(c, queue)).toEqual({ available: 3, leased: 1, held: 0 });
    expect(await bodiesOf(c, queue)).toEqual(["a", "b", "d"]);
    const again = await take(c, queue, 10);
    expect(again.map((d) => [d.body, d.redelivered, d.deliveryCount])).toEqual([
      ["a", true, 2],
      ["b", true, 2],
      ["d", false, 1],
    ]);
    expect(again[0]).toMatchObject({ sequence: deliveries[0]?.sequence, messageId: deliveries[0]?.messageId });
  });

  it("counts every delivery, over a restart too", async () => {
    const queue = await newQueue(c, ["a"]);
    for (let delivery = 1; delivery <= 5; delivery += 1) {
      const [again] = await take(c, queue);
      expect(again).toMatchObject({ deliveryCount: delivery, redelivered: delivery > 1 });
      await c.release(idsOf(again === undefined ? [] : [again]), { delaySeconds: 0 });
    }
  });

  it("with a delay lets others pass, counts as leased until then, and comes back to its place", async () => {
    const queue = await newQueue(c, ["a", "b", "c"]);
    const ids = idsOf(await take(c, queue));
    expectOutcomes(await c.release(ids, { delaySeconds: 30 }), ids, ["released"]);
    expect(await countsOf(c, queue)).toEqual({ available: 2, leased: 1, held: 0 });
    expect(await bodiesOf(c, queue)).toEqual(["b", "c"]);
    expectOutcomes(await c.accept(ids), ids, ["lease-lost"]);
    expect(bodies(await consume(c, queue))).toEqual(["b"]);
    service.wait(30_100);
    expect(await countsOf(c, queue)).toEqual({ available: 2, leased: 0, held: 0 });
    expect((await take(c, queue, 5)).map((d) => [d.body, d.redelivered])).toEqual([
      ["a", true],
      ["c", false],
    ]);
  });

  it("takes delays of their own in one queue", async () => {
    const queue = await newQueue(c, ["a", "b", "c"]);
    const [a, b, last] = idsOf(await take(c, queue, 3)) as [string, string, string];
    await c.release([a], { delaySeconds: 600 });
    await c.release([b], { delaySeconds: 10 });
    await c.release([last], { delaySeconds: 0 });
    service.wait(10_100);
    expect(await bodiesOf(c, queue)).toEqual(["b", "c"]);
  });
});

describe.each(["release", "rollback"])("the options of a %s", (verb) => {
  const giveBack = async (ids: string[], options: { delaySeconds?: number; countDelivery?: boolean }) => {
    if (verb === "release") return expectOutcomes(await c.release(ids, options), ids, ["released"]);
    const xid = newXid();
    expectXa(await c.prepare(xid, { accept: ids }), "XA_OK");
    expectXa(await c.rollback(xid, options), "XA_OK");
  };

  it.each([[["a"]], [["a", "b"]]])("leave the last delivery uncounted, and its id stale: %j", async (sent) => {
    const queue = await newQueue(c, sent, { maxDeliveries: 1 });
    let ids = idsOf(await take(c, queue));
    for (let round = 0; round < 3; round++) {
      await giveBack(ids, { countDelivery: false });
      const again = await take(c, queue);
      expect(again).toMatchObject([{ body: "a", deliveryCount: 1, redelivered: false }]);
      expectOutcomes(await c.release(ids, { countDelivery: false }), ids, ["lease-lost"]);
      ids = idsOf(again);
    }
  });

  it.each([true, false])("delay the message, with countDelivery %s", async (countDelivery) => {
    const queue = await newQueue(c, ["a", "b"]);
    await giveBack(idsOf(await take(c, queue)), { delaySeconds: 60, countDelivery });
    expect(bodies(await drain(c, queue))).toEqual(["b"]);
    service.wait(60_100);
    expect(await take(c, queue)).toMatchObject([{ body: "a", deliveryCount: countDelivery ? 2 : 1 }]);
  });
});

describe("reject", () => {
  it("ends the lease of an unreadable message that no dead-letter queue takes", async () => {
    const queue = await newQueue(c, ["a"]);
    const ids = idsOf(await take(c, queue));
    expectOutcomes(await c.reject(ids, "unreadable", true), ids, ["kept"]);
    expect(await c.stats(queue)).toMatchObject({ leased: "1", settled: "0" });
    expectOutcomes(await c.release(ids), ids, ["lease-lost"]);
    expectOutcomes(await c.reject(ids, "unreadable", true), ids, ["lease-lost"]);
  });

  it("keeps what a full dead-letter queue does not take", async () => {
    const deadLetterQueue = await newQueue(c, [], { maxMessages: 2 });
    const queue = await newQueue(c, ["a", "b", "c"], { deadLetterQueue });
    const ids = idsOf(await take(c, queue, 3));
    expectOutcomes(await c.reject(ids, "unreadable", true), ids, ["rejected", "rejected", "kept"]);
    expect(await bodiesOf(c, deadLetterQueue)).toEqual(["a", "b"]);
    expect(await c.stats(queue)).toMatchObject({ leased: "1", deadLettered: "2", dropped: "0" });
  });

  it("repairs a reason that was cut inside a character, as a release does", async () => {
    const deadLetterQueue = await newQueue(c);
    const queue = await newQueue(c, ["a", "b"], { deadLetterQueue, maxDeliveries: 1 });
    const [a, b] = idsOf(await take(c, queue, 2)) as [string, string];
    expectOk(await c.reject([a], "cut \ud83d"));
    expectOk(await c.release([b], { reason: "cut \ud83d" }));
    const repaired = { deadLetter: { note: "cut \ufffd" } };
    expect(await drain(c, deadLetterQueue)).toMatchObject([repaired, repaired]);
  });

  it("keeps a message when there is no dead-letter queue", async () => {
    const queue = await newQueue(c, ["a", "b"]);
    const ids = idsOf(await take(c, queue));
    expectOutcomes(await c.reject(ids, "no use"), ids, ["kept"]);
    expect(await c.stats(queue)).toMatchObject({ available: "1", retrying: "1", settled: "0", deadLettered: "0" });
    expect(bodies(await drain(c, queue))).toEqual(["b"]);
  });
});

describe("extend", () => {
  it("gives a later deadline: the message stays away, and the same id settles it", async () => {
    const queue = await newQueue(c, ["a", "b"]);
    const ids = idsOf(await take(c, queue, 2, 20));
    const [a] = ids as [string, string];
    expectOutcomes(await c.extend([a], 60), [a], ["extended"]);
    service.wait(20_100);
    expect(await bodiesOf(c, queue)).toEqual(["b"]);
    expect(await countsOf(c, queue)).toEqual({ available: 1, leased: 1, held: 0 });
    expectOutcomes(await c.accept(ids), ids, ["accepted", "lease-lost"]);
  });

  it("counts from the call, again and again", async () => {
    const queue = await newQueue(c, ["a"]);
    const ids = idsOf(await take(c, queue, 1, 40));
    for (let i = 0; i < 3; i += 1) {
      service.wait(15_000);
      expectOutcomes(await c.extend(ids, 40), ids, ["extended"]);
    }
    const [delivery] = await take(c, queue);
    expect(delivery).toBeUndefined();
    service.wait(40_100);
    expect(await take(c, queue)).toMatchObject([{ body: "a", deliveryCount: 2 }]);
  });
});
