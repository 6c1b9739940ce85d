import { CloudFormationClient, paginateDescribeStackEvents } from "@aws-sdk/client-cloudformation";

/** Whether the deployment that is running now has created this resource of the stack. */
export const isCreatedByDeployment = async (stackId: string, logicalId: string): Promise<boolean> => {
  // Without a timeout, a silent connection would leave no time to try again.
  const requestHandler = { connectionTimeout: 3_000, requestTimeout: 5_000, throwOnRequestTimeout: true };
  const client = new CloudFormationClient({ requestHandler });
  // The newest event comes first, and each deployment begins with an event of the stack itself.
  for await (const { StackEvents = [] } of paginateDescribeStackEvents({ client }, { StackName: stackId })) {
    for (const { PhysicalResourceId, LogicalResourceId, ResourceStatus } of StackEvents) {
      if (PhysicalResourceId === stackId) return false;
      if (LogicalResourceId === logicalId && ResourceStatus?.startsWith("CREATE_")) return true;
    }
  }
  return false;
};
