/** A store in PostgreSQL, for the commands that work on a store directly. */
import { StartFailure } from "../local/start-failure.ts";
import { type Connected, connect, type DatabasePlace } from "../local/storage/postgres/connect.ts";
import { Failure, misuse } from "./failure.ts";
import { tableOf } from "./store/place.ts";

/** Options of the command line. */
interface Wanted {
  readonly database?: string | undefined;
  readonly table?: string | undefined;
  readonly data?: string | undefined;
  readonly endpoint?: string | undefined;
  readonly region?: string | undefined;
}

/** Undefined if the store is elsewhere. An option that names another place takes precedence over `CAIRN_DATABASE`. */
export function databaseOf({ database, table, data, endpoint, region }: Wanted): DatabasePlace | undefined {
  const [other] = Object.entries({ data, endpoint, region }).find(([, value]) => value !== undefined) ?? [];
  if (other !== undefined && database !== undefined) {
    throw misuse(`--database and --${other} name two places for the store: leave one of them out`);
  }
  const url = database ?? (process.env.CAIRN_DATABASE?.trim() || undefined);
  if (other !== undefined || url === undefined) return undefined;
  return { url, setting: database === undefined ? "CAIRN_DATABASE" : "--database", table: tableOf(table) };
}

export async function inDatabase<T>(place: DatabasePlace, work: (connected: Connected) => Promise<T>): Promise<T> {
  try {
    return await connect(place, async (connected) => {
      const result = await work(connected);
      await connected.database.close();
      return result;
    });
  } catch (error) {
    throw error instanceof StartFailure ? new Failure([error.message], { hasLineBreaks: true }) : error;
  }
}

/** The same, if the database must have a store. */
export const inStore = <T>(place: DatabasePlace, work: (connected: Connected) => Promise<T>): Promise<T> =>
  inDatabase(place, (connected) => {
    if (connected.hasStore) return work(connected);
    throw new Failure([`there is no store in ${connected.shown}: check the URL and --table`]);
  });
