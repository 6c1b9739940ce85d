/**
 * Holds a store whose database is a copy: see `client/src/coordinator/home.ts`. A copy without work, such as a test's template, can do no
 * harm, and simply gets a new home.
 *
 * A nightly refresh can replace the tables under a running service. So each statement reports which server and which file have answered.
 * After a change, no call begins or commits until the home is checked again.
 */
import { isDeepStrictEqual } from "node:util";
import {
  addressOf,
  type Home,
  homeAt,
  homeIn,
  idOfHome,
  isDeclaredOriginal,
  isElsewhere,
  type Place,
} from "../../../client/src/coordinator/home.ts";
import { placeIn, placeSql } from "../../../client/src/databases/postgres/place.ts";
import { hasWork } from "../../../shared/broker/restore/has-work.ts";
import { ignoreUnavailable, Outage } from "../../../shared/domain/refusal.ts";
import { HELD_TEXTS, heldDetail } from "../../../shared/domain/restore.ts";
import { readHome, setHome } from "../../../shared/records/format.ts";
import { formatKey } from "../../../shared/records/keys.ts";
import type { Item, Write } from "../../../shared/records/write.ts";
import type { CommitResult } from "../../../shared/store/port.ts";
import { PostgresStore, type PostgresTable } from "../../../shared/store/postgres/store.ts";
import type { Log } from "../../../shared/telemetry/log.ts";
import type { Connected } from "./connect.ts";

export class StoreHome {
  /** How often this process has found that the store has become a copy. */
  copiesFound = 0;
  #isCopy = false;
  readonly #table: PostgresTable;
  readonly #address: string | undefined;
  readonly #log: Log;
  readonly #isVisitor: boolean;
  #checkedPlace: string | undefined;
  #checking: Promise<void> | undefined;

  /** A command is only a visitor: it may come through a tunnel, so its address proves nothing. */
  constructor(table: PostgresTable, { newClient }: Connected, log: Log, isVisitor: boolean) {
    const { host, port } = newClient();
    this.#table = table;
    this.#address = addressOf(host, port);
    this.#log = log;
    this.#isVisitor = isVisitor;
  }

  /** Whether the store has turned out to be a copy since `copiesFound` had this value, and still is one. */
  isCopySince(copiesFound: number): boolean {
    return this.#isCopy && this.copiesFound !== copiesFound;
  }

  /** Undefined if nothing has changed since the last check. */
  checkIfMoved(): Promise<void> | undefined {
    return this.#checkedPlace === this.#table.database.place ? undefined : this.check();
  }

  check(): Promise<void> {
    this.#checking ??= this.#check().finally(() => {
      this.#checking = undefined;
    });
    return this.#checking;
  }

  /** Whether the store is held as a copy, or was last used at another place. */
  async looksLikeCopy(): Promise<boolean> {
    const { home, isHeld, place } = await this.#look();
    return isHeld || (home !== undefined && isElsewhere(home, place));
  }

  /** Ends the hold. The services then note their own addresses. */
  async settleHere(): Promise<void> {
    const { item, place } = await this.#look();
    if (item === undefined || (await this.#note(homeAt({ ...place, address: undefined }), false, item))) return;
    return this.settleHere();
  }

  async #check(): Promise<void> {
    const checkedPlace = this.#table.database.place;
    const { item, home, isHeld, place } = await this.#look();
    // A restore has created the tables, and has yet to fill them.
    if (item === undefined) return;
    const hasMoved =
      home !== undefined && isElsewhere(home, this.#isVisitor ? { ...place, address: undefined } : place);
    const isCopy = hasMoved && !isDeclaredOriginal() && (isHeld || (await this.#hasWork()));
    // A write fails if another process was faster. The work may then be that process's own.
    if (isCopy && !isHeld && !(await this.#note(home, true, item))) return this.#check();
    const next = homeAt(place, hasMoved ? undefined : home);
    if (!isCopy && !this.#isVisitor && (isHeld || !isDeepStrictEqual(next, home))) {
      // A database that is full or read-only still answers reads. The next check tries again.
      if ((await this.#note(next, false, item).catch(ignoreUnavailable)) === false) return this.#check();
    }
    if (isCopy && !this.#isCopy) {
      this.copiesFound++;
      if (!this.#isVisitor) this.#log(HELD_TEXTS.copy);
    }
    this.#isCopy = isCopy;
    this.#checkedPlace = checkedPlace;
  }

  /** The record comes first. Otherwise, another process could note a restart in between, which would look like another server. */
  async #look(): Promise<{ item: Item | undefined; home: Home | undefined; isHeld: boolean; place: Place }> {
    const { database } = this.#table;
    const item = await new PostgresStore(this.#table).read(formatKey);
    const noted = readHome(item);
    const [[place] = []] = await database.read(`SELECT ${placeSql(`to_regclass($$${database.schema}.store$$)::oid`)}`);
    return { item, home: homeIn(noted?.json), isHeld: noted?.isCopy === true, place: placeIn(place, this.#address) };
  }

  async #note(home: Home, isCopy: boolean, read: Item): Promise<boolean> {
    const write = setHome({ json: JSON.stringify(home), id: idOfHome(home), isCopy }, read);
    return (await new PostgresStore(this.#table).commit([write])).done;
  }

  async #hasWork(): Promise<boolean> {
    const { database } = this.#table;
    const outboxes = await database.read(`SELECT oid::regclass FROM pg_class WHERE relname = 'cairn_outbox'
      AND has_schema_privilege(relnamespace, 'usage') AND has_table_privilege(oid, 'select')`);
    for (const table of [`${database.schema}.commands`, ...outboxes.flat()]) {
      if ((await database.read(`SELECT 1 FROM ${table} LIMIT 1`)).length > 0) return true;
    }
    return hasWork(new PostgresStore(this.#table));
  }
}

/** The table for one call. A call that began before the hold, such as a long poll, commits nothing in the copy. */
export class StoreAtHome extends PostgresStore {
  readonly #home: StoreHome;
  readonly #copiesFound: number;

  constructor(table: PostgresTable, home: StoreHome) {
    super(table);
    this.#home = home;
    this.#copiesFound = home.copiesFound;
  }

  override commit(writes: readonly Write[]): Promise<CommitResult> {
    const commit = (): Promise<CommitResult> =>
      this.#home.isCopySince(this.#copiesFound) ? Promise.reject(new Outage(heldDetail("copy"))) : super.commit(writes);
    return this.#home.checkIfMoved()?.then(commit) ?? commit();
  }
}
