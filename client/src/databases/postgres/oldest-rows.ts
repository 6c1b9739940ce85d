import { COUNTED_ROWS, type OldestRows } from "../../outbox/heartbeat.ts";
import type { Query } from "./marks.ts";
import { type Floor, rowsOver } from "./outbox-floor.ts";
import type { Tables } from "./tables.ts";

/** The statement of a heartbeat. With a limit that it can see, and without statistics, PostgreSQL may sort the whole table. */
export const countOldestRows = async (
  query: Query,
  { schema, outbox }: Tables,
  floor: Floor | undefined,
): Promise<OldestRows> => {
  const [row = {}] = await query(
    `select concat_ws('.', current_database(), nullif((parse_ident($1::text))[1], 'public')) as name,
            (count(*) - count(set_aside))::text as waiting, count(set_aside)::text as aside,
            (date_part('epoch', clock_timestamp()) - date_part('epoch', min(created_at) filter (where set_aside is null)))::text as age
     from (select created_at, set_aside from ${rowsOver(outbox, floor, COUNTED_ROWS)}
           order by id limit (select ${COUNTED_ROWS})) as oldest`,
    [schema],
  );
  const { name, waiting, aside, age } = row;
  return { name: String(name), waiting: Number(waiting), setAside: Number(aside), oldestAgeSeconds: Number(age) };
};
