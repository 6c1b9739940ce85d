/**
 * What the synchronous standbys are known to have.
 *
 * A commit usually becomes visible when a standby has it. But if its wait is cancelled, its session is ended or the server restarts,
 * it becomes visible at once, and a failover can still lose it. A repeated call would find that record, and confirm it.
 *
 * Standbys get the server's log in order. So a read is safe once a write that was sent after it has been committed on the same server.
 * Most calls end with such a write, and any other write of the process does as well. For the remaining calls, `confirm` makes one.
 */
import { Outage } from "../../domain/refusal.ts";

export const START_TIME = "extract(epoch FROM pg_postmaster_start_time())";
export const HAS_STANDBYS = "current_setting('synchronous_standby_names') <> ''";

/**
 * Two columns that tell which server has answered, and whether that has synchronous standbys. Each transaction selects them, because a
 * pooler can change servers between any two.
 */
export const SERVER = `${START_TIME}, ${HAS_STANDBYS}`;

/** Where the search path has the store's schema: this changes if its tables are replaced, as by a restore. */
export const STORE_FILE = "pg_relation_filepath(to_regclass('store'))";

/** At a transaction's end, it tells whether the commit will wait for the standbys. One that has written nothing doesn't. */
export const HAS_WRITTEN =
  "txid_current_if_assigned() IS NOT NULL AND current_setting('synchronous_commit') IN ('on', 'remote_apply')";

/** When a call has read what its answer depends on. */
export interface Seen {
  /** The number of changes of the server before the first read. */
  readonly changes: number;
  /** The number of transactions before the end of the last read. */
  readonly sent: number;
}

export class Standbys {
  #server: unknown;
  #changes = 0;
  #exist = false;
  #sent = 0;
  /** The number of the last transaction that has waited for them. */
  #replicated = 0;

  get exist(): boolean {
    return this.#exist;
  }

  /** How often another server has answered than the one before. */
  get changes(): number {
    return this.#changes;
  }

  /** Numbers a transaction, just before its commit is sent. */
  number(): number {
    return ++this.#sent;
  }

  /** Takes the results of `SERVER` and `HAS_WRITTEN`, when their transaction has ended well. */
  note(number: number, [server, exist]: readonly unknown[], hasWritten: boolean): { isOtherServer: boolean } {
    const isOtherServer = this.#server !== undefined && this.#server !== server;
    if (isOtherServer) this.#changes++;
    this.#server = server;
    this.#exist = exist === "t";
    if (hasWritten) this.#replicated = Math.max(this.#replicated, number);
    return { isOtherServer };
  }

  /** Adds a read that has just been answered. Without synchronous standbys, there is nothing to wait for. */
  afterRead(seen: Seen | undefined): Seen | undefined {
    return this.#exist ? { changes: seen?.changes ?? this.#changes, sent: this.#sent } : seen;
  }

  /** Resolves when the standbys have what was seen. `write` commits something, or joins such a commit that is in progress. */
  async confirm({ changes, sent }: Seen, write: () => Promise<void>): Promise<void> {
    // The commit that is joined may have been sent before the read.
    for (let writes = 0; writes < 2 && this.#replicated <= sent; writes++) await write();
    if (this.#replicated > sent && this.#changes === changes) return;
    throw new Outage("Cairn's database has restarted or failed over during the call: try again");
  }
}
