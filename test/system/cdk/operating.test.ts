// tags: nightly
/** The AWS commands of the operators' pages can't run here, so they are compared with the synthesized templates. */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { Template } from "aws-cdk-lib/assertions";
import { describe, expect, it } from "vitest";
import { parseExistingTable } from "../../../cdk/existing-table.ts";
import { parseCount } from "../../../cdk/functions.ts";
import { parseReplicas } from "../../../cdk/replicas.ts";
import { blocks, page, section } from "../../../scripts/docs/markdown.ts";
import { resourcesOf, synthesized, testApp } from "./synthesized.ts";

const commands = blocks(
  section(page("docs/operations/deploying.md"), "Operate the deployment") +
    ["upgrading", "replicas"].map((name) => page(`docs/operations/${name}.md`)).join("") +
    section(page("docs/operations/backups.md"), "Restore DynamoDB"),
)
  .filter(({ language }) => language === "console")
  .flatMap(({ lines }) => lines.join("\n").split(/(?<!\\)\n/))
  .map((command) => command.replaceAll(/\\\n\s*/g, "").trim())
  .map((command) => command.replaceAll("$REPLICA", "eu-north-1").replaceAll("$AWS_REGION", "eu-west-1"));

const app = readFileSync(new URL("../../../cdk/app.ts", import.meta.url), "utf8");
const template = synthesized();

/** What each kind of command must agree with. */
const checks: readonly (readonly [RegExp, (command: string) => void])[] = [
  [
    /^npx cdk (diff|deploy)\b/,
    (command) => {
      const context = Object.fromEntries(
        [...command.matchAll(/-c (\w+)=(\S+)/g)].map(([, name = "", value = ""]) => [name, value]),
      );
      for (const name of Object.keys(context)) expect(app).toContain(`tryGetContext("${name}")`);
      const stream = `arn:aws:dynamodb:eu-west-1:123456789012:table/${context.table}/stream/2026-01-01T00:00:00.000`;
      const { stack, replicaStacks } = testApp({
        replicas: parseReplicas(context.replicas),
        existingTable: parseExistingTable(context.table, context.tableStream && stream),
        reservedConcurrency: parseCount("reservedConcurrency", context.reservedConcurrency),
      });
      const [, named = "--all"] = /^npx cdk \w+ (\S+)/.exec(command) ?? [];
      expect(["--all", ...[stack, ...replicaStacks].map(({ stackName }) => stackName)]).toContain(named);
      expect(resourcesOf(Template.fromStack(stack), "AWS::DynamoDB::GlobalTable")).toHaveLength(context.table ? 0 : 1);
    },
  ],
  [
    /^list_functions\(\) \{ aws cloudformation list-stack-resources /,
    (command) => {
      const [, stackName, type = ""] = /--stack-name (\S+) .*ResourceType=='([\w:]+)'/.exec(command) ?? [];
      expect(stackName).toBe(testApp().stack.stackName);
      expect(resourcesOf(template, type).length).toBeGreaterThan(10);
    },
  ],
  [
    /^(dispatcher|others)\(\) /,
    (command) => {
      const functions = resourcesOf(template, "AWS::Lambda::Function");
      const listed = functions.map(([id, { Properties }]) => `${id}\t${Properties.Handler}`).join("\n");
      const script = `list_functions() { echo "$LISTED"; }\n${command}\n${command.split("(")[0]}`;
      const chosen = execFileSync("bash", ["-c", script], {
        env: { ...process.env, LISTED: listed },
        encoding: "utf8",
      });
      const wanted = functions
        .map(([, { Properties }]) => String(Properties.Handler))
        .filter((name) =>
          command.startsWith("others") ? !name.startsWith("push/") : name.startsWith("push/dispatch"),
        );
      expect(chosen.trim().split("\n")).toEqual(wanted);
    },
  ],
  [
    /^aws dynamodb update-table .*--stream-specification /,
    (command) => {
      const [, view] = /StreamViewType=(\w+)/.exec(command) ?? [];
      const { stack } = testApp({ replicas: parseReplicas("eu-west-1") });
      const [[, created] = []] = resourcesOf(Template.fromStack(stack), "AWS::DynamoDB::GlobalTable");
      expect(created?.Properties.StreamSpecification).toEqual({ StreamViewType: view });
    },
  ],
];

/** These name nothing of the templates, or only what a command before them has printed. */
const general = [
  /^aws dynamodb restore-table-to-point-in-time /,
  /^STREAM=\$\(aws dynamodb describe-table /,
  /^aws lambda (put|delete)-function-concurrency --function-name \$name/,
  /^(for name in (\$\((dispatcher|others)\) ?){2}; do|done)$/,
  /^cairn /,
  /^(systemctl|npm install) /,
];

describe("the AWS commands of the operating guide", () => {
  it.each(commands)("%s", (command) => {
    const check = checks.find(([kind]) => kind.test(command));

    if (check === undefined) expect(general.some((kind) => kind.test(command))).toBe(true);
    else check[1](command);
  });
});
