import * as fc from "fast-check";
import { expect, it } from "vitest";
import { checkOptions } from "../../../shared/domain/enqueue.ts";
import { laneOfMessage, laneOfPartition, sortedByLaneAndTenant } from "../../../shared/domain/lanes.ts";
import {
  defaultSettings,
  partitionFor,
  partitionsOf,
  placeOf,
  type Queue,
  searchOrder,
  wavesOf,
  wireSequence,
} from "../../../shared/domain/queue.ts";
import { createQueue, growLane, readQueue } from "../../../shared/records/queue.ts";
import { messageOf } from "../../support/steps/messages.ts";

const queueOf = (priorities: number): Queue => ({
  name: "q",
  generation: "g",
  settings: { ...defaultSettings, priorities, partitions: 2 },
});
const grown: Queue = {
  ...queueOf(3),
  grownLanes: [{ id: 1, partitions: 4, growth: { earlier: [1], emptied: 0, atMs: 5 } }],
};
const all = Array.from({ length: 10 }, (_, priority) => messageOf(`${priority}`, { priority }));

it.each([
  [2, "0000011111", "5678901234"],
  [3, "2222000111", "7894560123"],
  [4, "2220011133", "8956734012"],
])("%i lanes have the stored ids %s, and the order %s", (priorities, ids, order) => {
  expect(all.map((message) => laneOfMessage({ priorities }, message)).join("")).toBe(ids);
  expect(
    sortedByLaneAndTenant({ priorities }, all)
      .map(({ body }) => String(body))
      .join(""),
  ).toBe(order);
});

it("a group is in the default lane, and a send may ask for no other", () => {
  const messages = [4, 2].map((priority) => messageOf("m", { priority, group: "g" }));
  expect(messages.map((message) => laneOfMessage({ priorities: 4 }, message))).toEqual([0, 0]);
  const errorsOn = (queue: Queue) => checkOptions({ messages, targets: [{ queue, messages }] })?.errors;
  expect(errorsOn(queueOf(2))).toBeUndefined();
  expect(errorsOn(queueOf(4))).toEqual([{ path: "messages[1].priority", message: expect.stringContaining("3 to 4") }]);
});

it.each([2, 3, 4])("with %i lanes, a group may have exactly the priorities of the default lane", (priorities) => {
  const queue = queueOf(priorities);
  const isRefused = (priority: number): boolean => {
    const messages = [messageOf("m", { priority, group: "g" })];
    return checkOptions({ messages, targets: [{ queue, messages }] }) !== undefined;
  };
  expect(all.map((_, priority) => isRefused(priority))).toEqual(
    all.map((one) => laneOfMessage({ priorities }, one) !== 0),
  );
});

it("a search reads no partition of a lane together with one of another", () => {
  expect(wavesOf(searchOrder(grown, 0)).map((wave) => wave.map(({ partition }) => partition))).toEqual([
    [10_000],
    [10_256],
    [10_257, 10_258],
    [10_259],
    [0],
    [1],
    [20_000],
  ]);
  expect([0, 1, 2].map((lane) => partitionFor(grown, 7, lane))).toEqual([1, 10_259, 20_000]);
  expect([0, 4_159, 10_000, 34_159].map(laneOfPartition)).toEqual([0, 0, 1, 3]);
});

it("a sequence names one place in one lane", async () => {
  await fc.assert(
    fc.property(fc.constantFrom(...partitionsOf(grown)), fc.nat(), (partition, position) => {
      expect(placeOf(grown, wireSequence(grown, { ...partition, position }))).toEqual({ ...partition, position });
    }),
  );
});

it("the record of a queue keeps how its lanes have grown", () => {
  const [put] = createQueue(grown, 0);
  expect(put?.kind === "put" && readQueue("q", put.item)).toEqual(grown);
  expect(growLane(grown, 1, 2, 2, 0).map(({ key }) => key.sk)).toEqual([
    "SETTINGS",
    "q#g#20000",
    "q#g#20128",
    "q#g#20129",
  ]);
});
