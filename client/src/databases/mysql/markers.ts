import { newGtrid } from "../../coordinator/branch.ts";
import type { Query } from "./pool.ts";
import { deleteByKeys, listOf, literal } from "./text.ts";

/** The marks of one transaction. Each is a row among the commit records, which a rollback removes as it would any other. */
export class Markers {
  readonly #table: string;
  readonly #keys = new Map<number, string>();

  constructor(table: string) {
    this.#table = table;
  }

  insert(mark: number, query: Query): Promise<unknown> {
    const key = newGtrid("mark-");
    this.#keys.set(mark, key);
    return query(`insert into ${this.#table} (gtrid, outcome) values (${literal(key)}, 'mark')`);
  }

  /** Whether the mark's row still exists. A plain read would take the transaction's snapshot before the application does. */
  async has(mark: number, query: Query): Promise<boolean> {
    const key = literal(String(this.#keys.get(mark)));
    return (await query(`select gtrid from ${this.#table} where gtrid = ${key} limit 1 for update`)).rows.length > 0;
  }

  /** Deletes the rows, and returns the marks that still had one. */
  async remove(query: Query): Promise<readonly number[]> {
    const keys = [...this.#keys.values()];
    if (keys.length === 0) return [];
    const { rows } = await query(
      `select gtrid from ${this.#table} where gtrid in (${listOf(keys)}) limit ${keys.length}`,
    );
    const found = new Set(rows.map(({ gtrid }) => String(gtrid)));
    if (found.size > 0) await query(deleteByKeys(this.#table, "gtrid", [...found]));
    return [...this.#keys].flatMap(([mark, key]) => (found.has(key) ? [mark] : []));
  }
}
