// tags: nightly
import { execFile } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import { Template } from "aws-cdk-lib/assertions";
import { expect, onTestFinished, test } from "vitest";
import { isFull } from "../../support/suite/size.ts";

const npmRun = (script: string, ...args: readonly string[]) =>
  promisify(execFile)("npm", ["run", "-s", script, "--", ...args]);

test.each([
  ["DynamoDB", []],
  ["PostgreSQL", ["--postgres"]],
])("one command runs the shop on %s", async (_, flags) => {
  const { stdout } = await npmRun("example:serverless", ...flags, "--orders", "3");

  expect(stdout).toContain("3 orders have exactly one payment and one receipt\n");
});

test("a wrong number of orders is refused", async () => {
  await expect(npmRun("example:serverless", "--orders", "x")).rejects.toThrow("--orders must be a whole number from 1");
});

if (isFull)
  test("its stacks synthesize, which fails if cdk-nag has a finding", async () => {
    const folder = mkdtempSync(join(tmpdir(), "cairn-serverless-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));

    // In a copy, because the app replaces the bundles that other tests are reading.
    for (const name of [
      "cdk",
      "client",
      "examples",
      "lambdas",
      "shared",
      "package.json",
      "package-lock.json",
      "tsconfig.json",
      "cdk.json",
    ]) {
      cpSync(name, join(folder, name), { recursive: true, filter: (path) => !path.endsWith("/dist") });
    }
    symlinkSync(resolve("node_modules"), join(folder, "node_modules"));
    const { context } = JSON.parse(readFileSync("cdk.json", "utf8"));
    const env = { ...process.env, CDK_OUTDIR: "out", CDK_CONTEXT_JSON: JSON.stringify(context) };

    await promisify(execFile)(process.execPath, ["examples/serverless/app.ts"], { cwd: folder, env });

    const shop = Template.fromString(readFileSync(join(folder, "out/Shop.template.json"), "utf8"));
    shop.resourceCountIs("AWS::Lambda::Function", 4);
    shop.resourceCountIs("Custom::CairnSubscription", 2);
    shop.resourceCountIs("AWS::Events::Rule", 1);
  });
