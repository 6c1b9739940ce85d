// tags: slow
/** Runs the manual's commands for a trial. In place of AWS, `cdk deploy` gives each output of the synthesized stacks its own name as its value. */
import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { App } from "aws-cdk-lib";
import { describe, expect, it } from "vitest";
import { trialStack } from "../../../cdk/trial.ts";
import { addStacks } from "../../../examples/serverless/stacks.ts";
import { blocks, page, section } from "../../../scripts/docs/markdown.ts";
import { newFolder } from "../disk/rig.ts";
import { emptyApp, type Resource } from "./synthesized.ts";

const STAND_INS = `
AWS_REGION=eu-north-1
aws() { echo aws "$@"; }
npm() { echo npm "$@"; }
npx() {
  echo npx "$@" "in $AWS_REGION"
  while (($#)); do [ "$1" != --outputs-file ] || cp deployed.json "$2"; shift; done
}`;

/** Returns the commands as the shell has run them. */
function follow(path: string, heading: string, app: App): string {
  const folder = newFolder();
  const outputs = app.synth().stacks.map(({ stackName, template }) => {
    return [stackName, Object.fromEntries(Object.keys(template.Outputs).map((name) => [name, `<${name}>`]))];
  });
  mkdirSync(join(folder, "cdk.out"));
  writeFileSync(join(folder, "deployed.json"), JSON.stringify(Object.fromEntries(outputs)));
  const lines = blocks(section(page(path), heading))
    .filter(({ lines }) => lines.some((line) => line.startsWith("npx cdk ")))
    .flatMap((block) => block.lines);
  return execFileSync("bash", ["-ec", [STAND_INS, ...lines].join("\n")], { cwd: folder, encoding: "utf8" });
}

it.each([
  ["README.md", "As a service"],
  ["docs/operations/deploying.md", "A trial stack"],
])("the commands of %s sign in, keep that region, and verify the trial without a copied URL", (path, heading) => {
  const app = emptyApp();
  const { stackName } = trialStack(app, "demo", {});
  const ran = follow(path, heading, app);

  expect(ran).toMatch(/^aws login\n/);
  expect(ran).toContain("npx cdk bootstrap in eu-north-1\n");
  expect(ran).toContain("verify --url <ApiUrl>\n");
  expect(ran).toContain(`npx cdk destroy ${stackName} -c trial=demo`);
});

describe.each(["dynamodb", "postgres"])("the trial of the example shop on %s", (database) => {
  const app = emptyApp();
  app.node.setContext("trial", "demo");
  app.node.setContext("database", database);
  addStacks(app);
  const resources = app.synth().stacks.flatMap(({ template }) => Object.values<Resource>(template.Resources));

  it("prints what the commands of its README need", () => {
    const ran = follow("examples/serverless/README.md", "Try it in AWS", app);

    expect(ran).toContain("--function-name <OrderFunction> ");
    expect(ran).toContain("--url <ApiUrl>\n");
  });

  it("leaves no table, backup or log behind", () => {
    const kept = resources.filter(({ DeletionPolicy = "Delete" }) => DeletionPolicy !== "Delete");

    expect(kept).toEqual([]);
    expect(JSON.stringify(resources)).not.toMatch(/(Recovery|Protection)Enabled":true|logs:CreateLogGroup/);
  });

  it("has no function that a new account would refuse as too large", () => {
    const functions = resources.filter(({ Type }) => Type === "AWS::Lambda::Function");

    expect(new Set(functions.map(({ Properties }) => Properties.MemorySize))).toEqual(new Set([256, 512]));
  });
});
