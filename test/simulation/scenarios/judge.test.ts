// tags: slow
import { describe, expect, test } from "vitest";
import { judge, type Outcome, type Tolerance } from "./judge.ts";
import * as tolerances from "./tolerances.ts";

const { byMessage, checkedInTime, foundLater, pastTheFence, shared, sweeping, unlessItHadRead } = tolerances;

const withMessages = (q: readonly string[], d: readonly string[]): Outcome => ({
  messages: [{ q, d }],
  freeCapacity: { q: 4 },
  counters: { enqueued: 2 },
  left: ["M#"],
});
const [before, after] = [withMessages(["q01", "q02"], []), withMessages([], ["q01", "q02"])];

test("a counter may be too high", () => {
  expect(judge({ ...after, counters: { enqueued: 3 } }, [before, after])).toBeUndefined();
});

test("half of a request needs a tolerance", () => {
  const half = withMessages(["q02"], ["q01"]);
  expect(() => judge(half, [before, after])).toThrow("expected");
  expect(judge(half, [before, after], [byMessage])).toBe(byMessage);
});

test.each<[string, Outcome, string]>([
  ["a lost message", withMessages(["q02"], []), "expected"],
  ["a duplicate", withMessages(["q01", "q02"], ["q01"]), "expected"],
  ["another order", withMessages(["q02", "q01"], []), "expected"],
  ["lost capacity", { ...after, freeCapacity: { q: 3 } }, "freeCapacity"],
  ["a low counter", { ...after, counters: { enqueued: 1 } }, "must be at least 2"],
  ["a record too many", { ...after, left: ["M#", "PAYLOAD#"] }, "PAYLOAD# are left"],
  ["an internal error", { ...after, responses: [["internal-error"]] }, "no scenario expects"],
])("%s is wrong even then", (_, outcome, error) => {
  expect(() => judge(outcome, [before, after], [byMessage])).toThrow(error);
});

describe("two acquires", () => {
  const inTurn: Outcome = {
    responses: [["200 q01 q02"], ["200"]],
    queues: { q: "1 available, 2 leased, 0 held" },
    branches: { x: "prepared" },
    messages: [{ q: ["q03"] }, { q: ["q01", "q02"] }],
    freeCapacity: { q: 4 },
  };
  const references = [inTurn, { ...inTurn, responses: [["200"], ["200 q01 q02"]] }];
  const split = { ...inTurn, responses: [["200 q01"], ["200 q02"]] };
  const all = Object.entries(tolerances).filter((entry): entry is [string, Tolerance] => "allows" in entry[1]);

  test.each([shared, foundLater])("may share the messages: $because", (tolerance) => {
    expect(judge(split, references, [tolerance])).toBe(tolerance);
  });

  test.each<[string, Outcome]>([
    ["lose a message that neither took", { messages: [{ q: [] }, { q: ["q01", "q02"] }] }],
    ["lose a message that one took", { messages: [{ q: ["q03"] }, { q: ["q02"] }] }],
    ["leave a copy", { messages: [{ q: ["q01", "q03"] }, { q: ["q01", "q02"] }] }],
    ["lose a message from the counts", { queues: { q: "0 available, 2 leased, 0 held" } }],
    ["lose a branch", { branches: {} }],
    ["lose capacity", { freeCapacity: { q: 3 } }],
    ["deliver a message that they must not", { responses: [["200 q01"], ["200 q03"]] }],
  ])("must not %s, whatever the tolerance", (what, change) => {
    const allowing = all.filter(([, { allows }]) => allows({ ...split, ...change }, references));
    // That one compares the state alone.
    expect(allowing.map(([name]) => name)).toEqual(what.startsWith("deliver") ? ["outdatedResponse"] : []);
  });

  test("must both succeed", () => {
    expect(() => judge({ ...split, responses: [["200 q01 q02"], ["not-found"]] }, references, [shared])).toThrow("got");
  });
});

describe("a request that was held", () => {
  const references = [{ responses: [["not-found"]], changes: [] }];
  const key = (pk: string) => ({ Key: { pk: { S: pk }, sk: { S: "M#0" } } });
  const callsBefore = [
    { operation: "GetItem", input: key("SESSION#s") },
    { operation: "DeleteItem", input: key("QUEUE#q#old#0") },
  ];
  const held = (response: string, change: string): Outcome => ({
    responses: [[response]],
    changes: [change],
    callsBefore,
  });

  test.each([pastTheFence, checkedInTime, unlessItHadRead("XID#")])(
    "removes messages only if its response says so: $because",
    (tolerance) => {
      const isAllowed = (response: string, what: string) =>
        tolerance.allows(held(response, `QUEUE#q#old#0 M#0 ${what}`), references);
      expect([isAllowed("accepted", "is gone"), isAllowed("released", "has another s")]).toEqual([true, true]);
      expect(["released", "extended", "201", "XA_OK"].filter((response) => isAllowed(response, "is gone"))).toEqual([]);
    },
  );

  test("sweeps the queue that it has deleted, and not a new one with that name", () => {
    expect(judge(held("204", "QUEUE#q#old#0 M#1 is gone"), references, [sweeping])).toBe(sweeping);
    expect(() => judge(held("204", "QUEUE#q#new#0 M#1 is gone"), references, [sweeping])).toThrow("got");
  });
});
