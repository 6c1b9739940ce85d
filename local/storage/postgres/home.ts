/**
 * Holds this process if the store's database is not its own: see `client/src/coordinator/home.ts`.
 *
 * A nightly refresh can replace the tables under a running service. So each statement reports which server and which file have answered.
 * After a change, no call begins or commits until the home is checked again.
 */
import { isDeepStrictEqual } from "node:util";
import {
  addressOf,
  type Environment,
  type Home,
  holdOf,
  homeAt,
  homeIn,
  isElsewhere,
  named,
  type Place,
  warnIfUnnamed,
  warnOfMove,
} from "../../../client/src/coordinator/home.ts";
import { placeIn, placeSql, raiseSequence } from "../../../client/src/databases/postgres/place.ts";
import { HELD_CACHE_MS } from "../../../shared/broker/base/format.ts";
import { ignoreUnavailable, Outage } from "../../../shared/domain/refusal.ts";
import { HELD_TEXTS, type HomeHold, heldDetail } from "../../../shared/domain/restore.ts";
import { readHome, setHome } from "../../../shared/records/format.ts";
import { formatKey } from "../../../shared/records/keys.ts";
import type { Write } from "../../../shared/records/write.ts";
import type { CommitResult } from "../../../shared/store/port.ts";
import { PostgresStore, type PostgresTable } from "../../../shared/store/postgres/store.ts";
import type { Log } from "../../../shared/telemetry/log.ts";
import type { Connected } from "./connect.ts";

/** A store's home, and where a connection finds the store. */
export interface Located {
  readonly home: Home;
  readonly place: Place;
  readonly isNoted: boolean;
  /** False if another process has changed the home since. */
  note(home: Home): Promise<boolean>;
}

/** Undefined if a restore has created the tables, and has yet to fill them. */
export async function locateStore(table: PostgresTable, { newClient }: Connected): Promise<Located | undefined> {
  const { database } = table;
  const store = new PostgresStore(table);
  // The record comes first. Otherwise, another process could note a restart in between, which would look like another server.
  const item = await store.read(formatKey);
  if (item === undefined) return undefined;
  const [[found] = []] = await database.read(`SELECT ${placeSql(`to_regclass($$${database.schema}.store$$)::oid`)}`);
  const { host, port, user } = newClient();
  const place = placeIn(found, addressOf(host, port, user));
  const { json, name } = readHome(item);
  const former = named(homeIn(json) ?? homeAt(place), name);
  const note = async ({ name, ...home }: Home): Promise<boolean> => {
    if (isElsewhere(former, place))
      await raiseSequence(
        `${database.schema}.commands`,
        "number",
        async (text) => (await database.write(text))[0]?.[0],
      );
    return (await store.commit([setHome(JSON.stringify(home), name, item)])).done;
  };
  return { home: former, place, isNoted: json !== undefined, note };
}

export class StoreHome {
  hold: HomeHold | undefined;
  /** How often a hold of this process has begun. */
  holds = 0;
  readonly #table: PostgresTable;
  readonly #connected: Connected;
  readonly #environment: Environment;
  readonly #log: Log | undefined;
  #checkedPlace: string | undefined;
  #checkedAtMs = 0;
  #checking: Promise<void> | undefined;

  /** Without a `log`, the process is a command, which notes nothing, because it may come through a tunnel. */
  constructor(table: PostgresTable, connected: Connected, environment: Environment, log: Log | undefined) {
    this.#table = table;
    this.#connected = connected;
    this.#environment = environment;
    this.#log = log;
  }

  /** Undefined if nothing has changed since the last check. A held process also looks whether a command has run. */
  checkIfMoved(): Promise<void> | undefined {
    const isDue = this.hold !== undefined && performance.now() - this.#checkedAtMs >= HELD_CACHE_MS;
    return isDue || this.#checkedPlace !== this.#table.database.place ? this.check() : undefined;
  }

  check(): Promise<void> {
    this.#checking ??= this.#check().finally(() => {
      this.#checking = undefined;
    });
    return this.#checking;
  }

  async #check(): Promise<void> {
    const checkedPlace = this.#table.database.place;
    const located = await locateStore(this.#table, this.#connected);
    if (located === undefined) return;
    const { home, place, isNoted, note } = located;
    const hold = holdOf(home, place, this.#environment);
    if (hold === undefined && this.#log !== undefined) {
      const next = homeAt(place, home);
      // A database that is full or read-only still answers reads. The next check tries again.
      const isDone = (isNoted && isDeepStrictEqual(next, home)) || (await note(next).catch(ignoreUnavailable));
      if (isDone === false) return this.#check();
      if (isElsewhere(home, place)) warnOfMove(place, this.#environment);
      warnIfUnnamed(home, this.#environment);
    }
    if (hold !== undefined && this.hold === undefined) {
      this.holds++;
      const names = ` The database's name is "${home.name}", and that of this process is "${this.#environment.name}".`;
      this.#log?.(HELD_TEXTS[hold] + (hold === "environment" ? names : ""));
    }
    this.hold = hold;
    this.#checkedPlace = checkedPlace;
    this.#checkedAtMs = performance.now();
  }
}

/** The table for one call. A call that began before the hold, such as a long poll, commits nothing in the copy. */
export class StoreAtHome extends PostgresStore {
  readonly #home: StoreHome;
  readonly #holds: number;

  constructor(table: PostgresTable, home: StoreHome) {
    super(table);
    this.#home = home;
    this.#holds = home.holds;
  }

  override commit(writes: readonly Write[]): Promise<CommitResult> {
    const commit = (): Promise<CommitResult> => {
      const { hold, holds } = this.#home;
      return hold && holds !== this.#holds ? Promise.reject(new Outage(heldDetail(hold))) : super.commit(writes);
    };
    return this.#home.checkIfMoved()?.then(commit) ?? commit();
  }
}
