/**
 * A copy of a database has production's jobs, timers and webhooks, and nothing in its data says whether it is a staging system or a real
 * restore. So a store in PostgreSQL and each row of `cairn_databases` note their home. Elsewhere, they do no work until a person has
 * said which of the two it is.
 *
 * | after                                               | these differ from the home  | so it is     |
 * | --------------------------------------------------- | --------------------------- | ------------ |
 * | a dump, or logical replication                      | the table                   | a copy       |
 * | a template, or a dump of MySQL under another name   | the database's id and name  | a copy       |
 * | a snapshot, a clone, a branch, or a dump of MySQL   | the server and the address  | a copy       |
 * | a new name of the database                          | the database's name         | the original |
 * | a restart, a failover at one address, or pg_upgrade | the server, and perhaps ids | the original |
 * | a new host name or pooler                           | the address                 | the original |
 *
 * Each process notes what has changed, so the original can go through any number of such steps. Python's `_home.py` has the same rule.
 */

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
}

const MOST_ADDRESSES = 20;

export const isElsewhere = (home: Home, place: Place): boolean =>
  home.table !== place.table ||
  (home.databaseId !== place.databaseId && home.database !== place.database) ||
  (home.server !== place.server && home.addresses.length > 0 && !mayBeKnown(home, place.address));

const mayBeKnown = ({ addresses }: Home, address: string | undefined): boolean =>
  address === undefined || addresses.includes(address);

/** What to note at this place. Leave `former` out for a copy, whose addresses are those of its original. */
export const homeAt = ({ table, databaseId, database, server, address }: Place, former?: Home): Home => {
  const addresses = new Set([...(former?.addresses ?? []), ...(address === undefined ? [] : [address])]);
  return { table, databaseId, database, server, addresses: [...addresses].slice(-MOST_ADDRESSES) };
};

/** `cairn database adopt` writes this for the stores of the original, so that the copy never uses one of them. */
export const NOWHERE: string = JSON.stringify({
  table: "none",
  databaseId: "",
  database: "",
  server: "",
  addresses: [],
});

export const homeIn = (json: unknown): Home | undefined => (json ? JSON.parse(String(json)) : undefined);

/** The same for all tables of a database. */
export const idOfHome = ({ databaseId, server }: Home | Place): string => `${databaseId}-${server}`;

/** A machine has several names for itself. */
export const addressOf = (host: unknown, port: unknown): string | undefined => {
  if (typeof host !== "string") return undefined;
  return `${/^(127\.0\.0\.1|::1)$/.test(host) ? "localhost" : host.toLowerCase()}:${port}`;
};

/** Production may say so if its address changes with each failover. */
export const isDeclaredOriginal = (): boolean => {
  const value = process.env.CAIRN_IS_ORIGINAL || "0";
  if (value !== "0" && value !== "1") throw new TypeError(`CAIRN_IS_ORIGINAL must be 0 or 1, not "${value}"`);
  return value === "1";
};
