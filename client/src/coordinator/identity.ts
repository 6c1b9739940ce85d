import { randomBytes } from "node:crypto";
import type { Session, StoreStatus } from "../api.ts";
import { ifExists } from "../errors.ts";
import type { CallOptions, Connection } from "../http/connection.ts";
import { newGtrid } from "./branch.ts";

/** The database may not be the one that Cairn knows. Only `adopt()` or `resume()` ends that. */
export class CopyError extends Error {}

/** The outbox belongs to the store `owner`. */
export const otherStore = (owner: string, storeId: string): CopyError =>
  new CopyError(
    `the outbox belongs to the Cairn store ${owner}, and this service has the store ${storeId}, so its rows wait. ` +
      'Correct the URL. Or, to move to this service, call adopt(), and then resolveSetAside("send") or resolveSetAside("delete")',
  );

/** A database's row for each store of Cairn. `adopt` and `resume` also set the outbox's waiting rows aside, in the same transaction. */
export interface IdentityTable {
  /** Creates the row with `newId` if there is none. */
  read(storeId: string, newId: string): Promise<{ readonly id: string; readonly turn: number }>;
  /** False if the database no longer has this id. */
  takeTurn(id: string): Promise<boolean>;
  /** Replaces the id, and begins at turn 0. */
  adopt(storeId: string, id: string, newId: string): Promise<unknown>;
  /** Raises the turn to at least this. */
  resume(storeId: string, id: string, turn: number): Promise<unknown>;
}

/**
 * Identifies a database to one Cairn service: its id begins each of its gtrids.
 *
 * A copy of the database would roll back transactions that the original has committed. So each recovery increments the `turn` in
 * its own database, and then the epoch of a session that all copies share. If the epoch is ahead, another copy has been active.
 */
export class Identity {
  readonly #connection: Connection;
  readonly #table: IdentityTable;
  #isCopy = false;
  #lastChange: Promise<unknown> = Promise.resolve();
  /** Both are empty until Cairn has answered. */
  storeId = "";
  id = "";
  /** Ids that the database had while this process ran. They may still have branches. */
  readonly formerIds = new Set<string>();

  constructor(connection: Connection, table: IdentityTable) {
    this.#connection = connection;
    this.#table = table;
  }

  async load(options?: CallOptions): Promise<void> {
    if (this.id !== "") return;
    this.storeId = (await this.#connection.call<StoreStatus>("GET", "/store/status", options)).storeId ?? "";
    await this.#read();
  }

  newGtrid(): string {
    if (this.id !== "") return newGtrid(this.id);
    throw new Error(
      "nothing was committed: timers and accepts need Cairn, which this process has not reached since its start. Try again when Cairn is running",
    );
  }

  refuseCopy(): void {
    if (!this.#isCopy) return;
    throw new CopyError(
      "another copy of this database has used the same Cairn service. If this is a copy, such as a staging system, call adopt(), " +
        "or give it a service of its own. If this is the original, after a restore or a failover, call resume()",
    );
  }

  /** Rejects if another copy has been active. Otherwise takes a turn, which shows this one to the others. */
  checkForCopies(options?: CallOptions): Promise<void> {
    return this.#alone(async () => {
      await this.load(options);
      for (let id = ""; id !== this.id; ) {
        id = this.id;
        // In this order, a turn that another process takes in between is never seen in the epoch alone.
        const epoch = await this.#epoch(options);
        this.#isCopy = epoch > (await this.#read()) && id === this.id;
      }
      this.refuseCopy();
      if (!(await this.#table.takeTurn(this.id))) return;
      // Never repeated: that would raise the epoch twice for one turn.
      await this.#connection.call("PUT", this.#session, { ...options, body: { timeoutSeconds: 1 }, retryForMs: 0 });
    });
  }

  /** Says what this database is: a copy takes a new id, and the original catches up. */
  declare(what: "copy" | "original"): Promise<void> {
    return this.#alone(async () => {
      await this.load();
      await this.#read();
      if (what === "copy") await this.#table.adopt(this.storeId, this.id, newId());
      else await this.#table.resume(this.storeId, this.id, await this.#epoch());
      await this.#read();
      this.#isCopy = false;
    });
  }

  get #session(): string {
    return `/sessions/db-${this.id}`;
  }

  async #epoch(options?: CallOptions): Promise<number> {
    return Number((await ifExists(this.#connection.call<Session>("GET", this.#session, options)))?.epoch ?? 0);
  }

  /** Returns the turn. A database without an id, such as one whose tables were truncated, gets a new one. */
  async #read(): Promise<number> {
    const row = await this.#table.read(this.storeId, newId());
    if (this.id !== "" && this.id !== row.id) this.formerIds.add(this.id);
    this.id = row.id;
    return row.turn;
  }

  #alone(change: () => Promise<void>): Promise<void> {
    const changing = this.#lastChange.then(change);
    this.#lastChange = changing.catch(() => {});
    return changing;
  }
}

const newId = (): string => randomBytes(8).toString("hex");
