// tags: slow
/**
 * CloudFormation replaces a resource whose logical id, name or key changes. Its data, subscriptions or URL are then lost. It refuses
 * to remove an export that another stack imports, and to change the provider of a custom resource.
 */
import { isDeepStrictEqual } from "node:util";
import { CfnResource, type Stack } from "aws-cdk-lib";
import { Queue } from "aws-cdk-lib/aws-sqs";
import { expect, it } from "vitest";
import { CairnStack } from "../../../cdk/stack.ts";
import { type Resource, testApp } from "../cdk/synthesized.ts";
import { fixture, type Release, withInterfaces } from "./releases.ts";
import { apps } from "./stacks.ts";
import { FIXED_PROPERTIES, pinnableIn } from "./template-parts.ts";

type Pinned = readonly (Resource & { readonly id: string })[];

const pinnedBy = (commit: Release): Record<string, Pinned> => JSON.parse(String(fixture(commit, "resources.json")));

const identityOf = (resource: Resource | undefined): unknown[] => [
  resource?.Type,
  resource?.DeletionPolicy?.startsWith("Retain") ?? false,
  ...FIXED_PROPERTIES.map((name) => resource?.Properties?.[name]),
];

const lostIn = (stack: Stack, pinned: Pinned): Pinned => {
  const current = pinnableIn(stack);
  const kept = pinned
    // Lambda could never start `api/recover`, so its log has nothing to keep.
    .filter(({ id }) => !id.includes("ApiRecoverLogs"))
    // Only an app with the construct can import its exports, and a clone's stack has none.
    .filter(({ Type }) => Type !== "Output" || !(stack instanceof CairnStack));
  return kept.filter((old) => !isDeepStrictEqual(identityOf(old), identityOf(current[old.id])));
};

const stacks: Record<string, Stack> = Object.assign({}, ...Object.values(apps).map((make) => make()));

it.each(
  withInterfaces.flatMap((commit) =>
    Object.entries(pinnedBy(commit)).map(([name, pinned]) => [name, commit, pinned] as const),
  ),
)("the stack %s keeps the stateful resources and the exports of commit %s", (name, _commit, pinned) => {
  expect(lostIn(stacks[name] as Stack, pinned)).toEqual([]);
});

it("the comparison reports another logical id and another name, and allows a new resource", () => {
  const { stack } = testApp();
  const resources = stack.node.findAll().filter(CfnResource.isCfnResource);
  resources.find(({ cfnResourceType }) => cfnResourceType.includes("DynamoDB"))?.overrideLogicalId("Moved");
  resources
    .find(({ cfnResourceType }) => cfnResourceType === "AWS::SQS::Queue")
    ?.addPropertyOverride("QueueName", "other.fifo");
  new Queue(stack, "Added");
  expect(
    lostIn(stack, pinnedBy("36adadd").plain ?? [])
      .map(({ Type }) => Type.split("::")[1])
      .toSorted(),
  ).toEqual(["DynamoDB", "SQS"]);
});
