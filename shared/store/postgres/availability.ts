/** Whether PostgreSQL takes writes. */
import { DiskFull, Outage } from "../../domain/refusal.ts";
import { Unanswered } from "./pool.ts";

const PROBE_EVERY_MS = 1_000;
/** On a disk that is almost full, some writes succeed. One success is therefore no sign that the trouble is over. */
const GOOD_PROBES = 3;
/** The SQLSTATE of a write in a read-only transaction. */
const READ_ONLY = "25006";

/** Follows an outage from the first failed statement to its end, even if no caller writes any more. */
export class Availability {
  /** Set while it lasts. */
  outage: Outage | undefined;
  /** Called when an outage begins, changes its kind or has a new cause, and with undefined when it ends. */
  onChange: (outage: Outage | undefined) => void = () => {};
  /**
   * Rises if the same server may now contradict earlier reads. Missing tables may return from a backup, and a send that has waited for a
   * standby may appear long after its time. Any other failure leaves those reads as true as they were.
   */
  doubts = 0;
  #isDoubtful = false;
  readonly #write: (needsRoom: boolean) => Promise<unknown>;
  readonly #reconnect: () => void;
  /** The codes of its causes so far. The one that lasts may come last, as a wrong password does after a restart. */
  readonly #causes = new Set<unknown>();
  #probe: Promise<void> | undefined;
  #probing: NodeJS.Timeout | undefined;
  #probesToPass = 0;
  #isStopped = false;

  /** `write` commits something. Its errors have been through `note`. `reconnect` replaces all connections. */
  constructor(write: (needsRoom: boolean) => Promise<unknown>, reconnect: () => void = () => {}) {
    this.#write = write;
    this.#reconnect = reconnect;
  }

  /** Takes the error of the driver, and returns the one for the caller. */
  note(cause: unknown): Outage {
    const outage = outageOf(cause);
    if (this.#isStopped) return outage;
    this.#isDoubtful ||= cause instanceof Unanswered || isStoreMissing(outage);
    if (this.#isDoubtful) this.doubts++;
    const isNews = outage.message !== this.outage?.message || !this.#causes.has(sqlStateOf(outage));
    this.#causes.add(sqlStateOf(outage));
    this.outage = outage;
    this.#probesToPass = outage instanceof DiskFull ? GOOD_PROBES : 1;
    this.#probing ??= setInterval(() => this.#ask(), PROBE_EVERY_MS).unref();
    if (isNews) this.onChange(outage);
    return outage;
  }

  /** Asks the database now. A full disk is asked only each second. */
  async findOutage(): Promise<Outage | undefined> {
    if (!(this.outage instanceof DiskFull)) await this.#ask();
    return this.outage;
  }

  /**
   * In an outage, only the probe writes. A commit that waits for a missing standby keeps its connection on the server after we have
   * given up, so further commits would use up all connections. On a full disk, writes are still tried: they may make room.
   */
  async beforeWrite(): Promise<void> {
    const outage = this.outage && (await this.findOutage());
    if (outage !== undefined && !(outage instanceof DiskFull)) throw outage;
  }

  stop(): void {
    this.#isStopped = true;
    clearInterval(this.#probing);
  }

  #ask(): Promise<void> {
    this.#probe ??= this.#write(this.outage instanceof DiskFull)
      .then(
        () => this.#passed(),
        () => {},
      )
      .finally(() => {
        this.#probe = undefined;
      });
    return this.#probe;
  }

  #passed(): void {
    if (this.outage === undefined || --this.#probesToPass > 0) return;
    clearInterval(this.#probing);
    this.#probing = undefined;
    this.outage = undefined;
    // A session keeps the `default_transaction_read_only` with which it began, and the probe has tried only one of them.
    if (this.#causes.has(READ_ONLY)) this.#reconnect();
    this.#causes.clear();
    // What was read during the outage may be wrong, too.
    if (this.#isDoubtful) this.doubts++;
    this.#isDoubtful = false;
    this.onChange(undefined);
  }
}

/** The SQLSTATE of the driver's error behind an outage. */
export const sqlStateOf = (error: unknown): unknown => ((error as Error).cause as { code?: unknown } | undefined)?.code;

/** The schema, one of its tables or one of its functions doesn't exist. */
export const isStoreMissing = (error: unknown): boolean =>
  ["3F000", "42P01", "42883"].includes(String(sqlStateOf(error)));

/** Callers without a token read these texts at `/health`, so they name no host and no role. */
function outageOf(cause: unknown): Outage {
  if (isStoreMissing({ cause })) {
    return new Outage("Cairn's tables are missing in its database: see the service's log", { cause });
  }
  switch (sqlStateOf({ cause })) {
    case "53100":
      return new DiskFull("the disk of Cairn's database is full: free some space there, and try again", { cause });
    // The second is a standby's answer to READ WRITE.
    case READ_ONLY:
    case "0A000":
      return new Outage("Cairn's database is read-only: try again when it takes writes", { cause });
    default:
      return new Outage("Cairn's database is unavailable: try again, and see the service's log", { cause });
  }
}
