/** What the release's stacks have that an update must keep. */
import { cpSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Stack } from "aws-cdk-lib";
import { Template } from "aws-cdk-lib/assertions";
import { FIXED_PROPERTIES, pinnableIn, wiringsOf } from "../system/upgrade/template-parts.ts";
import { type Files, jsonLines } from "./files.ts";

const STACKS = "test/system/upgrade/stacks.ts";

/** A replacement of one of these loses data, subscriptions or a URL. */
const STATEFUL =
  /^(Custom::Cairn|AWS::(DynamoDB::|SQS::Queue$|SNS::Topic$|Logs::LogGroup$|ApiGatewayV2::(Api|DomainName)$))/;

/** The outputs behind strong and weak references. */
const FOR_OTHER_STACKS = /^(Exports|Publish)Output/;

/** Synthesizes today's definitions of the stacks with the release's constructs. */
export async function templateFiles(sources: string): Promise<Files> {
  for (const file of [STACKS, "test/system/cdk/synthesized.ts", "cdk.json"]) {
    cpSync(join(import.meta.dirname, "../..", file), join(sources, file));
  }
  const { apps }: typeof import("../system/upgrade/stacks.ts") = await import(
    pathToFileURL(join(sources, STACKS)).href
  );
  const stacks: Record<string, Stack> = Object.assign({}, ...Object.values(apps).map((make) => make()));
  const resources = Object.entries(stacks).map(([name, stack]) => [name, statefulIn(stack)]);
  return {
    "resources.json": jsonLines(Object.fromEntries(resources)),
    "routes.json": jsonLines(wiringsOf(Template.fromStack(stacks.sqs as Stack))),
  };
}

const statefulIn = (stack: Stack): readonly object[] =>
  Object.entries(pinnableIn(stack))
    .filter(([id, { Type }]) => (Type === "Output" ? FOR_OTHER_STACKS.test(id) : STATEFUL.test(Type)))
    .map(([id, { Type, DeletionPolicy, Properties = {} }]) => ({
      id,
      Type,
      DeletionPolicy,
      Properties: Object.fromEntries(FIXED_PROPERTIES.map((name) => [name, Properties[name]])),
    }));
