/** The timeouts that the manual tells everyone to set. Tests read them from its example, so that they always try the present advice. */
import { readFileSync } from "node:fs";
import { join } from "node:path";

/** In ms, under the names that `pg.Pool` takes. */
export interface Timeouts {
  readonly query_timeout: number;
  readonly statement_timeout: number;
  readonly idle_in_transaction_session_timeout: number;
}

const PAGE = "docs/operations/postgresql.md";
const page = readFileSync(join(import.meta.dirname, "../..", PAGE), "utf8");
const section = /^### Set three timeouts$(.*?)^#/ms.exec(page)?.[1] ?? "";

/** The example's statements for the server, for another role. */
export const advisedSqlFor = (role: string): string => find(/```sql\n(.*?)```/s).replaceAll(/\bshop\b/g, role);

/** With `scaledTo`, that timeout has the given value, and the others keep their ratios to it. */
export function advisedTimeouts(scaledTo?: readonly [name: keyof Timeouts, ms: number]): Timeouts {
  const ofRole = (name: string): number => 1_000 * Number(find(new RegExp(`set ${name} = '(\\d+)s';`)));
  const advised: Timeouts = {
    query_timeout: Number(find(/new pg\.Pool\(\{ query_timeout: ([\d_]+) \}\)/).replaceAll("_", "")),
    statement_timeout: ofRole("statement_timeout"),
    idle_in_transaction_session_timeout: ofRole("idle_in_transaction_session_timeout"),
  };
  const factor = scaledTo === undefined ? 1 : scaledTo[1] / advised[scaledTo[0]];
  return {
    query_timeout: Math.round(factor * advised.query_timeout),
    statement_timeout: Math.round(factor * advised.statement_timeout),
    idle_in_transaction_session_timeout: Math.round(factor * advised.idle_in_transaction_session_timeout),
  };
}

function find(pattern: RegExp): string {
  const found = pattern.exec(section)?.[1];
  if (found === undefined) throw new Error(`the timeouts' example in ${PAGE} has no ${pattern}: adapt this helper`);
  return found;
}
