/**
 * A copy of a database has production's jobs, timers and webhooks, and its data can be identical to that of a production which has moved.
 * So a store in PostgreSQL and each row of `cairn_databases` note their home, and a process runs jobs only if the database is its own.
 * If both have a name, the names must match. Otherwise, the database must be where it was. What is queued never counts.
 *
 * | after                                               | these differ from the home  | so it is     |
 * | --------------------------------------------------- | --------------------------- | ------------ |
 * | a dump, or logical replication                      | the table                   | elsewhere    |
 * | a template, or a dump of MySQL under another name   | the database's id and name  | elsewhere    |
 * | a snapshot, a clone, a branch, or a dump of MySQL   | the server and the address  | elsewhere    |
 * | a new name of the database                          | the database's name         | where it was |
 * | a restart, a failover at one address, or pg_upgrade | the server, and perhaps ids | where it was |
 * | a new host name or pooler                           | the address                 | where it was |
 *
 * A process notes what has changed in its own database, which can therefore go through any number of such steps. No process stores its
 * verdict, so a stray one can't stop production. Python's `_home.py` has the same rule.
 */
import { warnOnce } from "../warn.ts";

/** Where a process finds a table. */
export interface Place {
  /** Its OID. MySQL has none. */
  readonly table: string;
  readonly databaseId: string;
  readonly database: string;
  /** Changes with each start of the server. */
  readonly server: string;
  /** How this process reaches the server. An ORM may hide that. */
  readonly address: string | undefined;
}

export interface Home extends Omit<Place, "address"> {
  /** Those at which it has been reached, the newest last. */
  readonly addresses: readonly string[];
  /** The environment that the database belongs to. It gets one only at its creation, or from `cairn database`. */
  readonly name?: string;
  /** `cairn database adopt` has emptied it, and so doesn't do that again. */
  readonly isAdopted?: true;
  /** Only in a `barred` home: that of the adopted database. */
  readonly actual?: Home;
}

/** What a process belongs to. */
export interface Environment {
  readonly name: string | undefined;
  /** The name is from `CAIRN_ENVIRONMENT`, and not from a test runner. */
  readonly isGiven: boolean;
}

const MOST_ADDRESSES = 20;

/** Throws a `Failure` if the variables are wrong. */
export const readEnvironment = (
  variables: Readonly<Record<string, string | undefined>>,
  Failure: new (message: string) => Error = TypeError,
): Environment => {
  if (variables.CAIRN_IS_ORIGINAL && variables.CAIRN_IS_ORIGINAL !== "0") {
    throw new Failure(
      "CAIRN_IS_ORIGINAL has been removed: set CAIRN_ENVIRONMENT=production in its place, and with that, run `cairn database resume --database URL` once",
    );
  }
  const given = variables.CAIRN_ENVIRONMENT?.trim();
  if (!given) return { name: variables.NODE_ENV === "test" ? "test" : undefined, isGiven: false };
  if (/^[!-~]{1,100}$/.test(given)) return { name: given, isGiven: true };
  throw new Failure(`CAIRN_ENVIRONMENT must be 1 to 100 ASCII characters without spaces, not ${JSON.stringify(given)}`);
};

/** Why a process must run no jobs. Undefined if the database is its own. */
export const holdOf = (home: Home, place: Place, { name }: Environment): "copy" | "environment" | undefined => {
  if (home.name !== undefined && name !== undefined) return home.name === name ? undefined : "environment";
  return isElsewhere(home, place) ? "copy" : undefined;
};

export const isElsewhere = (home: Home, place: Place): boolean =>
  home.table !== place.table ||
  (home.databaseId !== place.databaseId && home.database !== place.database) ||
  (home.server !== place.server && isNewAddress(home, place.address));

const isNewAddress = ({ addresses }: Home, address: string | undefined): boolean =>
  address !== undefined && addresses.length > 0 && !addresses.includes(address);

/** The former addresses of a database that has moved may lead to another one. */
const addressesAt = (place: Place, former: Home | undefined): readonly string[] =>
  former === undefined || isElsewhere(former, place) ? [] : former.addresses;

/** What to note at this place. */
export const homeAt = (place: Place, former?: Home): Home => {
  const { address, ...rest } = place;
  const addresses = new Set(addressesAt(place, former).concat(address ?? []));
  return { ...former, ...rest, addresses: [...addresses].slice(-MOST_ADDRESSES) };
};

export const named = (home: Home, name: string | undefined): Home => (name === undefined ? home : { ...home, name });

/**
 * What a command notes. It may come through a tunnel, so the processes add their own addresses. It may also run in a pipeline whose
 * NODE_ENV is `test`, and that name would hold production.
 */
export const settledAt = (place: Place, former: Home | undefined, { name, isGiven }: Environment): Home =>
  named({ ...homeAt(place, former), addresses: addressesAt(place, former) }, isGiven ? name : undefined);

/** `cairn database adopt` writes this for the stores of the original. It has no name and matches no place, so the copy never uses them. */
export const barred = (actual: Home): Home => ({
  table: "none",
  databaseId: "",
  database: "",
  server: "",
  addresses: [],
  actual,
});

export const isBarred = (home: Home | undefined): boolean => home?.table === "none";

/** The home of the database itself, even if this row bars its store. */
export const actualHome = (home: Home | undefined): Home | undefined => (isBarred(home) ? home?.actual : home);

export const homeIn = (json: unknown): Home | undefined => (json ? JSON.parse(String(json)) : undefined);

/** A machine has several names for itself. A provider's projects may share a pooler, which tells them apart by `postgres.PROJECT`. */
export const addressOf = (host: unknown, port: unknown, user?: unknown): string | undefined => {
  if (typeof host !== "string") return undefined;
  const project = /\.([^.]+)$/.exec(String(user))?.[1];
  return `${/^(127\.0\.0\.1|::1)$/.test(host) ? "localhost" : host.toLowerCase()}:${port}${project ? `/${project}` : ""}`;
};

export const warnOfMove = ({ database, address }: Place, { name, isGiven }: Environment): void => {
  if (!isGiven) return;
  warnOnce(
    "CAIRN_DATABASE_MOVED",
    `the database "${database}" has moved${address ? ` to ${address}` : ""}, and its jobs run because its name is "${name}". Stop using the former one. After a restore, the jobs since the backup run again`,
  );
};

export const warnIfUnnamed = (home: Home, { isGiven }: Environment): void => {
  if (!isGiven || home.name !== undefined) return;
  warnOnce(
    "CAIRN_UNNAMED_DATABASE",
    `the database "${home.database}" has no name, so a move would stop its jobs: run \`cairn database resume --database URL\` once, with the CAIRN_ENVIRONMENT of this process`,
  );
};
