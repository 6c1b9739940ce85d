/** SQL that finds the rows of a group in the outbox. */
import { EXPIRED } from "../../outbox/rows.ts";

/** The row is set aside, and its group waits for it. Null for a row that is not set aside. */
export const HOLDS_GROUP = `set_aside <> '${EXPIRED}'`;

/** PostgreSQL can't read each escape of JSON, so `->>` may fail on such a row. */
export const HAS_ESCAPE = "strpos(options::text, chr(92) || 'u') > 0";

export const isIn = (text: string, hexList: string): string =>
  `convert_to(${text}, 'UTF8') in (select decode(unnest(string_to_array(${hexList}::text, ',')), 'hex'))`;

/** A name may have a comma, a NUL, or a character that the database's encoding lacks. */
export const hexListOf = (names: readonly string[]): string =>
  [...new Set(names)].map((name) => Buffer.from(String(name)).toString("hex")).join();
