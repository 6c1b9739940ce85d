/**
 * A database may have a store, an application's tables, or both. Each of them notes its home, and is judged on its own, because a copy of
 * one schema may lie beside the original. See `client/src/coordinator/home.ts`.
 */
import { addressOf, isDeclaredOriginal } from "../../client/src/coordinator/home.ts";
import type { DatabaseUrl } from "../../local/database-url.ts";
import { dialects, type Pool } from "../../local/relay/databases.ts";
import { reasonsOf } from "../../local/relay/errors.ts";
import { StoreHome } from "../../local/storage/postgres/home.ts";
import { changeHold } from "../../shared/broker/restore/hold.ts";
import { formatKey, storeKey } from "../../shared/records/keys.ts";
import { readStore } from "../../shared/records/store.ts";
import { rowKeyOf } from "../../shared/store/postgres/rows.ts";
import { PostgresStore, tableIn } from "../../shared/store/postgres/store.ts";
import { inDatabase } from "../database.ts";
import { Failure } from "../failure.ts";
import { print } from "../output.ts";
import { databaseUrlOf } from "../relay/database-url.ts";
import { declare } from "../relay/repair.ts";
import { type SideOptions, withSides } from "../relay/sides.ts";
import { tableOf } from "../store/place.ts";
import { type AppTables, findAppTables, forgetHomes } from "./app-tables.ts";

export interface CopyOptions extends SideOptions {
  readonly table?: string;
  readonly force?: true;
}

interface Contents {
  readonly url: DatabaseUrl;
  readonly pool: Pool;
  readonly app: AppTables | undefined;
  readonly store?: StoreInside;
}

interface StoreInside {
  readonly id: string | null;
  readonly isCopy: boolean;
  settle(): Promise<void>;
  empty(): Promise<void>;
}

export async function resume(options: CopyOptions): Promise<void> {
  const needsService = await withContents(options, async ({ url, pool, app, store }) => {
    if (store?.id) await forgetHomes(pool, store.id);
    if (store?.isCopy) await store.settle();
    const usesOther = app !== undefined && app.owners.length > 0 && !app.owners.includes(String(store?.id));
    if (store !== undefined || !usesOther) print(`${url.shown} counts as the original.\n`);
    return usesOther;
  });
  if (needsService) await withSides(options, (sides) => declare(sides, "resume"));
}

export const adopt = ({ force, ...options }: CopyOptions): Promise<void> =>
  withContents(options, async ({ url, app, store }) => {
    if (isDeclaredOriginal()) {
      throw new Failure(["CAIRN_IS_ORIGINAL says that this is production: remove it from the settings of a copy"]);
    }
    const emptiesStore = store !== undefined && (force || store.isCopy);
    const emptiesApp = app !== undefined && (force || (app.isCopy ?? emptiesStore));
    if (!emptiesStore && !emptiesApp) {
      throw new Failure([
        `${url.shown} looks like no copy, or was adopted already, so nothing was deleted: check the URL. If it is a copy, add --force`,
      ]);
    }
    // In this order, the store stays held if the command is interrupted.
    if (emptiesApp) await app.empty(emptiesStore ? undefined : store?.id);
    if (emptiesStore) await store.empty();
    const emptied = [emptiesStore && "store", emptiesApp && "outbox"].filter(Boolean).join(" and the ");
    print(
      `${url.shown} is a database of its own, and the ${emptied} there ${emptiesStore && emptiesApp ? "are" : "is"} empty.\n`,
    );
    print("Restart the programs that use it, so that they declare their queues.\n");
  });

async function withContents<T>(options: CopyOptions, work: (contents: Contents) => Promise<T>): Promise<T> {
  const url = databaseUrlOf(options.database);
  const inspect = async (pool: Pool, address: string | undefined, store?: StoreInside): Promise<T> => {
    const app = await findAppTables(pool, url.kind, options.schema, address);
    if (app === undefined && store === undefined) {
      throw new Failure([`${url.shown} has no tables of Cairn: check the URL, --schema and --table`]);
    }
    return work({ url, pool, app, ...(store && { store }) });
  };
  let pool: Pool | undefined;
  try {
    const own = dialects[url.kind].poolFor(url.secret);
    pool = own;
    if (url.kind === "mysql") {
      const { hostname, port, searchParams } = new URL(url.secret);
      return await inspect(own, addressOf(searchParams.get("socketPath") || hostname, port || 3306));
    }
    const place = { url: url.secret, setting: "--database", table: tableOf(options.table) };
    return await inDatabase(place, async (connected) => {
      const { database, hasStore, newClient } = connected;
      const { host, port } = newClient();
      if (!hasStore) return inspect(own, addressOf(host, port));
      const table = tableIn(database);
      const [home, store] = [new StoreHome(table, connected, () => {}, true), new PostgresStore(table)];
      return inspect(own, addressOf(host, port), {
        id: readStore(await store.read(storeKey)).storeId,
        isCopy: await home.looksLikeCopy(),
        settle: () => home.settleHere(),
        async empty() {
          // Not through the store's own connections, whose statements have a time limit.
          await own.rows(`delete from ${database.schema}.commands;
            delete from ${database.schema}.records where pk <> decode('${rowKeyOf(formatKey).pk}', 'hex')`);
          await changeHold(store, undefined, Date.now());
          await home.settleHere();
        },
      });
    });
  } catch (error) {
    throw error instanceof Failure ? error : new Failure(reasonsOf(error, url.kind));
  } finally {
    await pool?.end();
  }
}
