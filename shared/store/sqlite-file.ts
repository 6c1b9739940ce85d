/** A SQLite database, in a file or in memory. Concurrent writes share one flush to the disk. */
import type { DatabaseSync, StatementSync } from "node:sqlite";
// Not the global ones, which the tests of an application may have stopped.
import { clearImmediate, setImmediate } from "node:timers";
import { Unavailable } from "./port.ts";
import { Room } from "./sqlite-room.ts";

interface Waiting {
  readonly run: () => unknown;
  readonly resolve: (value: unknown) => void;
  readonly reject: (error: unknown) => void;
}

export interface WrittenAhead<T> {
  readonly result: Promise<T>;
  readonly flushed: Promise<void>;
}

/** How long a write waits for a lock of another process. */
const BUSY_MS = 5_000;

/** How long a write that no caller waits for may wait for the flush of another. */
const LINGER_MS = 10;

/** Twice the usual size of the write-ahead log, so that ordinary work never has to grow it again. */
const LOG_BYTES = 32 * 1024 * 1024;

const nothing = (): void => {};

export class SqliteFile {
  /** For reads only; use `write` for writes. */
  readonly connection: DatabaseSync;
  readonly room = new Room(() => this.#probe());
  readonly #savepoint: StatementSync;
  readonly #release: StatementSync;
  #waiting: Waiting[] = [];
  /** The transaction of the waiting writes has begun. */
  #hasBegun = false;
  /** The error after which SQLite has rolled that transaction back. */
  #rolledBackBy: unknown;
  #soon: NodeJS.Immediate | undefined;
  #later: NodeJS.Timeout | undefined;

  /** `:memory:` creates a database in memory. */
  constructor(path: string) {
    // Not imported, because bundles for Lambda must not contain it.
    const sqlite = process.getBuiltinModule("node:sqlite");
    // The command-line tool may write at the same time.
    this.connection = new sqlite.DatabaseSync(path, { timeout: BUSY_MS });
    // FULL makes a commit wait until the data is on the disk. macOS needs `fullfsync` for that.
    this.connection.exec("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA fullfsync = ON;");
    // Most writes change the same few pages, which a checkpoint copies only once. With 4,000 pages, the log has 16 MB.
    this.connection.exec("PRAGMA wal_autocheckpoint = 4000");
    // The log grows further during a backup, and while a checkpoint finds no room. Afterwards it shrinks to this size.
    this.connection.exec(`PRAGMA journal_size_limit = ${LOG_BYTES}`);
    // A large write would keep the old pages of its savepoint in a temporary file, and many containers have no folder for that.
    this.connection.exec("PRAGMA temp_store = MEMORY");
    this.#savepoint = this.connection.prepare("SAVEPOINT one");
    this.#release = this.connection.prepare("RELEASE one");
  }

  /**
   * Runs a write and resolves when it is on the disk. Writes that arrive together share one transaction, which runs
   * without interruption, so no read sees data that a crash could remove. If one write throws, only its own changes are
   * rolled back.
   */
  write<T>(run: () => T, isUrgent = true): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      if (isUrgent) this.#soon ??= setImmediate(() => this.#flush());
      else this.#later ??= setTimeout(() => this.#flush(), LINGER_MS);
      this.#waiting.push({ run, resolve: resolve as Waiting["resolve"], reject });
    });
  }

  /**
   * Runs a write at once, in the transaction of the next flush. Until `flushed` resolves it may still be lost, although reads see it:
   * the caller must keep them away, and let nothing else depend on it.
   */
  writeAhead<T>(run: () => T, isUrgent = true): WrittenAhead<T> {
    const flushed = this.write(nothing, isUrgent);
    const result = new Promise<T>((resolve, reject) => {
      try {
        this.#begin();
        this.#runOne({ run, resolve: resolve as Waiting["resolve"], reject })();
      } catch (error) {
        reject(this.#unwritable(error));
      }
    });
    return { result, flushed };
  }

  /** Flushes the waiting writes, and then this one. For a change of the schema, which no other write may run into. */
  writeNow(run: () => void): void {
    this.#flush();
    let failure: unknown;
    this.#waiting.push({ run, resolve: nothing, reject: (error) => (failure = error) });
    this.#flush();
    if (failure !== undefined) throw failure;
  }

  close(): void {
    this.#flush();
    this.room.stop();
    this.connection.close();
  }

  /** After a checkpoint, writes reuse the log from its start, so they need no new room if the file has free pages. */
  #probe(): void {
    this.#flush();
    this.connection.exec("PRAGMA wal_checkpoint(PASSIVE)");
    // This changes nothing, but writes a page.
    const { user_version } = this.connection.prepare("PRAGMA user_version").get() ?? {};
    this.writeNow(() => this.connection.exec(`PRAGMA user_version = ${user_version}`));
  }

  #begin(): void {
    if (!this.#hasBegun) this.connection.exec("BEGIN IMMEDIATE");
    this.#hasBegun = true;
    // SQLite does that on its own after some errors, such as a full disk.
    if (!this.connection.isTransaction) throw this.#rolledBackBy ?? new Error("the transaction was rolled back");
  }

  #flush(): void {
    clearImmediate(this.#soon);
    clearTimeout(this.#later);
    this.#soon = undefined;
    this.#later = undefined;
    const group = this.#waiting;
    this.#waiting = [];
    if (group.length === 0) return;
    const answers: (() => void)[] = [];
    try {
      this.#begin();
      for (const waiting of group) answers.push(this.#runOne(waiting));
      this.connection.exec("COMMIT");
    } catch (error) {
      if (this.connection.isOpen && this.connection.isTransaction) this.connection.exec("ROLLBACK");
      const lost = this.#unwritable(error);
      for (const { reject } of group) reject(lost);
      return;
    } finally {
      this.#hasBegun = false;
      this.#rolledBackBy = undefined;
    }
    for (const answer of answers) answer();
  }

  #runOne({ run, resolve, reject }: Waiting): () => void {
    if (run === nothing) return () => resolve(undefined);
    this.#savepoint.run();
    try {
      const value = run();
      this.#release.run();
      return () => resolve(value);
    } catch (error) {
      if (!this.connection.isTransaction) {
        this.#rolledBackBy = error;
        throw error;
      }
      this.connection.exec("ROLLBACK TO one; RELEASE one");
      return () => reject(this.room.note(error) ?? error);
    }
  }

  #unwritable(cause: unknown): Unavailable {
    return this.room.note(cause) ?? new Unavailable("the data file could not be written", { cause });
  }
}
