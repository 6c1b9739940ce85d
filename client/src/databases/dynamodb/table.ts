import { createHash } from "node:crypto";
import type { DescribeTableOutput } from "@aws-sdk/client-dynamodb";
import { unawaited } from "../../callbacks.ts";
import { messageOf } from "../../errors.ts";
import type { Passed } from "../../passed.ts";
import { DATABASE_ID } from "../../xid-format.ts";
import type { Attributes } from "./inputs.ts";
import type { Sdk } from "./sdk.ts";

export interface TableOptions {
  /** The name of the table that gets the commit records. Writes go there unless they name another. */
  readonly table: string;
  /** The key of a transaction's commit record. Default: `cairn#<gtrid>` as partition and sort key; 0 as a numeric sort key. */
  readonly key?: (gtrid: string) => Readonly<Record<string, string | number>>;
  /** The table's TTL attribute, by which DynamoDB deletes old commit records. Default: "expiresAt". */
  readonly ttlAttribute?: string;
  /** For a table that replaces another, as after a restore: the first 16 digits of the other's gtrids. Default: a hash of the table's ARN, its id and `key`. */
  readonly prefix?: string;
}

/** The table with the commit records. */
export interface Table {
  readonly name: string;
  readonly keyNames: readonly string[];
  readonly ttlAttribute: string;
  /** Begins each gtrid. A copy of the table, or a program that looks for records under other keys, has another, and decides nothing. */
  readonly prefix: string;
  keyOf(gtrid: string): Attributes;
}

const SAMPLE_GTRID = "0123456789abcdef0123456789abcdef01234567";

export const openTable = async (sdk: Sdk, options: Passed<TableOptions>): Promise<Table> => {
  const { table: name, key, ttlAttribute = "expiresAt", prefix } = options ?? {};
  if (typeof name !== "string" || name === "") {
    throw new TypeError(`withDynamo needs the name of a table, as in { table: "shop" }, not ${JSON.stringify(name)}`);
  }
  if (prefix !== undefined && !DATABASE_ID.test(prefix)) {
    throw new TypeError(`prefix must be the first 16 hexadecimal digits of a gtrid, not ${JSON.stringify(prefix)}`);
  }
  const { Table = {} } = await sdk.call<DescribeTableOutput>("DescribeTable", { TableName: name }).catch((cause) => {
    const advice = "check its name and region, and allow dynamodb:DescribeTable";
    throw new Error(`table ${name} can't be described (${messageOf(cause)}): ${advice}`, { cause });
  });
  const { KeySchema = [], AttributeDefinitions = [], TableId, TableArn } = Table;
  const keyNames = KeySchema.map(({ AttributeName }) => String(AttributeName));
  if (typeof ttlAttribute !== "string" || ["", ...keyNames].includes(ttlAttribute)) {
    throw new TypeError(`ttlAttribute must name an attribute outside the key, not ${JSON.stringify(ttlAttribute)}`);
  }
  const valuesOf = (gtrid: string): readonly (readonly [name: string, type: string, value: string])[] =>
    keyNames.map((attribute) => {
      const type = AttributeDefinitions.find(({ AttributeName }) => AttributeName === attribute)?.AttributeType ?? "S";
      const usual = type === "N" ? 0 : `cairn#${gtrid}`;
      const value = key === undefined ? usual : typeof key === "function" && unawaited(key(gtrid))?.[attribute];
      if (typeof value === typeof usual) return [attribute, type, String(value)];
      throw new TypeError(`key must be a function that returns ${attribute} as a ${typeof usual}, for table ${name}`);
    });
  const sample = JSON.stringify(valuesOf(SAMPLE_GTRID));
  if (!sample.includes(SAMPLE_GTRID) || sample !== JSON.stringify(valuesOf(SAMPLE_GTRID))) {
    throw new TypeError(
      key === undefined
        ? `the key of table ${name} has only numbers: keep the commit records in another table, and name this one in your writes`
        : "the key of a commit record must contain the whole gtrid, and depend on nothing else",
    );
  }
  return {
    name,
    keyNames,
    ttlAttribute,
    prefix: prefix ?? createHash("sha256").update(`${TableArn} ${TableId} ${sample}`).digest("hex").slice(0, 16),
    keyOf: (gtrid) =>
      Object.fromEntries(
        valuesOf(gtrid).map(([attribute, type, value]) => [
          attribute,
          { [type]: type === "B" ? Buffer.from(value) : value },
        ]),
      ),
  };
};
