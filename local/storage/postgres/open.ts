/** The table, the command queue and the wake-ups in a PostgreSQL database, which several services may share. */
import { NEWEST_LEVEL } from "../../../shared/domain/level.ts";
import { DiskFull, ignoreUnavailable } from "../../../shared/domain/refusal.ts";
import { putLevel } from "../../../shared/records/level.ts";
import type { Database } from "../../../shared/store/postgres/database.ts";
import { putSql } from "../../../shared/store/postgres/functions.ts";
import { rowOf } from "../../../shared/store/postgres/rows.ts";
import { createStore } from "../../../shared/store/postgres/schema.ts";
import { PostgresStore, tableIn } from "../../../shared/store/postgres/store.ts";
import type { Log } from "../../../shared/telemetry/log.ts";
import type { Storage } from "../../service.ts";
import { repeat } from "../../triggers/schedule.ts";
import { PostgresQueue } from "./commands.ts";
import { type Connected, connect, type DatabasePlace, reasonOf } from "./connect.ts";
import { SharedWakeUps } from "./wake-ups.ts";

export interface PostgresStorage extends Storage {
  /** Deletes the expired records, as it does each minute. */
  expire(): Promise<void>;
  close(): Promise<void>;
}

const EXPIRE_EVERY_MS = 60_000;

/** Creates the schema if it is missing. Throws `StartFailure`. */
export const openPostgres = (
  place: DatabasePlace,
  log: Log,
  clock: () => number = Date.now,
): Promise<PostgresStorage> =>
  connect(place, async (connected) => {
    const { database, hasStore } = connected;
    if (!hasStore) await createAtNewestLevel(database, clock());
    // A role that may only read would otherwise start, and fail each call.
    const outage = await database.availability.findOutage();
    if (outage !== undefined && !(outage instanceof DiskFull)) throw outage;
    return storageOf(connected, log, clock);
  });

/** No older code can be using a new schema. */
function createAtNewestLevel(database: Database, nowMs: number): Promise<unknown> {
  const { key, item } = putLevel(NEWEST_LEVEL, undefined, nowMs);
  return createStore(database, (send) => send(putSql(database.schema, [rowOf({ ...item, ...key })])));
}

function storageOf({ database, shown, newClient }: Connected, log: Log, clock: () => number): PostgresStorage {
  const { availability } = database;
  availability.onChange = (outage) =>
    outage ? log(`cannot use ${shown}: ${reasonOf(outage)}`) : log(`${shown} takes writes again`, "info");
  const table = tableIn(database);
  const commands = new PostgresQueue(database, "commands");
  const wakeUps = new SharedWakeUps(database, newClient);
  let isClosed = false;
  const expire = async (): Promise<void> => {
    while (!isClosed && (await table.writes.expire(clock()).catch(ignoreUnavailable)));
  };
  const expiring = repeat(EXPIRE_EVERY_MS, expire);
  return {
    store: () => new PostgresStore(table),
    commandQueue: () => commands,
    sources: { commands, "failed-commands": new PostgresQueue(database, "failed-commands") },
    wakeUps,
    isShared: true,
    isSorted: true,
    clock,
    room: {
      get shortage() {
        return availability.outage instanceof DiskFull ? availability.outage : undefined;
      },
    },
    findOutage: () => availability.findOutage(),
    expire,
    async close() {
      isClosed = true;
      await Promise.all([expiring.stop(), wakeUps.stop()]);
      await database.close();
    },
  };
}
