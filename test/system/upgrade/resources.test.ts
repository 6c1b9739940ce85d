// tags: slow
/**
 * CloudFormation replaces a resource whose logical id, name or key changes. Its data, subscriptions or URL are then lost. It refuses
 * to remove an export that another stack imports, and to change the provider of a custom resource.
 */
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { CfnResource, type Stack } from "aws-cdk-lib";
import { Queue } from "aws-cdk-lib/aws-sqs";
import { afterAll, expect, it } from "vitest";
import { checkOut } from "../../../bench/support/release.ts";
import { CairnStack } from "../../../cdk/stack.ts";
import { type Resource, testApp } from "../cdk/synthesized.ts";
import { lastRelease } from "./releases.ts";
import { apps } from "./stacks.ts";
import { FIXED_PROPERTIES, partsOf } from "./template-parts.ts";

const STACKS = "test/system/upgrade/stacks.ts";

/** A replacement of one of these loses data, subscriptions or a URL. A route can't be replaced, because an API can't have it twice. */
const STATEFUL =
  /^(Custom::Cairn(Queue|Subscription|Schedule)|AWS::(DynamoDB::|SQS::Queue$|SNS::Topic$|ApiGatewayV2::(Api|DomainName|Route)$))/;

/** The outputs behind strong and weak references. */
const FOR_OTHER_STACKS = /^(Exports|Publish)Output/;

const folder = mkdtempSync(join(tmpdir(), "cairn-release-"));
afterAll(() => rmSync(folder, { recursive: true }));
const load = checkOut(lastRelease, folder);
for (const file of [STACKS, "test/system/cdk/synthesized.ts", "cdk.json"]) {
  cpSync(join(import.meta.dirname, "../../..", file), join(folder, file));
}
const released = await load<{ readonly apps: typeof apps }>(STACKS);

const identityOf = (resource: Resource | undefined): unknown[] => [
  resource?.Type,
  resource?.DeletionPolicy?.startsWith("Retain") ?? false,
  ...FIXED_PROPERTIES.map((name) => resource?.Properties?.[name]),
];

/** The logical ids of what an update from `before` to `after` would replace or remove. */
function lostBetween(before: Stack, after: Stack): readonly string[] {
  const [old, current] = [partsOf(before), partsOf(after)];
  const text = JSON.stringify(old);
  const mustStay = (id: string, { Type }: Resource): boolean => {
    // Only an app with the construct can import its exports, and a clone's stack has none.
    if (Type === "Output") return FOR_OTHER_STACKS.test(id) && !(after instanceof CairnStack);
    // Nothing writes to a group that no resource names, and Lambda could never start `api/recover`.
    if (Type === "AWS::Logs::LogGroup") return text.split(`"${id}"`).length > 2 && !id.includes("ApiRecoverLogs");
    return STATEFUL.test(Type);
  };
  return Object.entries(old)
    .filter(([id, part]) => mustStay(id, part) && !isDeepStrictEqual(identityOf(part), identityOf(current[id])))
    .map(([id]) => id);
}

/** The logical ids and the properties of the stack's own tables, as JSON. A restored table is not among them. */
const tablesOf = (stack: Stack): string =>
  JSON.stringify(
    Object.entries(partsOf(stack))
      .filter(([, { Type }]) => Type.startsWith("AWS::DynamoDB::"))
      .map(([id, { Properties }]) => [id, Properties]),
  );

/**
 * The one change to a table: the key `aws/dynamodb` gives way to DynamoDB's own, and a user's key stays. CloudFormation's reference for
 * `AWS::DynamoDB::GlobalTable` says "Update requires: No interruption" of both fields of `SSESpecification`.
 */
const withTodaysKey = (tables: string): string =>
  tables.includes("KMSMasterKeyId")
    ? tables
    : tables.replaceAll('{"SSEEnabled":true,"SSEType":"KMS"}', '{"SSEEnabled":false}');

it.each(Object.entries(apps))(
  "the app %s keeps the stateful resources and exports of the last release",
  (app, make) => {
    const before = released.apps[app]?.() ?? {};
    for (const [name, stack] of Object.entries(make())) {
      expect(lostBetween(before[name] as Stack, stack)).toEqual([]);
      expect(tablesOf(stack)).toBe(withTodaysKey(tablesOf(before[name] as Stack)));
    }
  },
);

it("the comparison reports another logical id and another name, and allows a new resource", () => {
  const { stack } = testApp();
  const resources = stack.node.findAll().filter(CfnResource.isCfnResource);
  resources.find(({ cfnResourceType }) => cfnResourceType.includes("DynamoDB"))?.overrideLogicalId("Moved");
  resources
    .find(({ cfnResourceType }) => cfnResourceType === "AWS::SQS::Queue")
    ?.addPropertyOverride("QueueName", "other.fifo");
  new Queue(stack, "Added");
  const lost = lostBetween(testApp().stack, stack);
  expect(lost).toEqual([expect.stringMatching(/^Table/), expect.stringContaining("Command")]);
});
