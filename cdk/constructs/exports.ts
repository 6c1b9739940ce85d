import { CfnOutput, Stack } from "aws-cdk-lib";
import { Construct } from "constructs";

/**
 * Offers attributes to other stacks, whether or not one uses them. The CDK makes an output only while a stack refers to it, and
 * CloudFormation can't remove an export before the stack that imports it is updated.
 */
export function offerToOtherStacks(scope: Construct, attributes: readonly string[]): void {
  const stack = outermost(Stack.of(scope));
  const names = attributes.map((attribute) => stack.resolve(stack.exportValue(attribute))["Fn::ImportValue"]);
  // Weak references read outputs of the same ids in this scope. The CDK has no method that creates them.
  const published = stack.node.tryFindChild("Publish") ?? new Construct(stack, "Publish");
  for (const { node, exportName, value } of stack.node.findChild("Exports").node.children.filter(isOutput)) {
    if (names.includes(exportName)) new CfnOutput(published, node.id, { value });
  }
}

/** `cdk deploy` prints all outputs, and a clone's app has no stack that uses these. The CDK still adds those that a stack refers to. */
export function withdrawOffers(stack: Stack): void {
  for (const id of ["Exports", "Publish"]) stack.node.tryRemoveChild(id);
}

const isOutput = (construct: Construct): construct is CfnOutput => construct instanceof CfnOutput;

/** A nested stack can't export. */
const outermost = (stack: Stack): Stack => (stack.nestedStackParent ? outermost(stack.nestedStackParent) : stack);
