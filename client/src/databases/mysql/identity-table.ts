import type { IdentityTable } from "../../coordinator/identity.ts";
import type { Origins } from "./origins.ts";
import type { OutboxTable } from "./outbox-table.ts";
import type { Query } from "./pool.ts";
import type { Sql } from "./sql.ts";
import type { Tables } from "./tables.ts";
import { literal } from "./text.ts";

export const identityTableOf = (
  sql: Sql,
  { names: { databases } }: Tables,
  outbox: OutboxTable,
  origins: Origins,
): IdentityTable => {
  const update = (id: string, change: string, before?: (query: Query) => Promise<void>): Promise<boolean> =>
    sql.own(async (query) => {
      await before?.(query);
      return (await query(`update ${databases} set ${change} where id = ${literal(id)}`)).affectedRows > 0;
    });
  return {
    keepsLog: true,
    read: (storeId, newId) =>
      sql.own(async (query) => {
        await query(
          `insert into ${databases} (store_id, id) values (${literal(storeId)}, ${literal(newId)}) on duplicate key update turn = turn`,
        );
        const [row] = (await query(`select id, turn from ${databases} where store_id = ${literal(storeId)}`)).rows;
        return { id: String(row?.id), turn: Number(row?.turn) };
      }),
    register: (storeId) => origins.register(storeId),
    takeTurn: (id) => update(id, "turn = turn + 1"),
    adopt: (storeId, id, newId) =>
      update(id, `id = ${literal(newId)}, turn = 0`, (query) => outbox.restart(query, storeId, "copy")),
    resume: (storeId, id, turn) =>
      update(id, `turn = greatest(turn, ${turn})`, (query) => outbox.restart(query, storeId, "original")),
  };
};
