/**
 * A database may have a store, an application's tables, or both. Each of them notes its home, and is judged on its own, because a copy of
 * one schema may lie beside the original. See `client/src/coordinator/home.ts`.
 */
import type { StoreStatus } from "../../client/src/api.ts";
import {
  addressOf,
  type Environment,
  type Home,
  holdOf,
  isElsewhere,
  named,
  readEnvironment,
  settledAt,
} from "../../client/src/coordinator/home.ts";
import { dialects, type Pool } from "../../local/relay/databases.ts";
import { reasonsOf } from "../../local/relay/errors.ts";
import type { Connected } from "../../local/storage/postgres/connect.ts";
import { locateStore } from "../../local/storage/postgres/home.ts";
import { changeHold } from "../../shared/broker/restore/hold.ts";
import { formatKey, storeKey } from "../../shared/records/keys.ts";
import { readStore } from "../../shared/records/store.ts";
import { rowKeyOf } from "../../shared/store/postgres/rows.ts";
import { PostgresStore, tableIn } from "../../shared/store/postgres/store.ts";
import { inDatabase } from "../database.ts";
import { Failure } from "../failure.ts";
import { print } from "../output.ts";
import { databaseUrlOf } from "../relay/database-url.ts";
import { open, printStatus } from "../relay/repair.ts";
import { type SideOptions, withSides } from "../relay/sides.ts";
import { tableOf } from "../store/place.ts";
import { type AppTables, findAppTables, type Part, schemasWithHome } from "./app-tables.ts";

export interface CopyOptions extends SideOptions {
  readonly table?: string;
  readonly force?: true;
  readonly deleteJobs?: true;
}

interface Contents {
  /** The database, for people. */
  readonly shown: string;
  readonly environment: Environment;
  readonly pool: Pool;
  readonly app: AppTables | undefined;
  readonly store: (Part & { readonly id: string | null }) | undefined;
  appIn(schema: string | undefined): Promise<AppTables | undefined>;
}

export const resume = (options: CopyOptions): Promise<void> =>
  withContents(options, async ({ shown, environment, pool, app, store, appIn }) => {
    const usesStore = (one?: AppTables): boolean => one?.owners.includes(String(store?.id)) === true;
    const usesOther = app !== undefined && app.owners.length > 0 && !usesStore(app);
    // These schemas were restored together with the store, so none of their rows can have been sent.
    const beside = store ? (await Promise.all((await schemasWithHome(pool)).map(appIn))).filter(usesStore) : [];
    for (const part of [usesOther ? undefined : app, ...beside, store])
      await part?.settle(settledAt(part.place, part.home, environment));
    const given = environment.isGiven ? environment.name : undefined;
    const done = `${shown} counts as the original${nameText(given, (app?.home ?? store?.home)?.name)}.\n`;
    if (app === undefined || (!usesOther && options.url === undefined)) return print(done);
    await withSides(options, async (sides) => {
      // A shell's CAIRN_URL, or the default, may be the service of staging or of a laptop, which would get production's outbox.
      const { storeId } = await sides.cairn.connection.call<StoreStatus>("GET", "/store/status");
      if (options.url === undefined && !app.owners.includes(storeId)) {
        throw new Failure([
          `${shown} uses another Cairn store than that of ${sides.serviceUrl}: check CAIRN_URL. To move to this service without the former jobs, name it with --url`,
        ]);
      }
      const db = await open(sides, false);
      await db.takeAsOwn();
      // That client has noted the command's own address, at which a copy would later pass for the original.
      await (await appIn(options.schema))?.settle(settledAt(app.place, app.home, environment));
      print(done);
      await printStatus(db, false);
    });
  });

export const adopt = ({ force, deleteJobs, ...options }: CopyOptions): Promise<void> =>
  withContents(options, async ({ shown, environment, app, store }) => {
    const isCopy = ({ home, place }: Part): boolean => {
      if (force) return !(home?.isAdopted && environment.isGiven && home.name === environment.name);
      return home !== undefined && isElsewhere(home, place) && holdOf(home, place, environment) !== undefined;
    };
    const emptiesStore = store !== undefined && isCopy(store);
    const emptiesApp = app !== undefined && (isCopy(app) || (app.home === undefined && emptiesStore));
    // In this order, the store stays held if the command is interrupted.
    const copies: readonly Part[] = [...(emptiesApp ? [app] : []), ...(emptiesStore ? [store] : [])];
    if (copies.length === 0) return confirmAdopted(shown, [app ?? [], store ?? []].flat(), environment);
    const contents = (await Promise.all(copies.map((part) => part.describe()))).join(", and ");
    if (!deleteJobs) {
      throw new Failure([
        `in ${shown}, this would delete ${contents}`,
        "If the database is for staging or tests, add --delete-jobs. If it replaces the original, run `cairn database resume` instead",
      ]);
    }
    for (const part of copies) {
      const home = named({ ...settledAt(part.place, undefined, environment), isAdopted: true }, environment.name);
      await part.empty(home, emptiesStore ? undefined : store?.id);
    }
    print(`${shown} is a database of its own${nameText(environment.name)}. Deleted: ${contents}.\n`);
    print("Restart the programs that use it, so that they declare their queues.\n");
  });

/** A copy at its original's address looks like the original. So only an earlier `adopt` proves that it has none of its jobs. */
async function confirmAdopted(shown: string, parts: readonly Part[], environment: Environment): Promise<void> {
  const other = parts.find(({ home, place }) => home && holdOf(home, place, environment))?.home;
  if (other !== undefined || !parts.some(({ home }) => home?.isAdopted)) {
    const state = other ? `belongs to the environment "${other.name}", and has not moved` : "looks like the original";
    throw new Failure([
      `${shown} ${state}, so nothing was deleted: check the URL and CAIRN_ENVIRONMENT. If it is a copy, add --force`,
    ]);
  }
  for (const { home, place, settle } of parts) if (home?.isAdopted) await settle(settledAt(place, home, environment));
  print(`${shown} was adopted already, so nothing was deleted.\n`);
}

function nameText(name: string | undefined, former?: string): string {
  if ((name ?? former) === undefined) return ", without a name";
  return `, with the name "${name ?? former}"${name && former && name !== former ? ` in place of "${former}"` : ""}`;
}

async function withContents<T>(options: CopyOptions, work: (contents: Contents) => Promise<T>): Promise<T> {
  const { kind, secret, shown } = databaseUrlOf(options.database);
  try {
    const environment = readEnvironment(process.env);
    const pool = dialects[kind].poolFor(secret);
    const inspect = async (address: string | undefined, store?: Contents["store"]): Promise<T> => {
      const appIn = (schema: string | undefined): Promise<AppTables | undefined> =>
        findAppTables(pool, kind, schema, address);
      const app = await appIn(options.schema);
      if (app === undefined && store === undefined) {
        throw new Failure([
          `${shown} has no data of Cairn: check the URL, --schema and --table. A copy without that data needs no command`,
        ]);
      }
      return work({ shown, environment, pool, app, store, appIn });
    };
    await using _ = { [Symbol.asyncDispose]: pool.end };
    if (kind === "mysql") {
      const { hostname, port, searchParams } = new URL(secret);
      return await inspect(addressOf(searchParams.get("socketPath") || hostname, port || 3306));
    }
    return await inDatabase(
      { url: secret, setting: "--database", table: tableOf(options.table) },
      async (connected) => {
        const { host, port, user } = connected.newClient();
        return inspect(addressOf(host, port, user), connected.hasStore ? await findStore(connected, pool) : undefined);
      },
    );
  } catch (error) {
    throw error instanceof Failure ? error : new Failure(reasonsOf(error, kind));
  }
}

async function findStore(connected: Connected, pool: Pool): Promise<Contents["store"]> {
  const { schema } = connected.database;
  const table = tableIn(connected.database);
  const store = new PostgresStore(table);
  const located = await locateStore(table, connected);
  const settle = async (home: Home): Promise<void> => {
    if ((await (await locateStore(table, connected))?.note(home)) === false) await settle(home);
  };
  return (
    located && {
      ...located,
      id: readStore(await store.read(storeKey)).storeId,
      describe: async () => `all queues, jobs, timers and subscriptions in ${schema}`,
      settle,
      async empty(home) {
        // Not through the store's own connections, whose statements have a time limit.
        await pool.rows(`delete from ${schema}.commands;
        delete from ${schema}.records where pk <> decode('${rowKeyOf(formatKey).pk}', 'hex')`);
        await changeHold(store, undefined, Date.now());
        await settle(home);
      },
    }
  );
}
