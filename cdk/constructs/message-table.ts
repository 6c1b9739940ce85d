import { RemovalPolicy } from "aws-cdk-lib";
import { AttributeType, Billing, StreamViewType, TableEncryptionV2, TableV2 } from "aws-cdk-lib/aws-dynamodb";
import type { IKey } from "aws-cdk-lib/aws-kms";
import type { Construct } from "constructs";
import { table } from "../../shared/resources.ts";

export interface MessageTableProps {
  /** Default: generated. */
  readonly tableName?: string;
  /** Enables the stream from which replicas are updated. */
  readonly isReplicated?: boolean;
  /** Default: retain. */
  readonly removalPolicy?: RemovalPolicy | undefined;
  /** Default: unless the policy is to destroy. */
  readonly deletionProtection?: boolean | undefined;
  /** Default: DynamoDB's own. A new account lacks the key `aws/dynamodb`, so its first table could fail with that one. */
  readonly encryptionKey?: IKey | undefined;
}

/**
 * By default the table is kept when the stack is deleted, and is protected against deletion: it may contain prepared branches,
 * which only their transaction manager may decide. It can be restored to any second of the last 35 days.
 */
export class MessageTable extends TableV2 {
  constructor(scope: Construct, id: string, props: MessageTableProps = {}) {
    const { tableName, isReplicated = false, encryptionKey } = props;
    const deletionProtection = props.deletionProtection ?? props.removalPolicy !== RemovalPolicy.DESTROY;
    // A rollback that tried to delete a protected table would fail.
    const retain = deletionProtection ? RemovalPolicy.RETAIN : RemovalPolicy.RETAIN_ON_UPDATE_OR_DELETE;
    super(scope, id, {
      ...(tableName !== undefined && { tableName }),
      ...(isReplicated && { dynamoStream: StreamViewType.NEW_AND_OLD_IMAGES }),
      partitionKey: { name: table.partitionKey, type: AttributeType.STRING },
      sortKey: { name: table.sortKey, type: AttributeType.STRING },
      timeToLiveAttribute: table.timeToLiveAttribute,
      billing: Billing.onDemand(),
      encryption: encryptionKey
        ? TableEncryptionV2.customerManagedKey(encryptionKey)
        : TableEncryptionV2.dynamoOwnedKey(),
      pointInTimeRecoverySpecification: { pointInTimeRecoveryEnabled: true },
      deletionProtection,
      removalPolicy: props.removalPolicy ?? retain,
    });
  }
}
