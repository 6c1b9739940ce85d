/** The statements by which the connections of an embedded store hand over an outbox that lies in the same database. */
import { bodyOf, type Work } from "../../coordinator/branch.ts";
import type { Connection } from "../../http/connection.ts";
import type { Moved, StoreSql } from "../../store-sql.ts";
import { PLACE } from "./place.ts";
import type { Sql } from "./sql.ts";
import type { Tables } from "./tables.ts";

/** For values without a dollar sign. */
export const inDollars = (value: unknown): string => `$$${value}$$`;

/** An SQL expression for all that the lock's row says. */
export const STAMP = "md5(concat(store_id, ' ', last_gtrid))";

/** Returns the store's connections if they lead to this very outbox, and their role may hand it over. */
export const storeBeside = async <Tx>(
  sql: Sql<Tx>,
  { outbox, outboxLock }: Tables,
  { storeSql }: Connection,
): Promise<StoreSql | undefined> => {
  if (storeSql === undefined || outbox.includes("$")) return undefined;
  const [own] = await sql.outside(
    `select md5(${PLACE}) as place, $1::text::regclass::oid::text as outbox, $2::text::regclass::oid::text as lock`,
    [outbox, outboxLock],
  );
  const [rows, lock] = [own?.outbox, own?.lock].map((oid) => `${inDollars(oid)}::oid`);
  const text = `select md5(${PLACE}) as place, count(*) = 2 as may from pg_class
    where oid in (${rows}, ${lock}) and has_schema_privilege(relnamespace, 'usage') and not row_security_active(oid)
      and has_table_privilege(oid, 'select') and has_table_privilege(oid, 'update') and has_table_privilege(${rows}, 'delete')`;
  // Two phases work without it.
  const found = await storeSql.read(text).catch(() => undefined);
  return found?.may === true && found.place === own?.place ? storeSql : undefined;
};

/**
 * Sends the messages and deletes their rows, if all of those still wait, and the lock's row is free and unchanged. So no hand-over in two
 * phases is running, and the caller has committed the branch of the last one. If a policy or a trigger keeps a row, the division fails
 * the statement: that row would be sent again.
 */
export const moveRows = (
  store: StoreSql,
  { outbox, outboxLock }: Tables,
  stamp: string,
  ids: readonly string[],
  work: Work,
): Promise<Moved> => {
  const count = `${inDollars(ids.length)}::int`;
  const isStored = "exists (select from stored)";
  return store.send(bodyOf(work), {
    claim: `held as (select from ${outboxLock} where id = 1 and ${STAMP} = ${inDollars(stamp)} for update skip locked),
      taken as (select id from ${outbox} where id = any (${inDollars(`{${ids}}`)}::bigint[]) and set_aside is null
                and exists (select from held) for update skip locked),
      claimed as (select from taken having count(*) = ${count})`,
    finish: `removed as (delete from ${outbox} where id = any (array(select id from taken)) and ${isStored} returning 1),
      noted as (update ${outboxLock} set last_gtrid = null where id = 1 and last_gtrid is not null and ${isStored}),
      finished as (select 1 / (count(*) = ${count} or not ${isStored})::int from removed)`,
  });
};
