/** From a URL to a database that can keep a store. No error shows a password. */
import type { Client, ClientConfig } from "pg";
import { NewerFormat } from "../../../shared/domain/format.ts";
import { Outage } from "../../../shared/domain/refusal.ts";
import { isStoreMissing, sqlStateOf } from "../../../shared/store/postgres/availability.ts";
import { Database } from "../../../shared/store/postgres/database.ts";
import { CONNECT_MS } from "../../../shared/store/postgres/pool.ts";
import { findDropped, LAYOUT, readLayout, tablesSql } from "../../../shared/store/postgres/schema.ts";
import { pgOptionsOf, tlsAdviceFor } from "../../database-tls.ts";
import { parseDatabaseUrl } from "../../database-url.ts";
import { loadDriver } from "../../driver.ts";
import { oneLine, StartFailure } from "../../start-failure.ts";
import { type AppPool, clientLike } from "./guest.ts";
import { mayWaitInPooler, SHARED_POOL } from "./pooler.ts";

export interface DatabasePlace {
  /** A function returns an application's current pool, for its driver, its settings and its hooks. The store uses none of its connections. */
  readonly url: string | (() => AppPool);
  /** Where the URL is from, for errors. */
  readonly setting: string;
  readonly table: string;
  /** A service starts even if the server has `fsync=off`. */
  readonly allowFsyncOff?: boolean;
  /** With a URL: how many connections the pool has while no statement hangs. Default: all that it may have. */
  readonly usualConnections?: number;
  /** The service leaves expired records to the store's other services. */
  readonly keepsExpired?: boolean;
  /** Throws to prevent a new store. A migration may have created its tables. */
  readonly beforeCreating?: ((hasTables: boolean) => void) | undefined;
}

export interface Connected {
  readonly database: Database;
  /** The schema and the database, for people. */
  readonly shown: string;
  readonly hasStore: boolean;
  /** A connection outside the pool. */
  readonly newClient: () => Client;
}

const config: ClientConfig = {
  fallback_application_name: "cairn",
  connectionTimeoutMillis: CONNECT_MS,
  query_timeout: 10_000,
  keepAlive: true,
  keepAliveInitialDelayMillis: 10_000,
};

/** A timer that is set to "for ever" would fire at once. */
const LONGEST_CONNECT_MS = 3_600_000;

export const INSUFFICIENT_PRIVILEGE = "42501";

/** Runs `prepare` on a database that can keep the promises. Throws `StartFailure`, and has then closed the database. */
export async function connect<T>(place: DatabasePlace, prepare: (connected: Connected) => Promise<T>): Promise<T> {
  const schema = schemaOf(place.table);
  const { name, newClient, usualConnections, connectMs } = isGuest(place) ? likePool(place.url) : fromUrl(place);
  // The pool has a time limit of its own.
  const database = new Database(() => newClient({ query_timeout: 0 }), schema, usualConnections, connectMs);
  const shown = `the schema ${schema} of ${name}`;
  let role: string | undefined;
  try {
    role = await checkServer(database, shown);
    const dropped = await findDropped(database, (sql) => database.read(sql));
    if (dropped.length > 0) {
      throw new StartFailure(`cannot use ${shown}: it lacks ${dropped.join(", ")}. ${adviceOnDrop(database.schema)}`);
    }
    const layout = await readLayout(database, (sql) => database.read(sql));
    if (layout !== undefined && layout !== LAYOUT) {
      throw new StartFailure(`a newer version of Cairn has changed ${shown}: use that version`);
    }
    if (layout === undefined && place.beforeCreating !== undefined) {
      const [[found] = []] = await database.read(`SELECT to_regclass($$${database.schema}.store$$)`);
      // A service that ran while all tables were truncated has gone on with a store, which lacks only its layout.
      const records = found ? await database.read(`SELECT 1 FROM ${database.schema}.records LIMIT 1`) : [];
      if (records.length === 0) place.beforeCreating(Boolean(found));
    }
    return await prepare({ database, shown, hasStore: layout !== undefined, newClient });
  } catch (error) {
    await database.close();
    if (error instanceof NewerFormat) throw new StartFailure(`cannot use ${shown}: ${error.message}`);
    if (!(error instanceof Outage)) throw error;
    throw new StartFailure(`cannot use ${shown}: ${reasonOf(error)}. ${adviceFor(error, database, role)}`);
  }
}

export const isGuest = (place: DatabasePlace): place is DatabasePlace & { readonly url: () => AppPool } =>
  typeof place.url === "function";

interface Server {
  /** For people. */
  readonly name: string;
  readonly usualConnections?: number | undefined;
  readonly connectMs?: number;
  newClient(own?: ClientConfig): Client;
}

function fromUrl(place: DatabasePlace): Server {
  const wrong = (rule: string): Error => new StartFailure(`${place.setting} must ${rule}`);
  const url = parseDatabaseUrl(String(place.url), ["postgres"], wrong);
  const missing = (needed: string): Error => new StartFailure(`${place.setting} needs ${needed}`);
  const pg = loadDriver<typeof import("pg")>("pg", missing, "PostgreSQL");
  const options = { ...config, ...pgOptionsOf(url.secret) };
  return {
    name: url.shown,
    usualConnections: place.usualConnections,
    newClient: (own) => new pg.Client({ ...options, ...own }),
  };
}

/** Each instance of an application has such a store, so it makes do with one connection for writes and one for reads. */
export function likePool(pool: () => AppPool): Server {
  // A paused database needs time to wake up. A short limit is rather meant for the requests that wait for a full pool.
  const allowedMs = Number(pool().options.connectionTimeoutMillis) || 0;
  const connectMs = Math.min(Math.max(allowedMs, CONNECT_MS), LONGEST_CONNECT_MS);
  const newClient = (own?: ClientConfig): Client =>
    clientLike(pool(), { ...config, connectionTimeoutMillis: connectMs, ...own });
  const { database, host, port } = newClient();
  return { name: `the database ${database} at ${host}:${port}`, usualConnections: 2, connectMs, newClient };
}

/** What the driver has said. If a host has several addresses, Node's error has only a code. */
export const reasonOf = ({ cause }: Pick<Outage, "cause">): string =>
  oneLine((cause as Error | undefined)?.message || sqlStateOf({ cause }) || cause);

/** A sentence that says what to do, if waiting won't end the outage. */
export function cureFor(outage: Outage, schema: string): string | undefined {
  if (isStoreMissing(outage)) return adviceOnDrop(schema);
  return tlsAdviceFor("postgres", reasonOf(outage))?.replace(/^./, (first) => first.toUpperCase());
}

const adviceOnDrop = (schema: string): string =>
  `Cairn's tables are missing, with their messages. Restore the database from a backup. To begin with an empty store instead, stop all services, run DROP SCHEMA IF EXISTS ${schema} CASCADE, and start them. If drizzle-kit has dropped the tables, set its schemaFilter to the application's own schemas`;

/** Returns the role, quoted. */
async function checkServer(database: Database, shown: string): Promise<string> {
  const [[role, readOnly] = []] = await database.read(
    "SELECT quote_ident(current_user), current_setting('default_transaction_read_only')",
  );
  if (readOnly === "on") {
    throw new StartFailure(`cannot use ${shown}: it is read-only. Turn default_transaction_read_only off`);
  }
  return String(role);
}

function adviceFor(outage: Outage, { schema }: Database, role: string | undefined): string {
  if (sqlStateOf(outage) === "0A000") return "The server is a standby: name the primary";
  if (mayWaitInPooler(outage))
    return `Check that the server takes writes, and that any pooler before it has a free connection. ${SHARED_POOL}`;
  if (sqlStateOf(outage) !== INSUFFICIENT_PRIVILEGE || role === undefined) {
    return cureFor(outage, schema) ?? "Check the URL, and that the server runs and takes writes";
  }
  return `Let an administrator run this, without what exists already:
CREATE SCHEMA IF NOT EXISTS ${schema};
${tablesSql(schema)}
GRANT USAGE ON SCHEMA ${schema} TO ${role};
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA ${schema} TO ${role};
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA ${schema} TO ${role};`;
}

/** PostgreSQL would cut a name after 63 bytes, so that two tables could share a schema. */
export function schemaOf(table: string): string {
  if (typeof table === "string" && /^[\w.-]{3,55}$/.test(table)) return `${table}_service`;
  throw new StartFailure(`in PostgreSQL, the table's name must be 3 to 55 of A-Z a-z 0-9 . _ -, not "${table}"`);
}
