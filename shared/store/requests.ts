/** Builds the SDK's requests and their expressions from writes and queries. */
import type { AttributeValue, TransactWriteItem } from "@aws-sdk/client-dynamodb";
import { marshall } from "@aws-sdk/util-dynamodb";
import type { AttributeUpdates, Condition, Item, Path, Value, Write } from "../records/write.ts";
import type { Query } from "./port.ts";

export const transactItemOf = (TableName: string, write: Write): TransactWriteItem => {
  const at = new Placeholders();
  const UpdateExpression = write.kind === "update" ? updateOf(write.change, at) : "";
  const ConditionExpression = write.require.map((term) => termOf(term, at)).join(" AND ");
  const common = {
    TableName,
    ...(ConditionExpression !== "" && {
      ConditionExpression,
      ReturnValuesOnConditionCheckFailure: "ALL_OLD" as const,
    }),
    ...at.maps,
  };
  if (write.kind === "put") return { Put: { ...common, Item: toItem({ ...write.item, ...write.key }) } };
  const Key = toItem({ ...write.key });
  switch (write.kind) {
    case "update":
      return { Update: { ...common, Key, UpdateExpression } };
    case "delete":
      return { Delete: { ...common, Key } };
    case "check":
      return { ConditionCheck: { ...common, Key, ConditionExpression } };
  }
};

export const keyConditionOf = (query: Query, at: Placeholders): string => {
  const pk = `${at.path(["pk"])} = ${at.value(query.pk)}`;
  const sk = () => at.path(["sk"]);
  if (query.beginsWith !== undefined) return `${pk} AND begins_with(${sk()}, ${at.value(query.beginsWith)})`;
  if (query.from !== undefined && query.to !== undefined) {
    return `${pk} AND ${sk()} BETWEEN ${at.value(query.from)} AND ${at.value(query.to)}`;
  }
  if (query.from !== undefined) return `${pk} AND ${sk()} >= ${at.value(query.from)}`;
  if (query.to !== undefined) return `${pk} AND ${sk()} <= ${at.value(query.to)}`;
  return pk;
};

const options = { removeUndefinedValues: true } as const;

export const toItem = (item: Item): Record<string, AttributeValue> => marshall(item, options);

const toValue = (value: Value): AttributeValue => marshall({ value }, options).value as AttributeValue;

/** Collects the names and values of one request. Each name has one placeholder. */
export class Placeholders {
  readonly #names = new Map<string, string>();
  readonly #values: AttributeValue[] = [];

  path(path: Path): string {
    return path.map((name) => this.#name(name)).join(".");
  }

  value(value: Value): string {
    return `:${this.#values.push(toValue(value)) - 1}`;
  }

  #name(name: string): string {
    return this.#names.getOrInsert(name, `#${this.#names.size}`);
  }

  /** The two maps of the request. DynamoDB rejects empty ones. */
  get maps(): {
    ExpressionAttributeNames?: Record<string, string>;
    ExpressionAttributeValues?: Record<string, AttributeValue>;
  } {
    return {
      ...(this.#names.size > 0 && {
        ExpressionAttributeNames: Object.fromEntries(
          [...this.#names].map(([name, placeholder]) => [placeholder, name]),
        ),
      }),
      ...(this.#values.length > 0 && {
        ExpressionAttributeValues: Object.fromEntries(this.#values.map((value, i) => [`:${i}`, value])),
      }),
    };
  }
}

const termOf = (term: Condition, at: Placeholders): string => {
  switch (term.is) {
    case "equal":
      return `${at.path(term.path)} = ${at.value(term.value)}`;
    case "has":
      return `attribute_exists(${at.path(term.path)})`;
    case "lacks":
      return `attribute_not_exists(${at.path(term.path)})`;
    case "at-least":
      return `${at.path(term.path)} >= ${at.value(term.value)}`;
    case "lacks-or-at-most":
      return `(attribute_not_exists(${at.path(term.path)}) OR ${at.path(term.path)} <= ${at.value(term.value)})`;
  }
};

const updateOf = (change: AttributeUpdates, at: Placeholders): string => {
  const set = (change.set ?? []).map(([path, value]) => `${at.path(path)} = ${at.value(value)}`);
  const add = (change.add ?? []).map(([path, by]) => `${at.path(path)} ${at.value(by)}`);
  const remove = (change.remove ?? []).map((path) => at.path(path));
  const clause = (word: string, parts: readonly string[]): string =>
    parts.length === 0 ? "" : `${word} ${parts.join(", ")}`;
  return [clause("SET", set), clause("ADD", add), clause("REMOVE", remove)].filter((part) => part !== "").join(" ");
};
