// tags: nightly
import { mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { copyTree } from "../../seeded/copy.ts";
import { Search } from "../../seeded/search.ts";

const folder = realpathSync(mkdtempSync(join(tmpdir(), "cairn-seeded-test-")));
const [root, copy] = [join(folder, "root"), join(folder, "copy")];
const source = "export const add = (a, b) => a + b;";
const bug = { name: "minus", rule: "It adds.", file: "sums/index.js", find: "a + b", replace: "a - b" };
const testOf = (body: string) =>
  `import { describe, expect, it } from "vitest"; import { add } from "sums"; describe("add()", () => { ${body} });`;
const warnings: string[] = [];
const search = new Search(copy, (text) => warnings.push(text));

beforeAll(() => {
  for (const [path, text] of Object.entries({
    "sums/package.json": '{ "type": "module", "main": "index.js" }',
    "sums/index.js": source,
    "good.test.ts": testOf('it("gives 1 + 1", () => expect(add(1, 1)).toBe(2));'),
    "broken.test.ts": testOf('it("always fails", () => expect(add(1, 1)).toBe(3));'),
    "unloadable.test.ts": testOf('expect(add(1, 1)).toBe(2); it("is not reached", () => {});'),
  })) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  mkdirSync(join(root, "node_modules"));
  symlinkSync(resolve("node_modules/vitest"), join(root, "node_modules/vitest"));
  symlinkSync("../sums", join(root, "node_modules/sums"));
  copyTree(root, copy);
});
afterAll(() => rmSync(folder, { recursive: true }));

it("finds the test that catches a bug in a workspace, also after it was renamed, and removes the bug", async () => {
  const file = "good.test.ts";
  expect(await search.catcherOf(bug, [[file]], { file, name: "old" })).toEqual({ file, name: "add() > gives 1 + 1" });
  for (const tree of [root, copy]) expect(readFileSync(join(tree, bug.file), "utf8")).toBe(source);
});

it("does not count a test that also fails without the bug, or a file that can't be loaded", async () => {
  expect(await search.catcherOf(bug, [["broken.test.ts"], ["unloadable.test.ts"]])).toBeUndefined();
  expect(warnings).toContainEqual(expect.stringContaining("broken.test.ts is left out"));
});

it.each([
  ["a +", "Expression expected"],
  ["a + c", "Cannot find name 'c'"],
  ["a + b; null.length", "can't be loaded"],
])("refuses the bug `%s`, which any test would notice", async (replace, error) => {
  await expect(search.catcherOf({ ...bug, replace }, [["good.test.ts"]])).rejects.toThrow(error);
});
