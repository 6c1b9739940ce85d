import type { Rows } from "../sql/connection.ts";
import type { Query } from "./marks.ts";
import { type Floor, newestOver, rowsOver } from "./outbox-floor.ts";

/** The first page usually has all that a hand-over takes. */
const FIRST_PAGE_ROWS = 1_000;
const PAGE_ROWS = 5_000;

interface Scan {
  /** A query for one row about the rows of `page`. */
  readonly summary: string;
  /** The summary's `$3` and so on. */
  readonly values?: readonly string[];
  /** Default: the newest row when the scan begins. */
  readonly upToId?: string | undefined;
  readonly floor?: Floor | undefined;
}

/** Summarizes the outbox page by page, in the order of its ids, so that no statement's work grows with the rows that wait. */
export async function* pagesOf(query: Query, table: string, scan: Scan): AsyncGenerator<Rows[number]> {
  let { upToId } = scan;
  for (let afterId: unknown = "0", size = FIRST_PAGE_ROWS; typeof afterId === "string"; size = PAGE_ROWS) {
    const choice = "where id > $1::text::bigint order by id";
    const rows = rowsOver(table, scan.floor, size, choice);
    // With a limit that it can see, and without statistics, PostgreSQL may sort the whole table.
    const [row = {}] = await query(
      `with bound as (select coalesce($2::text::bigint, (select max(id) from ${newestOver(table, scan.floor)})) as newest),
            page as (select * from (select id, queue, exchange, created_at, set_aside from ${rows}
                                    ${choice} limit (select ${size})) as scanned
                     where id <= (select newest from bound))
       select summary.*, newest::text, (select max(id)::text from page having count(*) = ${size}) as next
       from bound, (${scan.summary}) as summary`,
      [afterId, upToId ?? null, ...(scan.values ?? [])],
    );
    yield row;
    upToId = String(row.newest);
    afterId = row.next;
  }
}
