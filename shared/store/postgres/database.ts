/** The connections to PostgreSQL. Nothing here needs a session, so a pooler may be in between. */
import type { Client, QueryArrayResult } from "pg";
import { Availability } from "./availability.ts";
import { Pool, type Purpose } from "./pool.ts";
import { REPORT, type Seen, Standbys } from "./standbys.ts";

/** Values are text, as the server sends them. */
export type Row = readonly (string | null)[];

/** Sends statements in one round trip. Returns the rows of the last one that has columns. */
export type Send = (sql: string) => Promise<readonly Row[]>;

/**
 * Statistics are outdated as soon as a backlog grows. With them, the planner may read and sort a whole queue for its first record, or
 * spend far longer on compiling a statement than on running it.
 */
export const BY_INDEX: readonly string[] = ["enable_seqscan = off", "enable_bitmapscan = off", "jit = off"];

export const LOCK_TIMEOUT = "lock_timeout = '6s'";

/** A commit waits for the disk and for synchronous standbys, whatever the database's default is. */
export const MAKE_DURABLE = `set_config('synchronous_commit',
    CASE current_setting('synchronous_commit') WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, true)`;

const setLocal = (settings: readonly string[]): string => settings.map((one) => `SET LOCAL ${one};`).join(" ");

/**
 * The server doesn't notice that a client has stopped waiting, so it must end the statement first. A pooler would refuse this as a
 * setting of the connection.
 */
const TIME_LIMIT = "statement_timeout = '8s'";

/** `query` needs the warnings. */
const TO_WRITE: readonly string[] = [TIME_LIMIT, "client_min_messages = warning"];

/** A process that freezes or loses its network in a transaction holds up the others for 2 s, or for 4 s if the server is still sending to it. */
const BEGIN = `BEGIN ISOLATION LEVEL READ COMMITTED;
  ${setLocal([...BY_INDEX, ...TO_WRITE, LOCK_TIMEOUT, "idle_in_transaction_session_timeout = '2s'", "tcp_user_timeout = '4s'"])}
  SELECT FROM ${MAKE_DURABLE};`;

/** A standby refuses READ WRITE. After a failover, its outdated records must not pass for current ones. */
const ON_PRIMARY = `SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE; ${setLocal([TIME_LIMIT])}`;

const IF_WRITABLE = `SET TRANSACTION ISOLATION LEVEL READ COMMITTED; ${setLocal(TO_WRITE)}`;

/** More than the free space that a full table is likely to have. */
const FILLER = "convert_to(repeat('x', 1000000), 'UTF8')";

/** The application may have changed the driver's parsers. */
const asText = { getTypeParser: () => (text: string) => text };

/** `end` is the transaction's last round trip. `last` follows its statements. */
type Work<T> = (send: Send, end: (sql: string, last?: "COMMIT") => ReturnType<Send>) => Promise<T>;

/**
 * Each failure of the database is an `Outage`. No statement is repeated, and no error is taken for a rollback: the server can commit,
 * and then answer with an error or not at all.
 */
export class Database {
  /** Quoted. */
  readonly schema: string;
  readonly availability: Availability;
  readonly pool: Pool;
  readonly standbys = new Standbys();
  /** For the functions. Without `pg_temp`, temporary tables would come first. */
  readonly #inSchema: string;

  constructor(newClient: () => Client, schema: string, usualConnections?: number, connectMs?: number) {
    this.pool = new Pool(newClient, usualConnections, connectMs);
    this.schema = `"${schema.replaceAll('"', '""')}"`;
    this.#inSchema = `SET LOCAL search_path = ${this.schema}, pg_temp;`;
    // The probe takes the lock of a write to the records, so that it fails as those do behind VACUUM FULL or REINDEX.
    const probe = (needsRoom: boolean): string => `${BEGIN} LOCK ${this.schema}.records IN ROW EXCLUSIVE MODE;
      UPDATE ${this.schema}.store SET probe = ${needsRoom ? FILLER : "NULL"}`;
    this.availability = new Availability((needsRoom) =>
      this.#connected("probe", (_, end) => end(probe(needsRoom), "COMMIT")),
    );
  }

  read(sql: string): Promise<readonly Row[]> {
    return this.callToRead(`${setLocal(BY_INDEX)} ${sql}`);
  }

  /** One round trip for the functions of the schema, which have their own settings. */
  callToRead(sql: string): Promise<readonly Row[]> {
    return this.#connected("read", (_, end) => end(`${ON_PRIMARY} ${this.#inSchema} ${sql}`));
  }

  /** The same without READ WRITE, which would override a database that was set to read-only. */
  async callToWrite(sql: string): Promise<readonly Row[]> {
    await this.availability.beforeWrite();
    return this.#connected("commit", (_, end) => end(`${IF_WRITABLE} ${this.#inSchema} ${sql}`));
  }

  /** A transaction of one round trip. */
  write(sql: string): Promise<readonly Row[]> {
    return this.transaction((_, commit) => commit(sql));
  }

  /** `work` must end with `commit`, which sends its statements together with COMMIT. If it throws, nothing is committed later. */
  async transaction<T>(work: (send: Send, commit: Send) => Promise<T>): Promise<T> {
    await this.availability.beforeWrite();
    return this.#connected("commit", (send, end) => {
      let begin = `${BEGIN} ${this.#inSchema}`;
      const begun = (sql: string): string => {
        const text = `${begin} ${sql}`;
        begin = "";
        return text;
      };
      return work(
        (sql) => send(begun(sql)),
        (sql) => end(begun(sql), "COMMIT"),
      );
    });
  }

  /** Resolves when no failover to a synchronous standby can undo what was seen. */
  confirm(seen: Seen): Promise<void> {
    return this.standbys.confirm(seen, async () => {
      const outage = await this.availability.findOutage();
      if (outage !== undefined) throw outage;
    });
  }

  close(): Promise<void> {
    this.availability.stop();
    return this.pool.close();
  }

  #connected<T>(purpose: Purpose, work: Work<T>): Promise<T> {
    const fail = (cause: unknown): never => {
      throw this.availability.note(cause);
    };
    return this.pool.use(
      purpose,
      (ask) => {
        const tablesOf = (sql: string) => ask((client) => query(client, sql)).catch(fail);
        return work(
          async (sql) => (await tablesOf(sql)).at(-1) ?? [],
          async (sql, last) => {
            const number = this.standbys.number();
            const tables = await tablesOf(`${sql}; ${REPORT}; ${last ?? ""}`);
            const { isOtherServer, hasWritten } = this.standbys.note(number, tables.at(-1)?.[0] ?? []);
            if (isOtherServer) this.pool.renew();
            if (hasWritten) this.pool.dropAbandoned();
            return tables.at(-2) ?? [];
          },
        );
      },
      fail,
    );
  }
}

/**
 * The rows of each statement that has columns. If an operator cancels a commit that waits for a standby, the server reports success,
 * with a warning. That has no code of its own, and its text depends on the server's language.
 */
async function query(client: Client, text: string): Promise<readonly (readonly Row[])[]> {
  let cancelled: Error | undefined;
  const listen = ({ routine, message }: { routine?: string | undefined; message?: string | undefined }): void => {
    if (routine === "SyncRepWaitForLSN") cancelled = new Error(message);
  };
  client.on("notice", listen);
  const results: QueryArrayResult | QueryArrayResult[] = await client
    .query({ text, rowMode: "array", types: asText })
    .finally(() => client.off("notice", listen));
  if (cancelled !== undefined) throw cancelled;
  return [results].flat().flatMap(({ fields, rows }) => (fields.length > 0 ? [rows] : []));
}
