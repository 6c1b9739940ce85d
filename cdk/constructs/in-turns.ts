/**
 * CloudFormation deploys independent resources at the same time. Each queue, subscription and schedule then takes an execution of the
 * provider, and a subscription keeps it until it has got one of the dispatcher, too. A new account has ten executions, so ten
 * subscriptions would wait until they all fail. Dependencies limit how many run at once, in an update and a deletion, too.
 */
import { Aspects, CfnResource, type IAspect, Stack } from "aws-cdk-lib";
import type { IConstruct } from "constructs";

/** Each type has its own turns, because the target of a subscription may depend on a queue or a schedule. */
const TYPES: readonly string[] = ["Custom::CairnQueue", "Custom::CairnSubscription", "Custom::CairnSchedule"];

/** Of each type. Together they take at most eight executions, which leaves two for the service. */
const AT_ONCE = 2;

/** Takes effect at the synthesis, when the app has added its own dependencies. */
export function deployInTurns(stack: Stack): void {
  const aspects = Aspects.of(stack);
  if (!aspects.all.includes(turns)) aspects.add(turns);
}

const turns: IAspect = {
  visit(stack: IConstruct): void {
    if (!Stack.isStack(stack)) return;
    const resources = inOrderOfDependencies(stack).filter(CfnResource.isCfnResource);
    for (const type of TYPES) {
      const ofType = resources.filter((resource) => resource.cfnResourceType === type && resource.stack === stack);
      for (const [i, resource] of ofType.entries()) ofType[i + AT_ONCE]?.node.addDependency(resource);
    }
  },
};

/** Each construct comes after those that it depends on, so turns in this order make no cycle. */
function inOrderOfDependencies(stack: Stack): readonly IConstruct[] {
  const seen = new Set<IConstruct>();
  const ordered: IConstruct[] = [];
  const add = (construct: IConstruct): void => {
    if (seen.has(construct)) return;
    seen.add(construct);
    const dependencies = construct.node.scopes.flatMap(({ node }) => node.dependencies);
    for (const earlier of dependencies.flatMap(({ node }) => node.findAll())) add(earlier);
    ordered.push(construct);
  };
  for (const construct of stack.node.findAll()) add(construct);
  return ordered;
}
