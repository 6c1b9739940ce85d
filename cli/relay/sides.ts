import { Cairn } from "../../client/src/cairn.ts";
import { endsWithin } from "../../client/src/waiting.ts";
import { accessTo } from "../service/service.ts";
import { databaseUrlOf } from "./database-url.ts";
import { dialects, type OpenOptions, type Relayed } from "./databases.ts";
import { failureOf, warnOfIgnoredSchema } from "./errors.ts";

export interface SideOptions {
  readonly database?: string;
  readonly schema?: string;
  readonly url?: string;
  readonly region?: string;
}

/** The database and the service. */
export interface Sides {
  readonly databaseUrl: string;
  readonly serviceUrl: string;
  /** Rejects if the database fails or Cairn refuses the caller, but not if Cairn is down. */
  open(options: OpenOptions): Promise<Relayed>;
}

/** With `CLOSE_MS`, less than the 10 s after which Docker kills a process. */
export const STOP_MS = 5_000;
const CLOSE_MS = 1_000;

/** Runs a command of the relay, and lets the process end after it. */
export const withSides = async (given: SideOptions, work: (sides: Sides) => Promise<void>): Promise<void> => {
  const database = databaseUrlOf(given.database);
  warnOfIgnoredSchema(database, given.schema);
  const { kind, secret, shown } = database;
  try {
    const access = await accessTo(given);
    const cairn = new Cairn(access);
    const pool = dialects[kind].poolFor(secret);
    const schema = given.schema === undefined ? {} : { schema: given.schema };
    try {
      await work({
        databaseUrl: shown,
        serviceUrl: access.url,
        open: (options) => pool.open(cairn, { ...options, ...schema }),
      });
    } finally {
      await endsWithin(CLOSE_MS, pool.end()).catch(() => {});
      // A silent connection would keep the process alive.
      setTimeout(() => process.exit(), CLOSE_MS).unref();
    }
  } catch (error) {
    throw failureOf(error, kind);
  }
};
