import { Cairn } from "../../client/src/cairn.ts";
import { endsWithin } from "../../client/src/waiting.ts";
import { withoutPasswords } from "../../local/database-url.ts";
import { dialects } from "../../local/relay/databases.ts";
import { reasonsOf } from "../../local/relay/errors.ts";
import type { Source } from "../../local/relay/loop.ts";
import { resetsOf } from "../../local/relay/resets.ts";
import { troublesOf } from "../../local/relay/troubles.ts";
import { Failure } from "../failure.ts";
import { printableLine } from "../output.ts";
import { accessTo } from "../service/service.ts";
import { databaseUrlOf } from "./database-url.ts";

export interface SideOptions {
  readonly database?: string;
  readonly schema?: string;
  readonly url?: string;
  readonly region?: string;
}

/** The database and the service. */
export interface Sides extends Source {
  readonly cairn: Cairn;
  readonly serviceUrl: string;
}

/** With `CLOSE_MS`, less than the 10 s after which Docker kills a process. */
export const STOP_MS = 5_000;
const CLOSE_MS = 1_000;

export const warn = (text: string): void => {
  process.stderr.write(`cairn: ${printableLine(text)}\n`);
};

/** Runs a command of the relay, and lets the process end after it. */
export const withSides = async (given: SideOptions, work: (sides: Sides) => Promise<void>): Promise<void> => {
  const database = databaseUrlOf(given.database);
  const { kind, secret, shown } = database;
  try {
    const access = await accessTo(given);
    const cairn = new Cairn(access);
    const pool = dialects[kind].poolFor(secret);
    const schema = given.schema === undefined ? {} : { schema: given.schema };
    try {
      await work({
        kind,
        databaseUrl: shown,
        cairn,
        serviceUrl: access.url,
        open: (options) => pool.open(cairn, { ...options, ...schema }),
        listen: pool.listen,
        noteTrouble: troublesOf(cairn, database, given.schema),
        resets: resetsOf(cairn, pool, kind),
      });
    } finally {
      await endsWithin(CLOSE_MS, pool.end()).catch(() => {});
      // A silent connection would keep the process alive.
      setTimeout(() => process.exit(), CLOSE_MS).unref();
    }
  } catch (error) {
    throw new Failure(error instanceof Failure ? error.lines.map(withoutPasswords) : reasonsOf(error, kind));
  }
};
