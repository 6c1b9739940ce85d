import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { fnv1a } from "../../../shared/domain/name.ts";
import {
  defaultSettings,
  type Growth,
  hashOfSession,
  isLimited,
  mostPartitions,
  type PartitionRef,
  partitionFor,
  partitionsOf,
  placeOf,
  positionAt,
  type Queue,
  type QueueSettings,
  queueId,
  sameSettings,
  searchOrder,
  wireSequence,
} from "../../../shared/domain/queue.ts";
import { contractDefaults } from "../../support/settings.ts";

const others: QueueSettings = {
  messageDurability: "always",
  strictOrder: true,
  leaseSeconds: 31,
  maxDeliveries: 1,
  deadLetterQueue: "d",
  messageTtlSeconds: 1,
  retentionSeconds: 1,
  maxMessages: 1,
  maxBytes: 1,
  overflow: "ring",
  partitions: 2,
};

describe("settings", () => {
  it("have the defaults of the API", () => {
    expect(defaultSettings).toEqual(contractDefaults);
  });

  it.each(Object.keys(others) as (keyof QueueSettings)[])("differ if %s differs", (name) => {
    expect(sameSettings(defaultSettings, { ...defaultSettings })).toBe(true);
    expect(sameSettings(defaultSettings, { ...defaultSettings, [name]: others[name] })).toBe(false);
  });

  it.each<[Partial<QueueSettings>, boolean]>([
    [{}, false],
    [{ maxMessages: 0 }, true],
    [{ maxBytes: 0 }, true],
    [{ maxMessages: 1, maxBytes: 1 }, true],
  ])("%j: limited is %s", (given, expected) => {
    expect(isLimited({ ...defaultSettings, ...given })).toBe(expected);
  });
});

const queueOf = (partitions: number, growth?: Growth): Queue => ({
  name: "q",
  generation: "g",
  settings: { ...defaultSettings, partitions },
  ...(growth !== undefined && { growth }),
});

/** Declared with 2 partitions, it has grown to 3 and then to 5. */
const grown = queueOf(5, { earlier: [2, 3], emptied: 0, atMs: 0 });

const numbers = (partitions: readonly PartitionRef[]) => partitions.map(({ partition }) => partition);

describe("partitions", () => {
  it("are named from 0 on, and those of each growth from a multiple of 64", () => {
    expect(partitionsOf(queueOf(2))).toEqual([0, 1].map((partition) => ({ name: "q", generation: "g", partition })));
    expect(numbers(partitionsOf(grown))).toEqual([0, 1, 192, 193, 194, 320, 321, 322, 323, 324]);
  });

  it("are selected by the session, or at random without one, among those that get new messages", async () => {
    await fc.assert(
      fc.property(fc.string(), fc.nat(), fc.integer({ min: 1, max: 64 }), (session, any, partitions) => {
        expect(partitionFor(queueOf(partitions), hashOfSession(session, any))).toBe(fnv1a(session) % partitions);
        expect(partitionFor(queueOf(partitions), hashOfSession(undefined, any))).toBe(any % partitions);
      }),
    );
    expect(partitionFor(grown, 7)).toBe(322);
  });

  it("are searched from the oldest on, without those that are permanently empty", () => {
    expect(numbers(searchOrder(grown, 4))).toEqual([0, 1, 193, 194, 192, 324, 320, 321, 322, 323]);
    const emptied = queueOf(5, { earlier: [2, 3], emptied: 1, atMs: 0 });
    expect(numbers(searchOrder(emptied, 0))).toEqual([192, 193, 194, 320, 321, 322, 323, 324]);
  });

  it.each([
    [queueOf(1), 64],
    [queueOf(30), 55],
    [queueOf(60), 60],
    [grown, 64],
  ])("may become at most 64, and 85 with the earlier ones: %#", (queue, most) => {
    expect(mostPartitions(queue)).toBe(most);
  });
});

describe("names and sequences", () => {
  it("distinguish generations of a queue", () => {
    expect(queueId({ name: "q", generation: "g" })).toBe("q#g");
  });

  it("are unique in the queue and ascending in a partition, even above 2^53", () => {
    const sequences = [0, 1].flatMap((position) =>
      [0, 1, 2].map((partition) => wireSequence(queueOf(3), { partition, position })),
    );
    expect(sequences).toEqual(["0", "1", "2", "3", "4", "5"]);
    const last = { partition: 63, position: Number.MAX_SAFE_INTEGER - 1 };
    expect(wireSequence(queueOf(64), last, 1)).toBe("576460752303423487");
  });

  it("rise across each growth, and don't depend on when the queue was read", () => {
    const position = 1e15;
    const last = [1, 194, 324].map((partition) => BigInt(wireSequence(grown, { partition, position })));
    const first = [192, 320].map((partition) => BigInt(wireSequence(grown, { partition, position: 0 })));
    expect([last[0], first[0], last[1], first[1], last[2]]).toEqual(
      [...last, ...first].toSorted((a, b) => (a < b ? -1 : 1)),
    );
    for (const partition of [1, 194, 324]) {
      expect(wireSequence(queueOf(2), { partition, position })).toBe(wireSequence(grown, { partition, position }));
    }
  });

  it("tell the position in each partition", () => {
    for (const partition of numbers(partitionsOf(grown))) {
      const sequence = BigInt(wireSequence(grown, { partition, position: 7 }));
      expect([-1n, 0n, 1n].map((more) => positionAt(grown, partition, sequence + more))).toEqual([6, 7, 7]);
    }
    expect(positionAt(grown, 320, 5n)).toBe(0);
  });

  it("tell where the message is, if the queue can have it", () => {
    for (const partition of partitionsOf(grown)) {
      const place = { ...partition, position: 7 };
      expect(placeOf(grown, wireSequence(grown, place))).toEqual(place);
    }
    expect(placeOf(queueOf(3), "8")).toMatchObject({ partition: 2, position: 2 });
    expect(placeOf(queueOf(3), "99999999999999999999")).toBeUndefined();
  });
});
