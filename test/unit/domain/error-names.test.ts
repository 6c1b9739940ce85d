/** The name of a group is a filter: today's, and one that was saved with version 0.5.0. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { errorOf } from "../../../shared/domain/error-names.ts";
import { titleOf } from "../../../shared/domain/error-titles.ts";
import { type Filter, GROUPS_COUNTED, matches, Summary } from "../../../shared/domain/filter.ts";
import { TEXT_LENGTH } from "../../../shared/domain/limits.ts";

/** The code of version 0.5.0 has made these names for these reasons. Never change them. */
const SAVED: readonly (readonly [string, readonly string[]])[] = [
  [
    "import failed",
    [
      "import failed",
      "import failed\n    at run (/app/job.js:3:1)",
      "import failed\ncaused by Error: no stock",
      "import failed\ncaused by Error: no price",
    ],
  ],
  ["import failed (no cause)", ["import failed  (no cause)"]],
  ["import failed ← Error: no stock", ["import failed  ← Error: no stock"]],
  [
    "Error: POST https://hooks.acme.example/orders failed with status 503",
    ["Error: POST https://hooks.acme.example/orders failed with status 503"],
  ],
  [
    "Error: POST https://hooks.globex.example/orders failed with status 503",
    ["Error: POST https://hooks.globex.example/orders failed with status 503"],
  ],
  ["Error: POST <url> failed with status 503", ["Error: POST <url> failed with status 503"]],
  ["the webhook answered …", ["the webhook answered 503", "the webhook answered 401"]],
  [
    "ZodError: [",
    [
      'ZodError: [\n  {\n    "path": [\n      "price"\n    ],\n    "message": "Required"\n  }\n]',
      'ZodError: [\n  {\n    "path": [\n      "email"\n    ],\n    "message": "Invalid"\n  }\n]',
    ],
  ],
  [
    "PrismaClientKnownRequestError:",
    ["PrismaClientKnownRequestError: \nInvalid `db.user.create()` invocation:\n\n\nUnique constraint failed"],
  ],
  ["Error: Duplicate entry 'ada' for key 'handle'", ["Error: Duplicate entry 'ada' for key 'handle'"]],
  ["Error: Duplicate entry 'bob' for key 'handle'", ["Error: Duplicate entry 'bob' for key 'handle'"]],
  [
    "Error: connect ECONNREFUSED …:…",
    ["Error: connect ECONNREFUSED 192.0.2.1:5432", "Error: connect ECONNREFUSED 192.0.2.1:6379"],
  ],
  ["mailbox … is full", ["mailbox ada@example.com is full", "\n mailbox\t17 is full"]],
  ["Traceback (most recent call last):", ['Traceback (most recent call last):\n  File "job.py", line 3\nKeyError: a']],
  ["no reason given", ["", " "]],
  [`${"long ".repeat(39)}long`, [`${"long ".repeat(40)}one`, `${"long ".repeat(40)}two`]],
];

const selected = (reasons: readonly string[], filter: Filter): readonly string[] =>
  reasons.filter((reason) => matches(filter, { atMs: 0, reason }));

const groupsOf = (pages: readonly (readonly string[])[], filter: Filter = {}) =>
  pages.flatMap((page) => {
    const summary = new Summary(filter);
    if (pages.length > 1) summary.noteOtherPages();
    for (const reason of selected(page, filter)) summary.add({ atMs: 0, reason });
    return summary.groups;
  });

const pieces = fc.constantFrom(
  ...["Error: ", "failed", " ", "  ", "\n", ":", "17", "…", "<url>", "https://a.example/x", "'/tmp/a'", "\ue000"],
  ...["answered 503", "\ncaused by ", "  ← ", "  (no cause)", "\n- no", "x".repeat(130), "😀".repeat(65)],
);
const anyReason = fc.array(pieces, { maxLength: 5 }).map((parts) => parts.join(""));
const anyPages = fc.array(fc.array(anyReason, { maxLength: 12, size: "max" }), { minLength: 1, maxLength: 3 });

it("a name that was saved with version 0.5.0 selects exactly what it did", () => {
  const all = SAVED.flatMap(([, reasons]) => reasons);
  expect(SAVED.map(([error]) => [error, selected(all, { error })])).toEqual(SAVED);
});

it("each name selects exactly what it has counted, even over several pages", async () => {
  const check = (pages: readonly (readonly string[])[]): void => {
    const all = pages.flat();
    for (const [error, groups] of Map.groupBy(groupsOf(pages), (group) => group.error)) {
      const found = selected(all, { error });
      expect(found).toHaveLength(groups.reduce((sum, { count }) => sum + count, 0));
      expect(new Set(found.map(titleOf)).size).toBe(1);
      expect(groupsOf([all], { error })).toMatchObject([{ error, count: found.length }]);
    }
  };
  const [plain, caused] = ["failed", "failed\ncaused by x"];
  await fc.assert(fc.property(anyPages, check), {
    numRuns: 60,
    examples: [[[[plain, caused]]], [[[plain], [caused]]]],
  });
});

it("a filter takes each title, and none is a name of version 0.5.0", async () => {
  await fc.assert(
    fc.property(fc.oneof(anyReason, fc.string({ unit: "binary", maxLength: 500, size: "max" })), (reason) => {
      const title = titleOf(reason);
      expect(title.length).toBeLessThanOrEqual(TEXT_LENGTH);
      expect(title).toBe(title.trim().toWellFormed());
      expect([title.includes("  "), errorOf(reason).includes("  ")]).toEqual([true, false]);
    }),
    { numRuns: 500 },
  );
});

it("a plain error keeps its name of version 0.5.0, unless that would select more", () => {
  const groups = groupsOf([["mailbox 1 is full", "mailbox 2 is full", "failed", "failed\ncaused by x"]]);
  expect(groups.map(({ error }) => error)).toEqual(["mailbox … is full", "failed  (no cause)", "failed  ← x"]);
});

it("a summary that can't remember all ambiguous names has only titles", () => {
  const letters = (i: number): string => String(i).replace(/\d/g, (digit) => "abcdefghij".charAt(Number(digit)));
  const others = Array.from({ length: GROUPS_COUNTED }, (_, i) => `GET https://${letters(i)}.example/`);
  const groups = groupsOf([[...others, "failed", "failed\ncaused by x"]]);
  expect(groups.map(({ error }) => error)).toEqual(["GET <url>  (no cause)", "failed  (no cause)", "failed  ← x"]);
});
