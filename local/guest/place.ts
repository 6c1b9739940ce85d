/** Finds out from the argument of `embedCairn` where the store belongs. */
import type { AppPool } from "../storage/postgres/guest.ts";

export type Caller = "embedCairn" | "openCairn";

export interface Place {
  /** Undefined for a PGlite, whose store is in memory. */
  readonly pool?: AppPool;
  /** Places with the same one share their services. */
  readonly identity: unknown;
  hasEnded(): boolean;
}

interface Pglite {
  readonly waitReady: Promise<void>;
  readonly closed: boolean;
  readonly dataDir?: string;
  readonly fs?: { readonly dataDir?: string };
}

/** `database` is a pool, a PGlite, or an adapter on top of either. Throws a TypeError for anything else. */
export async function placeOf(caller: Caller, database: unknown): Promise<Place> {
  const { pool = database, pglite = database } = Object(database);
  const place = isPool(pool)
    ? inPool(caller, pool)
    : isPglite(pglite)
      ? await inPglite(caller, pglite)
      : refuse(caller, database);
  if (place.hasEnded()) throw new TypeError(`${caller} needs an open database, but this one has ended: make a new one`);
  return place;
}

const isPool = (given: unknown): given is AppPool =>
  typeof Object(given).Client === "function" && "options" in Object(given);

const isPglite = (given: unknown): given is Pglite => typeof Object(given).execProtocol === "function";

function inPool(caller: Caller, pool: AppPool): Place {
  // A client resolves the URL and the variables. It opens no connection.
  const { host, port, database, user, password, connection } = new pool.Client(pool.options);
  if (connection === undefined) {
    throw new TypeError(`${caller} can't use pg.native: pass a new pg.Pool() with the same settings`);
  }
  const { options, stream } = pool.options;
  // While a password changes, only one of two pools can connect, and nothing says which. So each gets its own service.
  const settings = JSON.stringify([host, port, database, user, password, options]);
  // With a stream of its own, such as a connector of a cloud makes, the settings don't say where a pool leads.
  const identity = stream === undefined ? settings : pool;
  return { pool, identity, hasEnded: () => pool.ended === true };
}

async function inPglite(caller: Caller, pglite: Pglite): Promise<Place> {
  await pglite.waitReady;
  if (!/^(memory:\/\/|$)/.test(pglite.dataDir ?? pglite.fs?.dataDir ?? "")) {
    throw new TypeError(
      `${caller} can't keep jobs in the folder of a PGlite, so its rows would outlive their jobs: use new PGlite() without a folder, a PostgreSQL server, or cairn start`,
    );
  }
  return { identity: pglite, hasEnded: () => pglite.closed };
}

function refuse(caller: Caller, database: unknown): never {
  const newPool = "new pg.Pool({ connectionString })";
  const ownPool = caller === "openCairn" ? `the option { direct: ${newPool} }` : newPool;
  // The URL is not quoted, because it may have a password.
  if (typeof database === "string") throw new TypeError(`${caller} needs a pool of pg, not a URL: pass ${ownPool}`);
  if (database instanceof Promise) throw new TypeError(`${caller} needs a pool of pg, not a promise: await it first`);
  throw new TypeError(
    `${caller} needs a pool of pg, a PGlite, or an adapter that knows its pool. If your driver or ORM has none, install pg, and pass ${ownPool}, which opens no connection itself. For MySQL and DynamoDB, use cairn start. For a test's transaction, call testCairn of cairn-server/testing`,
  );
}
