/** Each message of a pack belongs to one part. Where that is not known, the service must fail instead of guessing. */
import { describe, expect, it } from "vitest";
import { type GivenPart, Packing } from "../../../../shared/broker/dtx/work/pack.ts";
import { type Delivery, parseDelivery } from "../../../../shared/domain/delivery.ts";
import type { QueueTarget } from "../../../../shared/domain/enqueue.ts";
import type { Operation } from "../../../../shared/domain/operation.ts";
import type { Xid } from "../../../../shared/domain/xid.ts";
import { readBatch, writeBatch } from "../../../../shared/records/batch.ts";
import { batchKey, branchKey } from "../../../../shared/records/keys.ts";
import { type Item, put, type Write } from "../../../../shared/records/write.ts";
import { useInProcessService } from "../../../support/in-process.ts";
import { bodiesOf, countsOf, expectOk, expectXa, newQueue, take } from "../../../support/steps/moves.ts";
import { idsOf } from "../../../support/steps/outcomes.ts";
import { packBody, packXids } from "../../../support/steps/packs.ts";

describe("the prepare of a pack", () => {
  const batch = { name: "a", generation: "g", partition: 0, position: 0 };
  const delivery: Delivery = { batch, index: 0, token: "t" };
  const given: readonly GivenPart[] = [
    [0, ["b", "b"]],
    [1, ["b"]],
  ];
  const add = (queue: string, count: number) => ({ kind: "add", queue, sizes: Array(count).fill(1) });
  const remove = { kind: "remove", batch, indexes: [0] };
  const messages = Array.from({ length: 3 }, () => ({ properties: {} }));
  const targets = [{ queue: { name: "b", settings: {} }, messages }] as unknown as readonly QueueTarget[];
  const partsOf = (...operations: readonly object[]) =>
    new Packing(given, [delivery]).partsOf(operations as readonly Operation[], targets);

  it("throws if a delivery has no part", () => {
    expect(() => new Packing(given, [delivery, { ...delivery, index: 1 }])).toThrow("more deliveries than parts");
  });

  it.each([
    ["too many messages", [remove, add("b", 4)], "don't match its parts"],
    ["another queue", [remove, add("c", 3)], "don't match its parts"],
    ["too few messages", [remove, add("b", 2)], "work that its pack lacks"],
    ["no accept", [add("b", 3)], "work that its pack lacks"],
    ["another batch", [{ ...remove, batch: { ...batch, position: 1 } }, add("b", 3)], "no part accepts"],
    ["a timer", [remove, add("b", 3), { kind: "timer" }], "has a timer"],
  ])("throws if its operations have %s", (_, operations, error) => {
    expect(() => partsOf(...operations)).toThrow(error);
  });
});

describe("an unpack", () => {
  const service = useInProcessService();
  type Damage = (xid: Xid, accepted: Delivery) => Promise<Write>;
  const read = async (key: Parameters<typeof put>[0]) => (await service.store().read(key)) as Item;
  const withOwners =
    (owners: string): Damage =>
    async (xid) =>
      put(branchKey(xid), { ...(await read(branchKey(xid))), pt: owners });
  const withPlainHold: Damage = async (_, { batch: key }) => {
    const batch = readBatch(await read(batchKey(key)), key);
    const holds = Object.entries(batch.holds).map(([incarnation, { parts: _parts, ...hold }]) => [incarnation, hold]);
    return writeBatch(batch, { ...batch, holds: Object.fromEntries(holds), version: batch.version + 1 });
  };

  it("succeeds in one call if another message of its batch is accepted just before it writes", async () => {
    const [process, { client: other }] = [await service.process("unpacker"), await service.process("other")];
    const from = await newQueue(other, ["committed", "rolled back", "accepted"]);
    const ids = idsOf(await take(other, from, 3, 600));
    const { xid, parts } = packXids(2);
    const [first = "", second = ""] = parts;
    expectXa(await other.prepare(xid, packBody(ids.slice(0, 2).map((accept) => ({ accept })))), "XA_OK");
    const outside = ids.slice(2);
    process.onCall = async (call, next) => {
      if (call.operation === "TransactWriteItems" && outside.length > 0)
        expectOk(await other.accept(outside.splice(0)));
      return next();
    };

    expectXa(await process.client.commit(first), "XA_OK");
    expectXa(await other.rollback(second), "XA_OK");
    expect(await countsOf(other, from)).toEqual({ available: 1, leased: 0, held: 0 });
    expect(await bodiesOf(other, from)).toEqual(["rolled back"]);
  });

  it.each([
    ["the pack names no part for a message", withOwners("[[1],[0]]")],
    ["the pack names a part that it doesn't have", withOwners("[[1],[0,2]]")],
    ["a hold names no part", withPlainHold],
  ])("writes nothing if %s", async (_, damage) => {
    const process = await service.process("unpacker");
    const c = process.client;
    const [from, to] = [await newQueue(c, ["in"]), await newQueue(c)];
    const accept = (await take(c, from))[0]?.deliveryId ?? "";
    // An unpack would store copies of these bodies.
    const send = [[to, { body: "x".repeat(600) }] as const];
    const { xid, parts } = packXids(2);
    expectXa(await c.prepare(xid, packBody([{ send }, { accept, send }])), "XA_OK");
    await service.store().commit([await damage(xid, parseDelivery(accept) as Delivery)]);
    const operations = new Set<string>();
    process.onCall = (call, next) => {
      operations.add(call.operation);
      return next();
    };

    const response = await process.fetch(`/dtx/${parts[0]}/commit`, { method: "POST" });

    expect(response.status).toBe(500);
    expect(operations).toContain("GetItem");
    expect([...operations].filter((name) => !/Get|Query/.test(name))).toEqual([]);
  });
});
