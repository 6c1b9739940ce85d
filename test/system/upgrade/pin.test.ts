// tags: nightly needs-pythons
/** `npm run pin`, which makes the fixtures of a release. */
import { execFile } from "node:child_process";
import { globSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, it, onTestFinished } from "vitest";
import { fixturePath, lastRelease } from "./releases.ts";

const root = join(import.meta.dirname, "../../..");

const run = (args: readonly string[], env: object = {}) =>
  promisify(execFile)(process.execPath, args, { cwd: root, env: { ...process.env, ...env }, maxBuffer: 2 ** 26 });

const pin = (...args: readonly string[]) => run([join(import.meta.dirname, "../../pin/pin.ts"), ...args]);

function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "cairn-pinned-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

it("makes the fixtures of today's commit, and the tests of the last release's data pass with them", async () => {
  const folder = newFolder();
  const [made, report] = [join(folder, "made"), join(folder, "report.json")];
  await pin("HEAD", "--into", made);

  const namesIn = (cwd: string) => globSync("**/*.*", { cwd }).toSorted();
  expect(namesIn(made)).toEqual(namesIn(fixturePath(lastRelease, "")));

  const tests = ["data", "mysql"].map((name) => `test/system/upgrade/${name}`);
  const flags = ["-t", lastRelease, "--maxWorkers=2", "--testTimeout=900000", `--outputFile=${report}`];
  await run(["node_modules/vitest/vitest.mjs", "run", ...tests, ...flags], { LAST_FIXTURES: made, SUITE: "quick" });
  expect(JSON.parse(readFileSync(report, "utf8")).numPassedTests).toBeGreaterThan(100);
});

it("refuses to replace the fixtures of a release", async () => {
  await expect(pin(lastRelease)).rejects.toThrow(`${lastRelease} exists, and the fixtures of a release never change`);
});

it("refuses a name that is no commit, and writes nothing", async () => {
  const folder = newFolder();
  await expect(pin("no-such-commit", "--into", join(folder, "made"))).rejects.toThrow("is not a commit of this clone");
  expect(readdirSync(folder)).toEqual([]);
});
