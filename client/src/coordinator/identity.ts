import { randomBytes, randomUUID } from "node:crypto";
import type { Session, StoreStatus } from "../api.ts";
import { ifExists } from "../errors.ts";
import type { CallOptions, Connection } from "../http/connection.ts";
import { joinable } from "../platform.ts";
import { DATABASE_ID_DIGITS } from "../xid-format.ts";
import { newGtrid } from "./branch.ts";

/** The database may not be the one that Cairn knows. Only `adopt()` or `resume()` ends that. */
export class CopyError extends Error {}

export const IF_LOST =
  "If that store is lost, stop the service, and restore its backup or run `cairn reconcile`, as the manual's page on backups says";

/** The outbox belongs to the store `owner`. */
export const otherStore = (owner: string, storeId: string): CopyError =>
  new CopyError(
    `the outbox belongs to the Cairn store ${owner}, and this service has the store ${storeId}, so its rows wait. ` +
      `${IF_LOST}. ` +
      'Correct the URL if it is wrong. Or, to move to this service, call adopt(), and then resolveSetAside("send") or resolveSetAside("delete")',
  );

/** A database's row for each store of Cairn. `adopt` and `resume` also set the outbox's waiting rows aside, in the same transaction. */
export interface IdentityTable {
  readonly keepsLog: boolean;
  /** Creates the row with `newId` if there is none. */
  read(storeId: string, newId: string): Promise<{ readonly id: string; readonly turn: number }>;
  /** For tables that several databases may share: notes which store this one uses, and rejects with a `CopyError` if they serve another. */
  register?(storeId: string): Promise<void>;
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
 *
 * So a copy is recognized only once the original has run its next recovery. A restore of Cairn sets the epoch back, which hides a copy
 * until the epoch has caught up. A copy that was made before the database first used this store is never recognized.
 */
export class Identity {
  readonly #connection: Connection;
  readonly #table: IdentityTable;
  readonly #report: (error: unknown) => void;
  #isCopy = false;
  #lastChange: Promise<unknown> = Promise.resolve();
  /** Both are empty until the first check for copies has ended. So no branch can begin before that. */
  storeId = "";
  id = "";
  /** Ids that the database had while this process ran. They may still have branches. */
  readonly formerIds = new Set<string>();

  constructor(connection: Connection, table: IdentityTable, report: (error: unknown) => void) {
    this.#connection = connection;
    this.#table = table;
    this.#report = report;
  }

  /** The first check. It takes no turn, so that a copy can still call `adopt()` without the original being refused. */
  async load(options?: CallOptions): Promise<void> {
    if (this.id !== "") return;
    const found = await this.#look(options);
    if (this.id === "") this.#remember(found);
  }

  newGtrid(): string {
    this.refuseCopy();
    if (this.id !== "") return newGtrid(this.id);
    throw new Error(
      "nothing was committed: timers and accepts need Cairn, which this process has not reached since its start. Try again when Cairn is running",
    );
  }

  refuseCopy(): void {
    if (!this.#isCopy) return;
    throw new CopyError(
      "another copy of this database has used the same Cairn service. If this is a copy, such as a staging system, give it a service of its own. " +
        "If it is meant to take messages from the same queues, call adopt(). If this is the original, after a restore or a failover, call resume()",
    );
  }

  /** Rejects if another copy has been active. Otherwise takes a turn, which shows this one to the others. Its call has the `heartbeat`. */
  checkForCopies(options?: CallOptions, heartbeat?: CallOptions["headers"]): Promise<void> {
    return this.#alone(async () => {
      const found = await this.#look(options);
      if (this.storeId !== "" && this.storeId !== found.storeId) this.#report(replaced(this.storeId, found.storeId));
      this.#remember(found);
      this.refuseCopy();
      if (!(await this.#table.takeTurn(this.id))) return;
      // One turn must raise the epoch only once, although a proxy may repeat any PUT. The key ensures that.
      // The client doesn't repeat the call, because the next recovery takes another turn.
      await this.#connection.call("PUT", sessionOf(this.id), {
        ...options,
        body: { timeoutSeconds: 1 },
        headers: {
          ...heartbeat,
          "cairn-redo-log": this.#table.keepsLog ? "on" : "off",
          "idempotency-key": randomUUID(),
        },
        retryForMs: 0,
      });
    });
  }

  /** Whether the service still has the store in which the database took its last turn under this id. It needs no connection to the database. */
  async isKnownAs(id: string, options?: CallOptions): Promise<boolean> {
    return (await ifExists(this.#connection.call<Session>("GET", sessionOf(id), options))) !== undefined;
  }

  /** Says what this database is: a copy takes a new id, and the original catches up. */
  declare(what: "copy" | "original"): Promise<void> {
    return this.#alone(async () => {
      const found = await this.#look();
      const { storeId, id, epoch } = found;
      this.#remember(found);
      if (what === "copy") await this.#table.adopt(storeId, id, newId());
      else await this.#table.resume(storeId, id, epoch);
      this.#remember({ ...found, ...(await this.#table.read(storeId, newId())), isCopy: false });
    });
  }

  async #look(options?: CallOptions): Promise<Found> {
    const found = await this.#find(options);
    await this.#table.register?.(found.storeId);
    return found;
  }

  /** The status reads the counters of all queues. It is not needed while the store has the session, which no other store has. */
  async #find(options?: CallOptions): Promise<Found> {
    const found = this.storeId === "" ? undefined : await this.#lookIn(this.storeId, options);
    if (found !== undefined && found.epoch > 0) return found;
    const { storeId } = await this.#connection.call<StoreStatus>("GET", "/store/status", options);
    return storeId === found?.storeId ? found : this.#lookIn(storeId, options);
  }

  /** A database without an id for this store, such as one whose tables were truncated, gets a new one, without `adopt()` or `resume()`. */
  async #lookIn(storeId: string, options?: CallOptions): Promise<Found> {
    for (let row = await this.#table.read(storeId, newId()); ;) {
      const { id } = row;
      const session = await ifExists(this.#connection.call<Session>("GET", sessionOf(id), options));
      const epoch = Number(session?.epoch ?? 0);
      // Another process may have taken a turn since the row was read.
      if (epoch > row.turn) row = await this.#table.read(storeId, newId());
      if (row.id === id) return { storeId, id, epoch, isCopy: epoch > row.turn };
    }
  }

  #remember({ storeId, id, isCopy }: Found): void {
    if (this.id !== "" && this.id !== id) this.formerIds.add(this.id);
    this.storeId = storeId;
    this.id = id;
    this.#isCopy = isCopy;
  }

  #alone(change: () => Promise<void>): Promise<void> {
    const changing = Promise.resolve(joinable(this.#lastChange)).then(change);
    this.#lastChange = changing.catch(() => {});
    return changing;
  }
}

const newId = (): string => randomBytes(DATABASE_ID_DIGITS / 2).toString("hex");

interface Found {
  readonly storeId: string;
  readonly id: string;
  readonly epoch: number;
  readonly isCopy: boolean;
}

const sessionOf = (id: string): string => `/sessions/db-${id}`;

const replaced = (former: string, storeId: string): Error =>
  new Error(
    `the service's store has changed from ${former} to ${storeId}, and the messages of the former store may be lost: ` +
      `check the URL, and that Cairn's data outlives its process, as on a volume. ${IF_LOST}`,
  );
