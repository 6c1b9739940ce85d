/**
 * The relay of one database, for `cairn relay` and `cairn start --relay`. It opens the database as a client does, which starts the
 * recovery, and then polls the outbox. On PostgreSQL, a sender may end the pause between two polls.
 *
 * The database is up or down. In an outage, each poll, hand-over and recovery fails with words of its own, but the log should have one
 * line when the outage begins, and one when it ends. So after any error, a probe of the database decides what is logged.
 */
import { CopyError } from "../../client/src/coordinator/identity.ts";
import { pause, unlessAborted } from "../../client/src/waiting.ts";
import { withoutDatabaseIds } from "../../shared/telemetry/database-ids.ts";
import type { Log, LogLevel } from "../../shared/telemetry/log.ts";
import type { Kind } from "../database-url.ts";
import { printableLine } from "../printable.ts";
import type { OpenOptions, Pool, Relayed } from "./databases.ts";
import { explain, isMissingTable, isOutage, reasonsOf } from "./errors.ts";
import type { Resets } from "./resets.ts";
import type { NoteTrouble } from "./troubles.ts";
import { WakeUps } from "./wake-ups.ts";

export interface Pace {
  readonly pollMs: number;
  readonly recoverSeconds: number;
}

export const USUAL_PACE: Pace = { pollMs: 100, recoverSeconds: 30 };

/** A database, and the way to Cairn. */
export interface Source {
  readonly kind: Kind;
  /** For people. It has no password. */
  readonly databaseUrl: string;
  /** Rejects if the database fails or Cairn refuses the caller, but not if Cairn is down. */
  open(options: OpenOptions): Promise<Relayed>;
  readonly listen: Pool["listen"];
  readonly noteTrouble: NoteTrouble;
  readonly resets: Resets;
}

/** What differs between a relay that is a process and one inside the service. */
export interface Owner {
  /** Stops the relay. */
  readonly signal: AbortSignal;
  /** How long the last hand-overs may delay the stop. */
  readonly stopMs: number;
  /** Whether the relay rejects if its start fails with an error that waiting would not cure. */
  readonly mayGiveUp: boolean;
  readonly log: Log;
  /** The tables exist, and the polls begin. */
  onStart(): void;
  /** The database counts as down until this is called. */
  onState?(isUp: boolean): void;
}

const RETRY_MS = 1_000;
/** Each attempt with a wrong password leaves a line in the database's log. */
const RETRY_REFUSED_MS = 5_000;
/**
 * If the tables are missing for so long, as after a reset of the database, the relay opens it again and creates them. A restore or
 * a migration that brings its own has that time to begin.
 */
const REOPEN_MS = 5_000;

/** Hands over and recovers until the owner's signal. */
export const keepRelaying = async (source: Source, { pollMs, recoverSeconds }: Pace, owner: Owner): Promise<void> => {
  const { signal } = owner;
  const state = new DatabaseState(source, owner);
  const wakeUps = new WakeUps(signal);
  let db: Relayed | undefined;
  let isWoken = false;
  const onError = (error: unknown): void => void state.report(error, db);
  while (!signal.aborted) {
    try {
      if (db === undefined) {
        const options = { createTables: true, recoverEverySeconds: recoverSeconds, onError };
        db = await unlessAborted(signal, source.open(options));
        void source.resets.noteOpened(db, (line, level) =>
          owner.log(printableLine(`${source.databaseUrl}: ${line}`), level),
        );
        const isFirst = !state.wasUp;
        state.noteUp();
        if (isFirst) {
          void source.listen?.({ onWakeUp: wakeUps.wake, everyMs: recoverSeconds * 1_000, signal });
          owner.onStart();
        }
      } else if (state.isDown) {
        await unlessAborted(signal, db.probe());
        state.noteUp();
      }
      await unlessAborted(signal, db.poll(isWoken));
      isWoken = await wakeUps.pause(pollMs);
    } catch (error) {
      if (signal.aborted) break;
      if (owner.mayGiveUp && !state.wasUp && !isOutage(error)) throw error;
      state.noteDown(error);
      if (db !== undefined && state.lacksTablesForMs >= REOPEN_MS) {
        source.resets.noteLost(db);
        await db.stop({ withinMs: owner.stopMs }).catch(onError);
        db = undefined;
      } else await pause(db === undefined && !isOutage(error) ? RETRY_REFUSED_MS : RETRY_MS, signal);
    }
  }
  await db?.stop({ withinMs: owner.stopMs });
};

class DatabaseState {
  readonly #source: Source;
  readonly #owner: Owner;
  /** Why the database is down, as last logged. All errors of an outage count as one cause. */
  #cause: string | undefined;
  #lacksTablesSinceMs: number | undefined;
  wasUp = false;

  constructor(source: Source, owner: Owner) {
    this.#source = source;
    this.#owner = owner;
  }

  get isDown(): boolean {
    return this.#cause !== undefined;
  }

  get lacksTablesForMs(): number {
    return this.#lacksTablesSinceMs === undefined ? 0 : performance.now() - this.#lacksTablesSinceMs;
  }

  noteUp(): void {
    this.wasUp = true;
    this.#lacksTablesSinceMs = undefined;
    this.#source.noteTrouble("none", this.#owner.signal);
    this.#owner.onState?.(true);
    if (this.isDown) this.#log(`can use ${this.#source.databaseUrl} now`, "info");
    this.#cause = undefined;
  }

  noteDown(error: unknown): void {
    const { databaseUrl, kind } = this.#source;
    const reason = reasonsOf(error, kind).join("; ");
    const cause = isOutage(error) ? "outage" : reason;
    this.#lacksTablesSinceMs = isMissingTable(error) ? (this.#lacksTablesSinceMs ?? performance.now()) : undefined;
    // An outage may be brief. If it lasts, Cairn finds the relay silent, but only one that it has heard of.
    if (!isOutage(error) || !this.wasUp)
      this.#source.noteTrouble(error instanceof CopyError ? "refused" : "failing", this.#owner.signal);
    this.#owner.onState?.(false);
    if (cause !== this.#cause) this.#log(`cannot use ${databaseUrl}: ${reason}. Trying again`);
    this.#cause = cause;
  }

  /** Logs an error of a hand-over or a recovery, unless it only shows that the database is down. Never rejects. */
  async report(error: unknown, db: Relayed | undefined): Promise<void> {
    const { signal } = this.#owner;
    try {
      // A stop closes the pool, and doesn't wait for a probe.
      if (db !== undefined && !signal.aborted) await unlessAborted(signal, db.probe());
    } catch (failure) {
      if (!signal.aborted) return this.noteDown(failure);
    }
    if (!(signal.aborted && this.isDown)) this.#log(`${this.#source.databaseUrl}: ${explain(error)}`);
  }

  /** An error may quote a row, or name a transaction. */
  #log(line: string, level?: LogLevel): void {
    this.#owner.log(printableLine(withoutDatabaseIds(line)), level);
  }
}
