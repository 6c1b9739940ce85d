// tags: nightly needs-lambda
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { bundleFunctions } from "../../../cdk/bundle.ts";
import { functionNames } from "../../../cdk/functions.ts";
import { Execution } from "../rehearsal/aws/execution.ts";

const folder = mkdtempSync(join(tmpdir(), "cairn-bundle-"));
beforeAll(() => bundleFunctions(folder));
afterAll(() => rmSync(folder, { recursive: true }));

test.each(functionNames)("a cold start of %s loads the SDK, and nothing for one machine", (lambda) => {
  const files = [...loadedBy(join(folder, `${lambda}.mjs`))];
  const code = files.map((file) => readFileSync(file, "utf8")).join("");

  expect(Buffer.byteLength(code)).toBeGreaterThan(100_000);
  expect(code).toContain("DynamoDB_20120810");
  expect(code).not.toContain("node:sqlite");
  expect(code.includes("CronPattern")).toBe(lambda === "schedule/wake");
});

test.each(functionNames)("AWS's runtime client can load %s", async (lambda) => {
  const execution = new Execution();
  onTestFinished(() => execution.stop());
  const env = { AWS_REGION: "eu-central-1", LAMBDA_TASK_ROOT: folder, _HANDLER: `${lambda}.handler` };

  await expect(execution.start(env, console.error)).resolves.toBeUndefined();
});

/** The file and all that it imports, except on demand. */
function loadedBy(file: string, found = new Set<string>()): ReadonlySet<string> {
  if (found.has(file)) return found;
  found.add(file);
  for (const [, path = ""] of readFileSync(file, "utf8").matchAll(/\b(?:from|import)\s*"(\.[^"]+)"/g)) {
    loadedBy(resolve(file, "..", path), found);
  }
  return found;
}
