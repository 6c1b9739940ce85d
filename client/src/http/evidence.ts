/**
 * What a database knows of how far its store had come: its newest commit records, and the last epoch of its session. By this evidence, a
 * server notices that its store has gone back (`shared/broker/restore/gone-back.ts`). It travels in a header of each prepare and each
 * recovery. It is read from the database only at the start, and when a server that has begun later asks for that.
 */
import { joinable } from "../platform.ts";
import { withQuery } from "../query.ts";
import { endsWithin } from "../waiting.ts";
import { DATABASE_ID_DIGITS, EVIDENCE_RECORDS, FORMAT_ID } from "../xid-format.ts";

/** Selects the `gtrid` and `at_ms` of the `newestRecords`, each with the `epoch` and the database's `now_ms`. It has at least one row. */
export type ReadEvidence = () => Promise<readonly Readonly<Record<string, unknown>>[]>;

/** For PostgreSQL and MySQL. One record stands for its whole pack, whose parts share their first 42 digits. */
export const newestRecords = (table: string, isOfDatabase: string): string =>
  `select max(gtrid) as gtrid, max(decided_at) as decided_at from (select gtrid, decided_at from ${table}
     where outcome = 'committed' and jobs is not null and ${isOfDatabase} order by decided_at desc limit 2500) as recent
   group by left(gtrid, 42) order by 2 desc limit ${EVIDENCE_RECORDS}`;

/** The transactions that wait for the read may have all connections of the pool. After this time, they use what the process remembers. */
const READ_MS = 500;

/** Use it only after its first `read` has succeeded. */
export class Evidence {
  readonly database: string;
  /** The last one that the database has noted. */
  epoch = 0;
  readonly #store: string;
  readonly #select: ReadEvidence;
  /** The newest first. `atMs` is by the database's clock, and `ownMs` the same time by that of this process. */
  #commits: readonly { readonly gtrid: string; readonly atMs: number; readonly ownMs: number }[] = [];
  /** By the wall clock, because another may stand still while a function is frozen. */
  #readAtMs = 0;
  /** The wait for a running read. Later prepares share it, even if its time is up. */
  #reading: Promise<unknown> | undefined;

  constructor(store: string, database: string, select: ReadEvidence) {
    this.#store = store;
    this.database = database;
    this.#select = select;
  }

  noteCommit(gtrid: string): void {
    this.#commits = [{ gtrid, atMs: Date.now(), ownMs: Date.now() }, ...this.#commits.slice(0, EVIDENCE_RECORDS - 1)];
  }

  /** The database's entry in the header. `isRepeated`: a server has just asked for a read. */
  entry(isRepeated: boolean): string {
    const nowMs = Date.now();
    const ageOf = (ms: number): number => Math.abs(nowMs - ms);
    const [commit, ...earlier] = this.#commits;
    const list = (): string[] => earlier.map((one) => `${one.gtrid.slice(DATABASE_ID_DIGITS)}.${ageOf(one.ownMs)}`);
    return withQuery("", {
      store: this.#store,
      database: this.database,
      epoch: this.epoch,
      // The earlier records are many, so only a server that asks gets them. Without them, the evidence must not pass for fresh.
      readMsAgo: isRepeated || earlier.length === 0 ? ageOf(this.#readAtMs) : nowMs,
      ...(isRepeated && { earlier: list().join("_"), final: true }),
      ...(commit && { gtrid: commit.gtrid, atMs: commit.atMs, ageMs: ageOf(commit.ownMs) }),
    }).slice("?".length);
  }

  /** For a prepare. Never rejects: a failure is left to the next recovery, which meets it, too, and reports it. */
  async renew(): Promise<void> {
    this.#reading = joinable(this.#reading) ?? endsWithin(READ_MS, this.read());
    await this.#reading.catch(() => {});
  }

  async read(): Promise<void> {
    const startMs = Date.now();
    const rows = await this.#select().finally(() => {
      this.#reading = undefined;
    });
    this.#commits = rows.flatMap(({ gtrid, at_ms, now_ms }) => {
      const atMs = Math.max(0, Math.floor(Number(at_ms)));
      const ageMs = Math.max(0, Math.ceil(Number(now_ms)) - atMs);
      return GTRID.test(String(gtrid)) ? { gtrid: String(gtrid), atMs, ownMs: startMs - ageMs } : [];
    });
    this.epoch = Number(rows[0]?.epoch ?? 0);
    this.#readAtMs = startMs;
  }
}

/** Other programs write commit records, too. Longer gtrids than those of Cairn's clients could overfill the header. */
const GTRID = /^([0-9a-f]{2}){9,22}$/;
const TAKES_EVIDENCE = /^(POST \/dtx(\/.*\/prepare)?$|PUT \/sessions\/db-)/;
const DATABASE_IN_NAME = new RegExp(`(?<=${FORMAT_ID}\\.|/db-)[0-9a-f]{${DATABASE_ID_DIGITS}}`);

/** The ids of the databases that prepare or recover with this call. */
export const databasesIn = (method: string, path: string, body: object = {}): readonly string[] => {
  if (!TAKES_EVIDENCE.test(`${method} ${path}`)) return [];
  const { prepare = [] }: { readonly prepare?: readonly { readonly xid: string }[] } = body;
  const names = [path, ...prepare.map(({ xid }) => xid)];
  return [...new Set(names.flatMap((name) => DATABASE_IN_NAME.exec(name)?.[0] ?? []))];
};
