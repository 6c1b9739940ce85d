import { describe, expect, it } from "vitest";
import { type Anomaly, check, promises } from "./checker.ts";
import type { Happening, LongJob, Send } from "./history.ts";

type Line = Happening & { readonly who?: string };

const anomaliesIn = (lines: readonly Line[]) =>
  check(lines.map((line, i) => ({ n: i + 1, who: "p1", atMs: i, ...line }))).map(({ name }) => name);

/** By default, each message has a transaction of its own. */
const plain = (message: string, more: Partial<Send & { who: string }> = {}): Line => ({
  what: "send",
  transaction: message,
  message,
  queue: "q",
  hasOutbox: false,
  ...more,
});
const send: typeof plain = (message, more) => plain(message, { group: "g", ...more });
const told = (transaction: string, result: "committed" | "aborted" | "failed" | "unknown" = "committed"): Line => ({
  what: "result",
  transaction,
  result,
});
const each =
  (what: "row" | "effect" | "drained" | "shown cancelled") =>
  (...messages: readonly string[]) =>
    messages.map((message): Line => ({ what, message }));
const [rows, effects, drained] = [each("row"), each("effect"), each("drained")];
const fault: Line = { what: "fault", name: "a COMMIT is lost" };
const key = { key: "k" };
const handled = (message: string): Line => ({ what: "handle", message, isRowVisible: true });
const swapped = [...rows("a", "b"), ...effects("b", "a")];
const flush = (since: number, ...found: readonly string[]): Line => ({ what: "flush", since, queue: "q", found });
const cancel = (answer?: "cancelled" | "too-late" | "none", ...during: readonly Line[]): readonly Line[] => [
  send("a", key),
  { what: "cancel", message: "a", queue: "q", ...key },
  ...during,
  ...(answer === undefined ? [] : [{ what: "cancel answered", message: "a", answer } as const]),
  ...rows("a"),
];
const failedCancel: Line = { what: "call", line: "DELETE /queues/q/keys  → 503" };
const cancelled = each("shown cancelled")("a");
/** One delivery of a job that commits in the end. */
const longJob = (...parts: readonly (LongJob["part"] | "prepare" | "release")[]): readonly Line[] => [
  send("a"),
  ...parts.map((part): Line => {
    if (part === "prepare") return { what: "prepare", deliveries: ["d"] };
    if (part === "release") return { what: "call", line: 'POST /deliveries/release {"deliveryIds":["d"]} → 200' };
    return { what: "long job", message: "a", delivery: "d", part };
  }),
  ...rows("a"),
  ...effects("a"),
];

describe("a correct history of clients", () => {
  it.each<[string, readonly Line[]]>([
    [
      "a group in order",
      [send("a"), told("a"), send("b"), told("b"), ...rows("a", "b"), ...effects("a"), ...drained("b")],
    ],
    [
      "unknown outcomes",
      [fault, send("a"), told("a", "unknown"), send("b"), told("b", "unknown"), ...rows("a"), ...effects("a")],
    ],
    ["failed and aborted calls", [send("a"), told("a", "aborted"), fault, send("b"), told("b", "failed")]],
    ["a send that a savepoint has undone", [send("a", { fate: "undone" }), told("a")]],
    ["a send that is absorbed", [send("a", key), send("b", key), handled("a"), ...rows("a", "b"), ...effects("a")]],
    ["a last step that is repeated", longJob("work", "step", "database fault", "step", "prepare", "prepare")],
    ["a long job that gives up", longJob("work", "step", "database fault", "abort", "release")],
    ["a cancel without an answer", [...cancel(), ...cancelled]],
    ["a repeated cancel that finds no job", [...cancel("none", failedCancel), ...cancelled]],
    ["concurrent transactions in any order", [send("a"), send("b"), told("a"), told("b"), ...swapped]],
    ["two groups in any order", [send("a"), told("a"), send("b", { group: "h" }), ...swapped]],
    ["a flush that misses a plain job of a branch", [plain("a"), told("a"), flush(3), ...rows("a"), ...drained("a")]],
    ["a flush that began before the commit", [send("a"), fault, told("a"), flush(2), ...rows("a"), ...drained("a")]],
    [
      "an invalid row that is set aside",
      [send("a", { fate: "invalid" }), ...rows("a"), { what: "set aside", count: 1 }],
    ],
  ])("%s has no anomaly", (_, lines) => {
    expect(anomaliesIn(lines)).toEqual([]);
  });
});

describe("an incorrect history of clients", () => {
  const bad: readonly (readonly [Anomaly["name"], string, readonly Line[]])[] = [
    ["lost", "a row without its message", [send("a"), ...rows("a")]],
    [
      "lost",
      "a handler has run, but not committed",
      [send("a"), { what: "handle", message: "a", isRowVisible: true }, ...rows("a")],
    ],
    [
      "lost",
      "the other message of its key has run before",
      [send("a", key), handled("a"), send("b", key), ...rows("a", "b"), ...effects("a")],
    ],
    [
      "lost",
      "only a message of another key has run",
      [send("a", key), send("b", { key: "l" }), handled("a"), ...rows("a", "b"), ...effects("a")],
    ],
    ["miscounted bytes", "an empty queue takes too much", [{ what: "room", queue: "q", room: "too much" }]],
    ["invented", "a message without its row", [send("a"), ...drained("a")]],
    ["invented", "a message that no transaction has sent", effects("a")],
    ["invented", "a send that a savepoint has undone", [send("a", { fate: "undone" }), told("a"), ...effects("a")]],
    [
      "invented",
      "a delivery before the commit",
      [send("a"), { what: "handle", message: "a", isRowVisible: false }, ...rows("a"), ...effects("a")],
    ],
    ["duplicated", "two effects", [send("a"), ...rows("a"), ...effects("a", "a")]],
    ["duplicated", "an effect, and still on its queue", [send("a"), ...rows("a"), ...effects("a"), ...drained("a")]],
    ["reordered", "within a transaction", [send("a"), send("b", { transaction: "a" }), ...swapped]],
    [
      "reordered",
      "after an early send",
      [send("b"), send("a"), told("a"), { what: "return", transaction: "b" }, ...swapped],
    ],
    ["reordered", "within a process", [send("a"), told("a"), send("b"), ...swapped]],
    ["reordered", "between processes", [send("a"), told("a"), send("b", { who: "p2" }), ...swapped]],
    ["reordered", "within a key", [plain("a", key), told("a"), plain("b", key), ...swapped]],
    ["wrong cancel", "a cancelled job commits", [...cancel("cancelled"), ...cancelled, ...effects("a")]],
    ["wrong cancel", "a success changes nothing", [...cancel("cancelled"), ...effects("a")]],
    ["wrong cancel", "a cancel that is too late takes the job", [...cancel("too-late"), ...cancelled]],
    ["wrong cancel", "a first attempt finds no job, but takes it", [failedCancel, ...cancel("none"), ...cancelled]],
    ["lost", "after a cancel that is too late", cancel("too-late")],
    ["wrong last step", "after an abort", longJob("work", "abort", "step")],
    ["wrong last step", "after the prepare", longJob("work", "step", "prepare", "step")],
    ["wrong last step", "with the slow work", longJob("work", "step", "database fault", "work", "step")],
    ["wrong last step", "not repeated", longJob("work", "step", "database fault", "release")],
    ["wrong result", "success without a row", [send("a"), told("a")]],
    ["wrong result", "a failure with a row", [fault, send("a"), told("a", "failed"), ...rows("a"), ...effects("a")]],
    [
      "failed without a cause",
      "after a crash, and before another fault",
      [{ what: "fault", name: "a COMMIT is the last before a crash" }, send("a"), told("a", "failed"), fault],
    ],
    [
      "flushed too early",
      "a plain job is missing, with `outbox: true`",
      [plain("a", { hasOutbox: true }), told("a"), fault, flush(3), ...rows("a"), ...drained("a")],
    ],
    [
      "flushed too early",
      "a job of a group is missing",
      [send("a"), told("a"), flush(3), ...rows("a"), ...drained("a")],
    ],
    [
      "row dropped",
      "an invalid row is gone",
      [send("a", { fate: "invalid" }), ...rows("a"), { what: "set aside", count: 0 }],
    ],
    ["failed without a cause", "recovery has not waited", [fault, { what: "abort", xid: "1.0a.", ageMs: 100 }]],
    ["prepared twice", "a stored pack is overlooked", [fault, { what: "overlooked", xid: "1.0a02." }]],
    [
      "wrong history",
      "a message is done, but still on its queue",
      [send("a"), told("a"), ...rows("a"), { what: "shown done", message: "a", consumer: "push" }, ...drained("a")],
    ],
    ["unfinished", "a branch in doubt", [{ what: "unfinished", line: "branch 1.0a. is in doubt" }]],
    ["internal error", "a consumer has ended", [{ what: "bug", line: "TypeError" }]],
  ];

  it.each(bad)("%s: %s", (name, _, lines) => {
    expect(anomaliesIn(lines)).toEqual([name]);
  });

  it("covers every known anomaly", () => {
    expect([...new Set(bad.map(([name]) => name))].toSorted()).toEqual(Object.keys(promises).toSorted());
  });
});

it.each([
  [16, undefined, ["wrong history"]],
  [17, undefined, []],
  [17, "p2", ["wrong history"]],
])("with %i consumers, a run of p1 that names %s has the anomalies %j", (length, consumer, expected) => {
  const line = "POST /queues/q/deliveries {} → 200";
  const acquires = Array.from({ length }, (_, i): Line => ({ what: "call", who: `p${i}`, line }));
  const end: Line[] = [...rows("a"), ...effects("a"), { what: "shown done", message: "a", consumer }];

  expect(anomaliesIn([send("a"), told("a"), ...acquires, handled("a"), ...end])).toEqual(expected);
});
