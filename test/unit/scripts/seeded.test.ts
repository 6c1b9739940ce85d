// tags: nightly
import { mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { Bug } from "../../seeded/bug.ts";
import { copyTree } from "../../seeded/copy.ts";
import { Search } from "../../seeded/search.ts";
import type { Test } from "../../seeded/vitest.ts";

const folder = realpathSync(mkdtempSync(join(tmpdir(), "cairn-seeded-test-")));
const [root, copy] = [join(folder, "root"), join(folder, "copy")];
const source = "export const add = (a, b) => a + b;";
const bug = { name: "minus", rule: "It adds.", file: "sums/index.js", find: "a + b", replace: "a - b" };
const harmless = { ...bug, name: "swapped", replace: "b + a" };
const testOf = (body: string) =>
  `import { describe, expect, it } from "vitest"; import { add } from "sums"; describe("add()", () => { ${body} });`;
const warnings: string[] = [];
let search: Search;

beforeAll(() => {
  for (const [path, text] of Object.entries({
    "sums/package.json": '{ "type": "module", "main": "index.js" }',
    "sums/index.js": source,
    "good.test.ts": testOf('it("gives 1 + 1", () => expect(add(1, 1)).toBe(2));'),
    "broken.test.ts": testOf('it("always fails", () => expect(add(1, 1)).toBe(3));'),
    "unloadable.test.ts": testOf('expect(add(1, 1)).toBe(2); it("is not reached", () => {});'),
    "ordered.test.ts": testOf('let n = 0; it("first", () => { n++; }); it("second", () => expect(n).toBe(1));'),
    "child.test.ts": `import { execFileSync } from "node:child_process";
      ${testOf(`it("runs", () => { execFileSync(process.execPath, ["-e", "process.exit(require('sums').add(1, 1) - 2)"]); });`)}`,
    // Each run appends its time limit to a file. The second run is as if the machine had stalled.
    "stalled.test.ts": `import { appendFileSync, readFileSync } from "node:fs";
      ${testOf(`it("polls", async ({ task }) => {
        appendFileSync("limits", task.timeout + " ");
        await expect.poll(() => readFileSync("limits", "utf8").trim().split(" ").length).not.toBe(2);
      });`)}`,
  })) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  mkdirSync(join(root, "node_modules"));
  symlinkSync(resolve("node_modules/vitest"), join(root, "node_modules/vitest"));
  symlinkSync("../sums", join(root, "node_modules/sums"));
  copyTree(root, copy);
  search = new Search(copy, (text) => warnings.push(text));
});
afterAll(() => {
  search.close();
  rmSync(folder, { recursive: true, maxRetries: 5 });
});

it("finds the test that catches a bug in a workspace, also after it was renamed, and removes the bug", async () => {
  const file = "good.test.ts";
  expect(await search.catcherOf(bug, [[file]], { file, name: "old" })).toEqual({ file, name: "add() > gives 1 + 1" });
  for (const tree of [root, copy]) expect(readFileSync(join(tree, bug.file), "utf8")).toBe(source);
});

it("does not count a test that also fails without the bug, or a file that can't be loaded", async () => {
  expect(await search.catcherOf(bug, [["broken.test.ts"], ["unloadable.test.ts"]])).toBeUndefined();
  expect(warnings).toContainEqual(expect.stringContaining("broken.test.ts is left out"));
});

async function quickCatcherOf(one: Bug, file: string, name: string): Promise<Test | undefined> {
  const known = { file, name: `add() > ${name}` };
  return search.catcherOf(one, [[file]], known, await search.baselineOf([known]));
}

it.each([
  ["good.test.ts", "gives 1 + 1"],
  ["child.test.ts", "runs"],
])("a bug reaches %s after a run without it, and is gone for the next", async (file, name) => {
  expect(await quickCatcherOf(bug, file, name)).toEqual({ file, name: `add() > ${name}` });
  expect((await search.baselineOf([{ file }])).size).toBe(1);
  expect(await quickCatcherOf(harmless, file, name)).toBeUndefined();
});

it("the baseline has only tests that pass alone", async () => {
  const tests = ["first", "second", "missing"].map((name) => ({ file: "ordered.test.ts", name: `add() > ${name}` }));
  const baseline = await search.baselineOf([{ file: "broken.test.ts" }, ...tests]);
  expect([...baseline.keys()]).toEqual(["ordered.test.ts add() > first"]);
});

it("does not count a poll that has once run out of its short limit", async () => {
  const known = { file: "stalled.test.ts", name: "add() > polls" };
  const baseline = new Map([...(await search.baselineOf([known])).keys()].map((key) => [key, 0]));
  expect(await search.catcherOf(harmless, [[known.file]], known, baseline)).toBeUndefined();
  const limitsMs = readFileSync(join(copy, "limits"), "utf8").trim().split(" ").map(Number);
  expect(limitsMs.slice(0, 3)).toEqual([60_000, 7_500, 3_750]);
  expect(limitsMs.at(-1)).toBe(60_000);
});

it.each([
  ["a +", "Expression expected"],
  ["a + c", "Cannot find name 'c'"],
  ["a + b; null.length", "can't be loaded"],
])("refuses the bug `%s`, which any test would notice", async (replace, error) => {
  await expect(search.catcherOf({ ...bug, replace }, [["good.test.ts"]])).rejects.toThrow(error);
});
