import { NestedStack, Stack } from "aws-cdk-lib";
import { Template } from "aws-cdk-lib/assertions";
import { Function as LambdaFunction } from "aws-cdk-lib/aws-lambda";
import { expect, test } from "vitest";
import { Cairn, CairnQueue, CairnSchedule, CairnSubscription } from "../../../cdk/index.ts";
import { emptyApp, type Resource } from "./synthesized.ts";

const NEW_ACCOUNT_EXECUTIONS = 10;

function newShop(): { readonly cairn: Cairn; readonly shop: Stack } {
  const app = emptyApp();
  const cairn = new Cairn(new Stack(app, "Messages"), "Cairn", { metrics: false });
  return { cairn, shop: new Stack(app, "Shop") };
}

/** The most resources of a type that may run at once: the chains that it takes to cover them. A cycle makes `fromStack` throw. */
function atOnce(stack: Stack, type: string): number {
  const resources: Record<string, Resource> = Template.fromStack(stack).toJSON().Resources;
  const ofType = Object.entries(resources).filter(([, { Type }]) => Type === `Custom::${type}`);
  const followed = new Set<string>();
  for (const [, { DependsOn = [] }] of ofType) {
    const ahead = DependsOn.find((id) => resources[id]?.Type === `Custom::${type}` && !followed.has(id));
    if (ahead !== undefined) followed.add(ahead);
  }
  return ofType.length - followed.size;
}

test.each(["a stack", "a nested stack"])("the resources of %s don't use up a new account's executions", (kind) => {
  const { cairn, shop } = newShop();
  const stack = kind === "a stack" ? shop : new NestedStack(shop, "Nested");
  const target = LambdaFunction.fromFunctionName(stack, "Target", "target");
  for (let i = 0; i < 12; i++) {
    new CairnQueue(stack, `Queue${i}`, { cairn, queueName: `new-${i}` });
    new CairnSubscription(stack, `Subscription${i}`, { cairn, queue: `old-${i}`, target });
    new CairnSchedule(stack, `Schedule${i}`, { cairn, queue: `old-${i}`, key: "daily", cron: "@daily", body: {} });
  }
  // A subscription also needs an execution of the dispatcher.
  const executions =
    atOnce(stack, "CairnQueue") + atOnce(stack, "CairnSchedule") + 2 * atOnce(stack, "CairnSubscription");

  expect(executions).toBeGreaterThan(0);
  expect(executions).toBeLessThan(NEW_ACCOUNT_EXECUTIONS);
});

test("the turns make no cycle with an app's own dependencies on later constructs", () => {
  const { cairn, shop } = newShop();
  const queues = ["a", "b", "c", "d", "e"].map((queueName) => new CairnQueue(shop, queueName, { cairn, queueName }));
  queues[0]?.node.addDependency(...queues.slice(2));

  expect(atOnce(shop, "CairnQueue")).toBeLessThanOrEqual(3);
});
