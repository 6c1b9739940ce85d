/** The AWS SDK's types, as far as they are used here. So the package's types need no SDK. */

/** A `DynamoDBClient` or a `DynamoDBDocumentClient`. */
export interface DynamoClient {
  send(command: never): Promise<unknown>;
}

/** Plain values, such as `{ id: "a" }`, or DynamoDB's, such as `{ id: { S: "a" } }`. */
export type Attributes = object;

interface Write {
  /** Default: the table of `withDynamo`. */
  readonly TableName?: string | undefined;
  readonly ConditionExpression?: string | undefined;
  readonly ExpressionAttributeNames?: Readonly<Record<string, string>> | undefined;
  /** In the same form as the key or the item. */
  readonly ExpressionAttributeValues?: Attributes | undefined;
  readonly ReturnValuesOnConditionCheckFailure?: "ALL_OLD" | "NONE" | undefined;
}

export interface Put extends Write {
  readonly Item: Attributes | undefined;
}

export interface Delete extends Write {
  readonly Key: Attributes | undefined;
}

export interface Update extends Delete {
  readonly UpdateExpression: string | undefined;
}

export interface ConditionCheck extends Delete {
  readonly ConditionExpression: string | undefined;
}

/** A key is never a map, so a plain item can't be taken for one in DynamoDB's form. */
export const isMarshalled = (keyOrItem: Attributes): boolean =>
  Object.values(keyOrItem).every(
    (value) =>
      value === undefined ||
      (typeof value === "object" &&
        value !== null &&
        ["S", "N", "B", "SS", "NS", "BS", "M", "L", "NULL", "BOOL"].some((type) => type in value)),
  );
