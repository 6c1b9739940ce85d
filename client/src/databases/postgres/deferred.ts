/**
 * A deferred constraint may wait for locks at the COMMIT, after a group's rows have got their place. So if the database
 * has any, a transaction checks them before it inserts those rows. The client notices the first one within 10 s.
 */

import type { Query } from "./marks.ts";

/** A migration may add a constraint while the process runs. */
const ASK_EVERY_MS = 10_000;

/** Knows whether a COMMIT may check constraints, and so wait for locks. Most databases have no such constraint, and save a statement. */
export class DeferredConstraints {
  #mayExist = true;
  #askAtMs = 0;

  /** Asks in the caller's transaction, which may have the pool's only connection. */
  async mayExist(query: Query): Promise<boolean> {
    if (performance.now() < this.#askAtMs) return this.#mayExist;
    this.#askAtMs = performance.now() + ASK_EVERY_MS;
    const holds = async (condition: string): Promise<boolean> =>
      (await query(`select ${condition} as holds`))[0]?.holds === true;
    // A role may have no access to the catalog, and a refusal would fail its transaction.
    this.#mayExist =
      !(await holds("has_table_privilege('pg_trigger', 'select')")) ||
      (await holds("exists (select from pg_trigger where tgdeferrable)"));
    return this.#mayExist;
  }
}
