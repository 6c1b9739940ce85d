/** The SQL that reads a row of the outbox. Any program may have written it, so no value may fail a statement. */
import { TOO_LARGE } from "../../outbox/rows.ts";
import { BYTES_PER_CALL } from "../../sending/limits.ts";
import { DESTINATION, literal } from "./tables.ts";

const TEXTS = { queue: "queue", exchange: "exchange", key: "routing_key", body: "body", options: "options::text" };

export const SIZE = [...Object.values(TEXTS), "bytes"]
  .map((one) => `coalesce(octet_length(${one})::bigint, 0)`)
  .join(" + ");

const IS_UTF8 = String.raw`^([\x01-\x7f]|([\xc2-\xdf]|\xe0[\xa0-\xbf]|\xed[\x80-\x9f]|([\xe1-\xec\xee\xef]|\xf0[\x90-\xbf]|\xf4[\x80-\x8f]|[\xf1-\xf3][\x80-\xbf])[\x80-\xbf])[\x80-\xbf])*\Z`;

/** The parts that depend on the database's encoding. */
export interface RowSql {
  /** Makes a value of the type json safe for `->>`. Two names may become equal by that, which only gives them a common order. */
  readable(json: string): string;
  /** The group in whose order a row has a place. A key is its default, but holds nothing back from a row that is set aside. */
  readonly group: string;
  readonly key: string;
  /** Makes the name of a lane safe to return. */
  printable(name: string): string;
  /** Selects each as a `Row`, with the column `aside`. */
  select(rows: string): string;
}

export const rowSqlFor = (encoding: string): RowSql => {
  const without = (json: string, pattern: string): string =>
    `regexp_replace(${json}::text, ${literal(pattern)}, ${literal("\\1")}, 'gi')::json`;
  // `->>` fails at a NUL, at half a surrogate pair, and at an escape for a character that the encoding lacks.
  const readable = (json: string): string =>
    encoding === "UTF8"
      ? `(case strpos(${json}::text, ${literal("\\u")}) when 0 then ${json}
          else ${without(json, String.raw`(\\\\|\\ud[89ab]..\\ud[c-f]..)|\\u(0000|d[89a-f]..)`)} end)`
      : without(json, String.raw`(\\\\|\\u00[2-7].)|\\u....|[^\x01-\x7f]`);
  // Only this encoding stores any bytes, and fails a statement that returns them.
  const isRaw = encoding === "SQL_ASCII";
  const printable = (name: string): string => (isRaw ? `regexp_replace(${name}, '[^ -~]', '_', 'g')` : name);
  const isBroken = isRaw ? `concat_ws(' ', ${Object.values(TEXTS).join()}) !~ ${literal(IS_UTF8)}` : "false";
  const fault = `case when ${SIZE} > ${BYTES_PER_CALL} then '${TOO_LARGE}' when ${isBroken} then 'its text is not valid UTF-8' end`;
  const content = Object.entries({ ...TEXTS, bytes: "encode(bytes, 'base64')" }).map(
    ([name, column]) => `case when fault is null then ${column} end as ${name}`,
  );
  // The search spares most rows the parsing of their options.
  const option = (name: string): string =>
    `case when options::text like '%"${name}"%' then ${readable("options")} ->> '${name}' end`;
  return {
    readable,
    printable,
    key: option("key"),
    group: `coalesce(${option("group")}, case when set_aside is null then ${option("key")} end)`,
    select: (rows) =>
      `select id::text, ${printable(DESTINATION)} as destination, ${content.join()}, fault, set_aside is not null as aside,
              (date_part('epoch', statement_timestamp()) - date_part('epoch', created_at))::text as age
       from (select *, ${fault} as fault from ${rows} offset 0) as checked`,
  };
};
