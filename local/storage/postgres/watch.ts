/**
 * Watches for two troubles that fail no call, so that nothing else would show them. Each gets a line in the log and a metric.
 *
 * - A service takes its deadlines from its own clock. If that is ahead of another service's, it ends that one's leases early. The
 *   database's clock is the one that all services can compare theirs with.
 * - While a snapshot is open, PostgreSQL can't remove the rows that later transactions have replaced. An ordinary role can't see when
 *   another role's snapshot began, only its transaction id. So the watch notes which id was current at each check.
 */
import { Outage } from "../../../shared/domain/refusal.ts";
import { sqlStateOf } from "../../../shared/store/postgres/availability.ts";
import type { Database } from "../../../shared/store/postgres/database.ts";
import type { Log } from "../../../shared/telemetry/log.ts";
import type { DatabaseGauges } from "../../metrics/route.ts";
import { INSUFFICIENT_PRIVILEGE } from "./connect.ts";

/** The guarantees allow 10 s between two services. */
const MOST_CLOCK_SECONDS = 2;
const MOST_HELD_SECONDS = 600;

const CLOCK = "extract(epoch FROM clock_timestamp()) * 1000";

/**
 * The next transaction id, and the oldest that anything still needs, both with 64 bits. An open write in any database shows in all snapshots, so it goes
 * first among equals. A VACUUM holds nothing back.
 */
const WITH_OLDEST = `SELECT ${CLOCK}, next, next + age((next % 4294967296)::text::xid) - age(id), holder
  FROM txid_snapshot_xmax(txid_current_snapshot()) next, (
    SELECT backend_xid, 1, format('the session with pid %s', pid) FROM pg_stat_activity
    UNION ALL SELECT transaction, 1, 'a transaction in pg_prepared_xacts' FROM pg_prepared_xacts
    UNION ALL SELECT xmin, 2, format('the replication slot %s', slot_name) FROM pg_replication_slots
    UNION ALL SELECT backend_xmin, 3, format('the session with pid %s', pid) FROM pg_stat_activity
      WHERE (datname = current_database() OR datname IS NULL) AND pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum)
  ) holders (id, rank, holder) ORDER BY age(id) DESC NULLS LAST, rank LIMIT 1`;

export class DatabaseWatch {
  readonly gauges = { clockAheadSeconds: 0, cleanUpHeldSeconds: 0 } satisfies DatabaseGauges;
  readonly #database: Database;
  readonly #log: Log;
  readonly #clock: () => number;
  #sql = WITH_OLDEST;
  /** The checks since which no clean-up has been possible, the oldest first. */
  #checks: readonly { readonly atMs: number; readonly nextId: number }[] = [];
  #checking: Promise<void> | undefined;

  /** Tests shift `clock` on purpose, so the database's is compared with the machine's. */
  constructor(database: Database, log: Log, clock: () => number) {
    this.#database = database;
    this.#log = log;
    this.#clock = clock;
  }

  /** In an outage, the gauges keep their values. */
  check(): Promise<void> {
    this.#checking ??= this.#read().finally(() => {
      this.#checking = undefined;
    });
    return this.#checking;
  }

  async #read(): Promise<void> {
    try {
      const sentAtMs = Date.now();
      const [[nowMs, nextId, oldestId, holder] = []] = await this.#database.read(this.#sql);
      // The server has read its clock at some time during the call, so only a time outside it proves a difference.
      this.#noteClock((Math.max(0, sentAtMs - Number(nowMs)) + Math.min(0, Date.now() - Number(nowMs))) / 1_000);
      if (holder !== undefined) this.#noteOldest(Number(nextId), Number(oldestId), String(holder));
    } catch (error) {
      if (!(error instanceof Outage)) throw error;
      if (sqlStateOf(error) !== INSUFFICIENT_PRIVILEGE || this.#sql !== WITH_OLDEST) return;
      this.#log(
        "this role may not read the database's views of its sessions, so the service can't report old snapshots",
        "warn",
      );
      this.#sql = `SELECT ${CLOCK}`;
      await this.#read();
    }
  }

  #noteClock(aheadSeconds: number): void {
    const wasWrong = Math.abs(this.gauges.clockAheadSeconds) >= MOST_CLOCK_SECONDS;
    const isWrong = Math.abs(aheadSeconds) >= MOST_CLOCK_SECONDS;
    this.gauges.clockAheadSeconds = aheadSeconds;
    if (wasWrong && !isWrong) this.#log("this machine's clock agrees with the database's again", "info");
    if (wasWrong || !isWrong) return;
    this.#log(
      `this machine's clock is ${Math.round(Math.abs(aheadSeconds))} s ${aheadSeconds > 0 ? "ahead of" : "behind"} the database's. Services whose clocks differ end leases early, and deliver those messages again: synchronize the clocks of all machines, for example with NTP`,
      "warn",
    );
  }

  #noteOldest(nextId: number, oldestId: number, holder: string): void {
    const atMs = this.#clock();
    const checks = this.#checks.filter((check) => check.nextId > oldestId);
    const heldMs = atMs - (checks[0]?.atMs ?? atMs);
    // The checks that are kept grow sparser, so that a snapshot of months needs little memory.
    const isDue = atMs - (checks.at(-1)?.atMs ?? 0) > heldMs / 100;
    this.#checks = isDue ? [...checks, { atMs, nextId }] : checks;
    const [wasHeld, isHeld] = [
      this.gauges.cleanUpHeldSeconds >= MOST_HELD_SECONDS,
      heldMs >= MOST_HELD_SECONDS * 1_000,
    ];
    this.gauges.cleanUpHeldSeconds = heldMs / 1_000;
    if (wasHeld && !isHeld) this.#log("the database can remove its old rows again", "info");
    if (wasHeld || !isHeld) return;
    this.#log(
      `a snapshot has held back the database's clean-up for ${Math.floor(heldMs / 60_000)} minutes, so the store's tables grow with each message. It belongs to ${holder}: end that, unless it is needed, as a running pg_dump is`,
      "warn",
    );
  }
}
