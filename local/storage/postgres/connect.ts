/** From a URL to a database that can keep a store. No error shows a password. */
import type { Client, ClientConfig } from "pg";
import { Outage } from "../../../shared/domain/refusal.ts";
import { sqlStateOf } from "../../../shared/store/postgres/availability.ts";
import { Database } from "../../../shared/store/postgres/database.ts";
import { LAYOUT, readLayout, tablesSql } from "../../../shared/store/postgres/schema.ts";
import { loadDriver } from "../../driver.ts";
import { oneLine, StartFailure } from "../../start-failure.ts";

export interface DatabasePlace {
  readonly url: string;
  /** Where the URL is from, for errors. */
  readonly setting: string;
  readonly table: string;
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
  connectionTimeoutMillis: 5_000,
  query_timeout: 10_000,
  keepAlive: true,
  keepAliveInitialDelayMillis: 10_000,
};

const INSUFFICIENT_PRIVILEGE = "42501";

/** Runs `prepare` on a database that can keep the promises. Throws `StartFailure`, and has then closed the database. */
export async function connect<T>(place: DatabasePlace, prepare: (connected: Connected) => Promise<T>): Promise<T> {
  const [url, schema] = [urlOf(place), schemaOf(place.table)];
  const missing = (needed: string): Error => new StartFailure(`${place.setting} needs ${needed}`);
  const pg = loadDriver<typeof import("pg")>("pg", missing, "PostgreSQL");
  const options = { ...config, connectionString: url.href };
  // The pool has a time limit of its own.
  const database = new Database(() => new pg.Client({ ...options, query_timeout: 0 }), schema);
  const shown = `the schema ${schema} of postgres://${url.host}${url.pathname}`;
  let role: string | undefined;
  try {
    role = await checkServer(database, shown);
    const layout = await readLayout(database, (sql) => database.read(sql));
    if (layout !== undefined && layout !== LAYOUT) {
      throw new StartFailure(`a newer version of Cairn has changed ${shown}: use that version`);
    }
    return await prepare({ database, shown, hasStore: layout !== undefined, newClient: () => new pg.Client(options) });
  } catch (error) {
    await database.close();
    if (!(error instanceof Outage)) throw error;
    throw new StartFailure(`cannot use ${shown}: ${reasonOf(error)}. ${adviceFor(error, database, role)}`);
  }
}

/** What the driver has said. If a host has several addresses, Node's error has only a code. */
export const reasonOf = ({ cause }: Pick<Outage, "cause">): string =>
  oneLine((cause as Error | undefined)?.message || sqlStateOf({ cause }) || cause);

/** Returns the role, quoted. */
async function checkServer(database: Database, shown: string): Promise<string> {
  const [[role, fsync, readOnly] = []] = await database.read(
    "SELECT quote_ident(current_user), current_setting('fsync'), current_setting('default_transaction_read_only')",
  );
  if (fsync === "off") {
    throw new StartFailure(`cannot use ${shown}: the server has fsync=off, so a crash would lose messages. Turn it on`);
  }
  if (readOnly === "on") {
    throw new StartFailure(`cannot use ${shown}: it is read-only. Turn default_transaction_read_only off`);
  }
  return String(role);
}

function adviceFor(outage: Outage, { schema }: Database, role: string | undefined): string {
  if (sqlStateOf(outage) === "0A000") return "The server is a standby: name the primary";
  if (sqlStateOf(outage) !== INSUFFICIENT_PRIVILEGE || role === undefined) {
    return "Check the URL, and that the server runs and takes writes";
  }
  return `Let an administrator run this, without what exists already:
CREATE SCHEMA IF NOT EXISTS ${schema};
${tablesSql(schema)}
GRANT USAGE ON SCHEMA ${schema} TO ${role};
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA ${schema} TO ${role};
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA ${schema} TO ${role};`;
}

/** The error repeats no part of the URL: in a malformed one, any part may be the password. */
function urlOf({ url: text, setting }: DatabasePlace): URL {
  const [, authority, rest = ""] = /^postgres(?:ql)?:\/\/([^/?#]*)(.*)$/is.exec(String(text).trim()) ?? [];
  // The URL of a Unix socket may have a user and no host.
  const url = authority === undefined ? null : URL.parse(`postgres://${authority.replace(/@$/, "@localhost")}${rest}`);
  if (url !== null && !/[@#]/.test(rest) && !/%(?![\da-f]{2})/i.test(url.href)) return url;
  throw new StartFailure(
    `${setting} must have the form postgres://USER:PASSWORD@HOST:PORT/DATABASE. In its parts, write / ? # @ % as %2F %3F %23 %40 %25`,
  );
}

/** PostgreSQL would cut a name after 63 bytes, so that two tables could share a schema. */
function schemaOf(table: string): string {
  if (typeof table === "string" && /^[\w.-]{3,55}$/.test(table)) return `${table}_service`;
  throw new StartFailure(`in PostgreSQL, the table's name must be 3 to 55 of A-Z a-z 0-9 . _ -, not "${table}"`);
}
