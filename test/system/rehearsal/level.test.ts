// tags: nightly needs-lambda
import { type App, Stack } from "aws-cdk-lib";
import { Queue } from "aws-cdk-lib/aws-sqs";
import { expect, test } from "vitest";
import { Cairn, CairnQueue } from "../../../cdk/index.ts";
import { NEWEST_LEVEL } from "../../../shared/domain/level.ts";
import { resourceProvider } from "../../../shared/resources.ts";
import type { Assembly } from "./aws/assembly.ts";
import { type Rehearsal, rehearse } from "./rehearsal.ts";
import { useSynthesis } from "./synthesize.ts";

const synthesize = useSynthesis();

const addStack = (app: App) => {
  const stack = new Stack(app, "Messages");
  new Queue(stack, "Other");
  return stack;
};
const withCairn = () => synthesize((app) => new Cairn(addStack(app), "Cairn"));
const levelIn = async (rehearsal: Rehearsal) => (await rehearsal.call<{ level: number }>("GET /store/status")).level;

/** As a version without levels would deploy it. */
function withoutLevel(assembly: Assembly): Assembly {
  const { Resources = {} } = assembly.templates.Messages ?? {};
  const others = Object.entries(Resources).filter(([, { Type }]) => Type !== "Custom::CairnFirstLevel");
  expect(others).toHaveLength(Object.keys(Resources).length - 1);
  return {
    ...assembly,
    templates: { Messages: { ...assembly.templates.Messages, Resources: Object.fromEntries(others) } },
  };
}

test.each([
  ["a new stack", false],
  ["a stack that had no Cairn", true],
])("the table of %s starts at the newest level", (_, isUpdate) =>
  rehearse(async (rehearsal) => {
    if (isUpdate) await rehearsal.deploy(synthesize(addStack));
    await rehearsal.deploy(withCairn());

    expect(await levelIn(rehearsal)).toBe(NEWEST_LEVEL);
  }),
);

test("a new table gets its level although CloudFormation throttles more calls than the SDK repeats", () =>
  rehearse(async (rehearsal) => {
    rehearsal.account.state.throttledCalls = 3;
    await rehearsal.deploy(withCairn());

    expect([rehearsal.account.state.throttledCalls, await levelIn(rehearsal)]).toEqual([0, NEWEST_LEVEL]);
  }));

test("an upgrade leaves the level of a table, even of an empty one, and so does going back and forth", () =>
  rehearse(async (rehearsal) => {
    const today = withCairn();
    for (const assembly of [withoutLevel(today), today, withoutLevel(today), today]) await rehearsal.deploy(assembly);

    expect(await levelIn(rehearsal)).toBe(1);
  }));

test("a deployment succeeds at the lowest level if it may not read the stack's events", () => {
  const text = JSON.stringify(withCairn())
    .replace("cloudformation:DescribeStackEvents", "cloudformation:ListExports")
    // Too short for a second attempt.
    .replaceAll(`"Timeout":${resourceProvider.timeoutSeconds}`, '"Timeout":39');
  return rehearse(
    async (rehearsal) => {
      await rehearsal.deploy(JSON.parse(text));

      expect(await levelIn(rehearsal)).toBe(1);
      await expect.poll(() => rehearsal.account.log.join()).toContain("run cairn store upgrade");
    },
    { tolerated: /DescribeStackEvents/ },
  );
});

test("a queue in Cairn's stack is deployed after the level", () => {
  const { Resources = {} } =
    synthesize((app) => {
      const stack = addStack(app);
      new CairnQueue(stack, "Orders", { cairn: new Cairn(stack, "Cairn"), queueName: "orders" });
    }).templates.Messages ?? {};
  const queue = Object.values(Resources).find(({ Type }) => Type === "Custom::CairnQueue");

  expect(queue?.DependsOn).toEqual([expect.stringContaining("FirstLevel")]);
});
