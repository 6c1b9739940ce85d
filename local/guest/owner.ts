/**
 * A script that forgets `service` would embed a second store, and send its jobs where no worker looks. So `openCairn` first asks the
 * application's schema which store it belongs to. That is the owner of its outbox, which only a command changes. Until the outbox has
 * an owner, it is any store that the schema has been used with.
 */
import type { StoreStatus } from "../../client/src/api.ts";
import type { Cairn } from "../../client/src/cairn.ts";
import { homeIn, isBarred } from "../../client/src/coordinator/home.ts";
import type { Sql } from "../../client/src/databases/postgres/sql.ts";
import { isMissing, namesIn } from "../../client/src/databases/postgres/tables.ts";

interface Owner {
  refuseNewStore(): never;
  /** Rejects unless the schema belongs to the store of this service. */
  check(cairn: Cairn): Promise<void>;
}

/** Undefined if the schema belongs to no store yet. */
export async function readOwner<Tx>(sql: Sql<Tx>, schema: string): Promise<Owner | undefined> {
  const { outboxLock, databases } = namesIn(schema);
  const storesIn = async (table: string): Promise<unknown[]> =>
    (await isMissing(sql, table))
      ? []
      : (await sql.outside(`select store_id as id, to_jsonb(t) ->> 'home' as home from ${table} t`)).flatMap(
          ({ id, home }) => (isBarred(homeIn(home)) ? [] : [id]),
        );
  const ofOutbox = await storesIn(outboxLock);
  const owners = ofOutbox.length > 0 ? ofOutbox : await storesIn(databases);
  if (owners.length === 0) return undefined;
  const refuseNewStore = (): never => {
    throw new Error(
      `the schema "${schema}" belongs to another Cairn store (${owners.join(", ")}), whose workers would never see the jobs of this process. ` +
        "Pass the same service or table as your other processes do, or give a second store its own schema. If this database is a copy, " +
        "run `cairn database adopt --delete-jobs --database URL`. If that store is gone for good, " +
        "run `cairn start --database URL` for a moment, and with its address, `cairn database resume --database URL --url SERVICE`",
    );
  };
  return {
    refuseNewStore,
    async check(cairn) {
      const { storeId } = await cairn.connection.call<StoreStatus>("GET", "/store/status");
      if (owners.includes(storeId)) return;
      if (!sql.database.isEmbedded) refuseNewStore();
      // A PGlite has no other processes, and its former store has ended with `stop`.
      if (ofOutbox.length > 0) await sql.outside(`delete from ${outboxLock}`);
    },
  };
}

/** Refuses every store with this error. If the database can't be reached, the store's start fails first, and says why and what to do. */
export const unknownOwner = (error: unknown): Owner => ({
  refuseNewStore() {
    throw error;
  },
  check: () => Promise.reject(error),
});
