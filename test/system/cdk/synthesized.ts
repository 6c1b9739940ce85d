import { mkdirSync, readFileSync } from "node:fs";
import { App, type AppProps } from "aws-cdk-lib";
import { Template } from "aws-cdk-lib/assertions";
import type { CairnProps } from "../../../cdk/cairn.ts";
import { functionsFolder } from "../../../cdk/constructs/handler-function.ts";
import { ReplicaStack } from "../../../cdk/replica-stack.ts";
import { CairnStack } from "../../../cdk/stack.ts";

/** One CloudFormation resource of the synthesized template. */
export interface Resource {
  readonly Type: string;
  readonly Properties: Record<string, unknown>;
  readonly DeletionPolicy?: string;
  readonly DependsOn?: readonly string[];
}

export interface TestApp {
  readonly app: App;
  readonly stack: CairnStack;
  readonly replicaStacks: readonly ReplicaStack[];
}

/** The context of `cdk.json`. The CDK's own validation would take most of the time: `packages/libraries.test.ts` has it. */
export const onlyTemplates: AppProps = {
  context: JSON.parse(readFileSync(new URL("../../../cdk.json", import.meta.url), "utf8")).context,
  builtinCloudFormationValidation: false,
  stackTraces: false,
  treeMetadata: false,
};

/** The functions may be empty: their code does not change the template. */
export function emptyApp(): App {
  mkdirSync(functionsFolder, { recursive: true });
  return new App({ ...onlyTemplates, postCliContext: { "aws:cdk:bundling-stacks": [] } });
}

export function testApp(props: CairnProps = {}): TestApp {
  const app = emptyApp();
  const stack = new CairnStack(app, "Cairn", props);
  const replicaStacks = (props.replicas ?? []).map(
    (replica) => new ReplicaStack(app, `CairnReplica-${replica.region}`, replica),
  );
  return { app, stack, replicaStacks };
}

let plain: Template | undefined;

/** The template without options. Tests share it, so they must not change it. */
export function synthesized(): Template {
  plain ??= Template.fromStack(testApp().stack);
  return plain;
}

/** Every resource of `type`, as `[logical id, resource]`. */
export function resourcesOf(template: Template, type: string): readonly (readonly [string, Resource])[] {
  return Object.entries(template.findResources(type)) as [string, Resource][];
}

/** The logical id behind a `Ref`, a `Fn::GetAtt`, or the first of them inside a `Fn::Join`. */
export function referenced(value: unknown): string | undefined {
  if (Array.isArray(value)) return value.map(referenced).find((id) => id !== undefined);
  if (value === null || typeof value !== "object") return undefined;
  if ("Ref" in value && typeof value.Ref === "string" && !value.Ref.startsWith("AWS::")) return value.Ref;
  if ("Fn::GetAtt" in value && Array.isArray(value["Fn::GetAtt"])) return value["Fn::GetAtt"][0];
  return referenced(Object.values(value));
}
