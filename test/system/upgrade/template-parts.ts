/** The parts of a template that an update must keep. */
import type { Stack } from "aws-cdk-lib";
import { Template } from "aws-cdk-lib/assertions";
import { type Resource, referenced, resourcesOf } from "../cdk/synthesized.ts";

/** The properties that say which thing a resource or an output is. */
export const FIXED_PROPERTIES: readonly string[] = [
  ...["TableName", "KeySchema", "QueueName", "FifoQueue", "LogGroupName", "TopicName", "ProtocolType", "DomainName"],
  ...["ServiceToken", "Queue", "Key", "Settings", "RouteKey", "Value", "Export"],
];

/** By logical id. Outputs are listed like resources, with the type `Output`. */
export function partsOf(stack: Stack): Readonly<Record<string, Resource>> {
  const { Resources, Outputs = {} } = Template.fromStack(stack).toJSON();
  const outputs = Object.entries(Outputs).map(([id, Properties]) => [id, { Type: "Output", Properties }]);
  return { ...Resources, ...Object.fromEntries(outputs) };
}

/** The key of a route, the logical ids of its resources, and the handler of its function. */
export type Wiring = Record<"key" | "route" | "integration" | "function" | "handler", string>;

export function wiringsOf(template: Template): readonly Wiring[] {
  const resources: Record<string, Resource | undefined> = template.toJSON().Resources;
  return resourcesOf(template, "AWS::ApiGatewayV2::Route").map(([route, { Properties }]) => {
    const integration = String(referenced(Properties.Target));
    const id = String(referenced(resources[integration]?.Properties.IntegrationUri));
    const handler = String(resources[id]?.Properties.Handler);
    return { key: String(Properties.RouteKey), route, integration, function: id, handler };
  });
}
