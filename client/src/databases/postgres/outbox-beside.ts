/** The statements by which the connections of an embedded store hand over an outbox that lies in the same database. */
import { bodyOf, type Work } from "../../coordinator/branch.ts";
import type { Connection } from "../../http/connection.ts";
import type { AskTick, Claim } from "../../outbox/port.ts";
import { idsOf } from "../../outbox/rows.ts";
import type { StoreSql } from "../../store-sql.ts";
import { type FloorKeeper, newestOver, type Quote } from "./outbox-floor.ts";
import { PLACE } from "./place.ts";
import type { Sql } from "./sql.ts";
import type { Tables } from "./tables.ts";

export const inDollars: Quote = (value) => `$$${value}$$`;

/** An SQL condition for a row that has one of the claim's ids: it is the row that was claimed. */
export const isFrom = ({ stamp }: Claim, quote: Quote): string =>
  `date_part('epoch', created_at) <= ${quote(stamp)}::float8`;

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
  const expressions = `usable as (select from pg_class
    where oid in (${rows}, ${lock}) and has_schema_privilege(relnamespace, 'usage') and not row_security_active(oid)
      and has_table_privilege(oid, 'select') and has_table_privilege(oid, 'update') and has_table_privilege(${rows}, 'delete'))`;
  // Two phases work without it.
  const place = await storeSql
    .run({ expressions, select: `select md5(${PLACE}) from usable having count(*) = 2` })
    .catch(() => {});
  return place === own?.place ? storeSql : undefined;
};

/** Lets the store's tick look for rows, so that an idle outbox needs no statement of its own. */
export const askTickOf =
  <Tx>(store: StoreSql, { outbox }: Tables, floors: FloorKeeper<Tx>): AskTick =>
  async (answer) => {
    const newest = newestOver(outbox, await floors.current(), inDollars);
    store.askNextTick(`(select max(id) from ${newest}) is not null`, answer);
  };

/**
 * Sends the messages and deletes their rows, if all of those still wait. If a policy or a trigger keeps a row, the division fails the
 * statement: that row would be sent again.
 */
export const moveRows = (store: StoreSql, { outbox }: Tables, claim: Claim, work: Work): Promise<boolean> => {
  const ids = idsOf(claim.rows);
  const count = `${inDollars(ids.length)}::int`;
  const isStored = "exists (select from stored)";
  const moving = store.send(bodyOf(work), {
    claim: `taken as (select id from ${outbox} where id = any (${inDollars(`{${ids}}`)}::bigint[]) and set_aside is null
                and ${isFrom(claim, inDollars)} for update skip locked),
      claimed as (select from taken having count(*) = ${count})`,
    finish: `removed as (delete from ${outbox} where id = any (array(select id from taken)) and ${isStored} returning 1),
      finished as (select 1 / (count(*) = ${count} or not ${isStored})::int from removed)`,
  });
  return moving.catch(() => false);
};
