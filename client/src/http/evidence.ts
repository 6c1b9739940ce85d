/**
 * What a database knows of how far its store had come: its newest commit record, and the last epoch of its session. By this evidence, a
 * server notices that its store has gone back (`shared/broker/restore/gone-back.ts`). It travels in a header of each prepare and each
 * recovery. It is read from the database only at the start, and when a server that has begun later asks for that.
 */
import { joinable } from "../platform.ts";
import { withQuery } from "../query.ts";
import { endsWithin } from "../waiting.ts";
import { DATABASE_ID_DIGITS, FORMAT_ID } from "../xid-format.ts";

/** Selects the `epoch`, the `gtrid` and `at_ms` of the newest commit record, if there is one, and the database's `now_ms`. */
export type ReadEvidence = () => Promise<Readonly<Record<string, unknown>> | undefined>;

/** The transactions that wait for the read may have all connections of the pool. */
const READ_MS = 500;
/** After a read that has failed or was too slow, the process makes do with what it remembers for so long. */
const WITHOUT_READ_MS = 10_000;

export class Evidence {
  readonly database: string;
  /** The last one that the database has noted. */
  epoch = 0;
  readonly #store: string;
  readonly #read: ReadEvidence;
  /** `atMs` is by the database's clock, and `ownMs` the same time by that of this process. */
  #commit: { readonly gtrid: string; readonly atMs: number; readonly ownMs: number } | undefined;
  /** By the wall clock, because another may stand still while a function is frozen. */
  #readAtMs = 0;
  #withoutReadUntilMs = 0;
  #reading: Promise<unknown> | undefined;

  constructor(store: string, database: string, read: ReadEvidence) {
    this.#store = store;
    this.database = database;
    this.#read = read;
  }

  noteCommit(gtrid: string): void {
    this.#commit = { gtrid, atMs: Date.now(), ownMs: Date.now() };
  }

  /** The database's entry in the header. `isRepeated`: a server has just asked for a read. */
  entry(isRepeated: boolean): string {
    const nowMs = Date.now();
    const commit = this.#commit;
    return withQuery("", {
      store: this.#store,
      database: this.database,
      epoch: this.epoch,
      readMsAgo: Math.abs(nowMs - this.#readAtMs),
      ...((isRepeated || nowMs < this.#withoutReadUntilMs) && { final: true }),
      ...(commit && { gtrid: commit.gtrid, atMs: commit.atMs, ageMs: Math.abs(nowMs - commit.ownMs) }),
    }).slice("?".length);
  }

  /** Never rejects. */
  async renew(): Promise<void> {
    this.#reading = joinable(this.#reading) ?? this.#readNow();
    if (!(await endsWithin(READ_MS, this.#reading))) this.#withoutReadUntilMs = Date.now() + WITHOUT_READ_MS;
  }

  /** A failure is left to the next recovery, which meets it, too, and reports it. */
  async #readNow(): Promise<void> {
    const startMs = Date.now();
    const row = await this.#read().catch(() => undefined);
    this.#reading = undefined;
    this.#withoutReadUntilMs = row === undefined ? Date.now() + WITHOUT_READ_MS : 0;
    if (row === undefined) return;
    const atMs = Math.max(0, Math.floor(Number(row.at_ms)));
    const ageMs = Math.max(0, Math.ceil(Number(row.now_ms)) - atMs);
    this.#commit = GTRID.test(String(row.gtrid))
      ? { gtrid: String(row.gtrid), atMs, ownMs: startMs - ageMs }
      : undefined;
    this.epoch = Number(row.epoch ?? 0);
    this.#readAtMs = startMs;
  }
}

/** Other programs write commit records, too. */
const GTRID = /^([0-9a-f]{2}){1,64}$/;
const TAKES_EVIDENCE = /^(POST \/dtx(\/.*\/prepare)?$|PUT \/sessions\/db-)/;
const DATABASE_IN_NAME = new RegExp(`(?<=${FORMAT_ID}\\.|/db-)[0-9a-f]{${DATABASE_ID_DIGITS}}`);

/** The ids of the databases that prepare or recover with this call. */
export const databasesIn = (method: string, path: string, body: object = {}): readonly string[] => {
  if (!TAKES_EVIDENCE.test(`${method} ${path}`)) return [];
  const { prepare = [] }: { readonly prepare?: readonly { readonly xid: string }[] } = body;
  const names = [path, ...prepare.map(({ xid }) => xid)];
  return [...new Set(names.flatMap((name) => DATABASE_IN_NAME.exec(name)?.[0] ?? []))];
};
