import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  indexesHeldBy,
  type Lease,
  leaseMessages,
  type MessageBatch,
  releaseMessages,
  settleMessages,
  unsettledCount,
} from "../../../shared/domain/message-batch.ts";
import { parseXid } from "../../../shared/domain/xid.ts";
import {
  batchItem,
  finishHold,
  positionOf,
  putNewBatch,
  readBatch,
  writeBatch,
} from "../../../shared/records/batch.ts";
import { applyUpdates, meetsCondition } from "../../../shared/records/evaluate.ts";
import { Unreadable } from "../../../shared/records/item-reader.ts";
import { batchKey } from "../../../shared/records/keys.ts";
import type { Item, Write } from "../../../shared/records/write.ts";
import { runs } from "./batch-arbitraries.ts";
import { plain, stored } from "./stored.ts";

const asStored = (batch: MessageBatch): Item => stored(batchKey(batch.key), batchItem(batch));

describe("a batch's record", () => {
  it("reads back as the batch that was written", async () => {
    await fc.assert(
      fc.property(runs, (batch) => {
        expect(plain(readBatch(asStored(batch), batch.key))).toEqual(plain(batch));
      }),
    );
  });

  it("has the batch's position in its key", async () => {
    await fc.assert(fc.property(runs, (batch) => positionOf(asStored(batch)) === batch.key.position));
  });

  it("sorts by position", async () => {
    const positions = fc.nat(Number.MAX_SAFE_INTEGER);
    await fc.assert(
      fc.property(runs, positions, positions, (batch, a, b) => {
        const sk = (position: number) => batchKey({ ...batch.key, position }).sk;
        expect(sk(a) < sk(b)).toBe(a < b);
      }),
    );
  });

  it("needs only a few bytes per message if the messages are similar", () => {
    const alike: MessageBatch = {
      key: { name: "q", generation: "g", partition: 0, position: 0 },
      version: 1,
      createdAtMs: 1_800_000_000_000,
      messageIdBase: "0123456789ab",
      states: Array.from({ length: 100 }, () => ({ state: "available", deliveries: 0, visibleAtMs: 0 })),
      sizes: Array.from({ length: 100 }, () => 1024),
      overheadBytes: 40,
      expiries: Array.from({ length: 100 }, () => 0),
      dropAtMs: 0,
      holds: {},
      payload: { kind: "chunks", owner: "q#g#0#0", firsts: [0] },
    };
    expect(JSON.stringify(batchItem(alike)).length).toBeLessThan(200);
    const item = { ...batchKey(alike.key), v: 1, live: 100, c: 1_800_000_000_000, id: "0123456789ab" };
    expect(batchItem(alike)).toStrictEqual({ ...item, h: {}, s: "100a0", z: "100*1024", o: 40, f: "0" });
    expect(readBatch(batchItem(alike), alike.key)).toEqual(alike);
    const xid = parseXid("1.00.");
    if (xid === undefined) throw new Error("that is an xid");
    const over = { xid, deadlineMs: 1, session: { name: "s", epoch: 1 } };
    expect(batchItem({ ...alike, holds: { i1: over } })).toStrictEqual(batchItem(alike));
  });
});

describe("a hold of a branch that has ended", () => {
  const withHolds = runs.filter((batch) => Object.keys(batch.holds).length > 0);
  const decided = (batch: MessageBatch, incarnation: string, word: "s" | "a"): Item => {
    const { h, ...rest } = asStored(batch);
    const holds = h as Record<string, Item>;
    return { ...rest, h: { ...holds, [incarnation]: { ...holds[incarnation], d: word } } };
  };
  /** The remaining holds, as the transitions of `message-batch.ts` would leave them. */
  const without = (batch: MessageBatch, incarnation: string) =>
    Object.fromEntries(Object.entries(batch.holds).filter(([name]) => name !== incarnation));

  it.each([
    ["settled", "s", settleMessages],
    [
      "available again without a delay",
      "a",
      (batch: MessageBatch, indexes: readonly number[]) => releaseMessages(batch, indexes, 0),
    ],
  ] as const)("reads as %s", async (_, word, transition) => {
    await fc.assert(
      fc.property(withHolds, (batch) => {
        for (const incarnation of Object.keys(batch.holds)) {
          const read = readBatch(decided(batch, incarnation, word), batch.key);
          const { states } = transition(batch, indexesHeldBy(batch, incarnation));
          expect(plain(read)).toEqual(plain({ ...batch, states, holds: without(batch, incarnation) }));
        }
      }),
    );
  });

  it("is merged into the states by the next write of the batch", async () => {
    await fc.assert(
      fc.property(withHolds, fc.constantFrom("s" as const, "a" as const), (batch, word) => {
        for (const incarnation of Object.keys(batch.holds)) {
          const read = readBatch(decided(batch, incarnation, word), batch.key);
          expect(plain(readBatch(asStored(read), batch.key))).toEqual(plain(read));
          expect(batchItem(read).live).toBe(unsettledCount(read));
        }
      }),
    );
  });

  it("can be finished only once", () => {
    const key = { name: "q", generation: "g", partition: 0, position: 7 };
    const undecided = [
      { is: "has", path: ["h", "i1"] },
      { is: "lacks", path: ["h", "i1", "d"] },
    ];
    const common = { key: batchKey(key) };
    expect(finishHold(key, "i1", 3, "settle", false)).toEqual({
      kind: "update",
      ...common,
      change: {
        set: [[["h", "i1", "d"], "s"]],
        add: [
          [["v"], 1],
          [["live"], -3],
        ],
      },
      require: [...undecided, { is: "at-least", path: ["live"], value: 4 }],
    });
    expect(finishHold(key, "i1", 3, "settle", true)).toEqual({
      kind: "delete",
      ...common,
      require: [...undecided, { is: "equal", path: ["live"], value: 3 }],
    });
    const released = {
      kind: "update",
      ...common,
      change: { set: [[["h", "i1", "d"], "a"]], add: [[["v"], 1]] },
      require: undecided,
    };
    expect(finishHold(key, "i1", 3, "release", true)).toEqual(released);
    expect(finishHold(key, "i1", 3, "release", false)).toEqual(released);
  });
});

describe("writing a batch", () => {
  it("deletes it with its last message, at the version that was read", async () => {
    await fc.assert(
      fc.property(runs, (batch) => {
        const after = settleMessages(batch, [...batch.states.keys()]);
        expect(writeBatch(batch, after)).toEqual({
          kind: "delete",
          key: batchKey(batch.key),
          require: [{ is: "equal", path: ["v"], value: batch.version }],
        });
      }),
    );
  });

  it("replaces it while it has unsettled messages", async () => {
    await fc.assert(
      fc.property(
        runs.filter((batch) => unsettledCount(batch) > 0),
        (batch) => {
          const write = writeBatch(batch, { ...batch, version: batch.version + 1 });
          expect(write).toEqual({
            kind: "put",
            key: batchKey(batch.key),
            item: batchItem({ ...batch, version: batch.version + 1 }),
            require: [{ is: "equal", path: ["v"], value: batch.version }],
          });
        },
      ),
    );
  });

  describe("after only some of its messages have changed", () => {
    const lease: Lease = { token: "token", expiresAtMs: 1_800_000_000_000, session: { name: "s", epoch: 2 } };
    const changes = [
      (batch: MessageBatch, index: number) => leaseMessages(batch, [index], lease),
      (batch: MessageBatch, index: number) => releaseMessages(batch, [index], 7),
      (batch: MessageBatch, index: number) => settleMessages(batch, [index]),
    ];
    const available = fc.integer({ min: 3, max: 100 }).map(
      (messages): MessageBatch => ({
        key: { name: "q", generation: "g", partition: 0, position: 0 },
        version: 1,
        createdAtMs: 1,
        messageIdBase: "base",
        states: Array.from({ length: messages }, () => ({ state: "available", deliveries: 0, visibleAtMs: 0 })),
        sizes: Array.from({ length: messages }, () => 1),
        overheadBytes: 1,
        expiries: Array.from({ length: messages }, () => 0),
        dropAtMs: 0,
        holds: {},
        payload: { kind: "inline", bytes: new Uint8Array() },
      }),
    );
    const apply = (item: Item, write: Write): Item | undefined => {
      if (!write.require.every((condition) => meetsCondition(condition, item))) return undefined;
      if (write.kind === "update") return applyUpdates(item, write.change);
      return write.kind === "put" ? { ...write.item, ...write.key } : undefined;
    };

    it("changes these alone, so that changes of different messages don't conflict", async () => {
      await fc.assert(
        fc.property(available, fc.constantFrom(...changes), fc.constantFrom(...changes), (batch, first, second) => {
          const item = asStored(batch);
          // Both callers have read the same record.
          const [a, b] = [readBatch(item, batch.key), readBatch(item, batch.key)];
          const once = apply(item, writeBatch(a, first(a, 0)));
          const twice = once && apply(once, writeBatch(b, second(b, 2)));
          const read = twice && readBatch(twice, batch.key);
          expect(read?.states).toEqual(second(first(batch, 0), 2).states);
          expect(read && twice?.live).toBe(read && unsettledCount(read));
        }),
      );
    });

    it("refuses a second change of the same message, and a replacement by a caller that has not seen the change", async () => {
      await fc.assert(
        fc.property(available, fc.constantFrom(...changes), fc.constantFrom(...changes), (batch, first, second) => {
          const item = asStored(batch);
          const [a, b] = [readBatch(item, batch.key), readBatch(item, batch.key)];
          const once = apply(item, writeBatch(a, first(a, 1))) ?? {};
          expect(apply(once, writeBatch(b, second(b, 1)))).toBeUndefined();
          expect(apply(once, writeBatch(b, leaseMessages(b, [...b.states.keys()], lease)))).toBeUndefined();
          expect(apply(once, writeBatch(b, settleMessages(b, [...b.states.keys()])))).toBeUndefined();
        }),
      );
    });

    it("refuses the change of a message whose record was replaced since", async () => {
      await fc.assert(
        fc.property(available, fc.constantFrom(...changes), (batch, change) => {
          const item = asStored(batch);
          const [a, b] = [readBatch(item, batch.key), readBatch(item, batch.key)];
          const replaced = apply(item, writeBatch(a, leaseMessages(a, [...a.states.keys()], lease))) ?? {};
          expect(apply(replaced, writeBatch(b, change(b, 1)))).toBeUndefined();
        }),
      );
    });
  });

  it("fails for a new batch if its key is in use", async () => {
    await fc.assert(
      fc.property(runs, (batch) => {
        expect(putNewBatch(batch)).toEqual({
          kind: "put",
          key: batchKey(batch.key),
          item: batchItem(batch),
          require: [{ is: "lacks", path: ["pk"] }],
        });
      }),
    );
  });
});

describe("a broken batch record", () => {
  const key = { name: "q", generation: "g", partition: 0, position: 0 };
  const good: Item = {
    ...batchKey(key),
    v: 3,
    live: 2,
    c: 1,
    id: "base",
    s: "1a0;1l1.0;1h1;1s",
    z: "4*10",
    o: 5,
    l: JSON.stringify([["token", 99]]),
    h: { i1: { x: "1.00.", t: 5, n: "s", e: 1, i: "2" } },
    b: new Uint8Array(),
  };

  it("is detected, and an intact one is not", () => {
    expect(readBatch(good, key).states).toHaveLength(4);
  });

  it.each<[string, Item]>([
    ["no version", { v: undefined }],
    ["a version that is no number", { v: "3" }],
    ["a version that is no integer", { v: 1.5 }],
    ["no states", { s: undefined }],
    ["an unknown state", { s: "4x0" }],
    ["malformed states", { s: "" }],
    ["a missing lease", { l: undefined }],
    ["leases that are no JSON", { l: "[" }],
    ["fewer sizes than messages", { z: "3*10" }],
    ["sizes that are no numbers", { z: "a,b,c,d" }],
    ["a held message without a hold", { h: undefined }],
    ["holds that are no map", { h: "i1" }],
    ["a hold without a branch", { h: { i1: { t: 5, n: "s", e: 1, i: "2" } } }],
    ["a hold with an invalid xid", { h: { i1: { x: "01.00.", t: 5, n: "s", e: 1, i: "2" } } }],
    ["a hold without a session", { h: { i1: { x: "1.00.", t: 5, e: 1, i: "2" } } }],
    ["a hold without indexes", { h: { i1: { x: "1.00.", t: 5, n: "s", e: 1 } } }],
    ["neither bodies nor chunks", { b: undefined }],
    ["chunks that are no numbers", { b: undefined, f: "x" }],
    ["fewer expiries than messages", { e: "1,2" }],
    ["a retention that is not a number", { d: "soon" }],
    ["no creation time", { c: undefined }],
    ["no message id base", { id: 7 }],
  ])("has %s", (_, broken) => {
    expect(() => readBatch({ ...good, ...broken }, key)).toThrow(Unreadable);
  });

  it.each<[string, Item]>([
    ['"4x0" is not a segment of states', { s: "4x0" }],
    ['"x4a0" is not a segment of states', { s: "x4a0" }],
    ['"4a0x" is not a segment of states', { s: "4a0x" }],
    ["has 3 values, not 4", { z: "3*10" }],
    ["there is no lease 0", { l: "[]" }],
    ["a held message has no hold", { h: {} }],
    ["hold i1 is broken", { h: { i1: { t: 5, n: "s", e: 1, i: "2" } } }],
    ["hold i1 is broken", { h: { i1: { x: "1.00.", t: "5", n: "s", e: 1, i: "2" } } }],
    ["hold i1 is broken", { h: { i1: { x: "1.00.", t: 5, n: "s", e: "1", i: "2" } } }],
    ["hold i1 is broken", { h: { i1: "2" } }],
    ["hold i1 is broken", { h: { i1: { x: "1.00.", t: 5, n: "s", e: 1 } } }],
    ["f is not a string", { b: undefined }],
  ])("has an error that explains it: %s", (problem, broken) => {
    expect(() => readBatch({ ...good, ...broken }, key)).toThrow(problem);
  });

  it("may have no leases", () => {
    const { l: _, ...without } = good;
    expect(() => readBatch(without, key)).toThrow(new Unreadable(good, "there is no lease 0"));
  });

  it.each(["SETTINGS", "xM#00000000000000000001", "M#00000000000000000001x", "M#1"])(
    "has a key of another record: %s",
    (sk) => {
      const item: Item = { pk: "QUEUE#q#g#0", sk };
      expect(() => positionOf(item)).toThrow(new Unreadable(item, "is not a message batch"));
    },
  );

  it("is identified by its key in the error", () => {
    expect(() => readBatch({ ...good, v: undefined }, key)).toThrow(/QUEUE#q#g#0 M#0{20}/);
  });
});
