/** The connections to PostgreSQL. Nothing here needs a session, so a pooler may be in between. */
import type { Pool, PoolClient, QueryArrayResult } from "pg";
import { Availability } from "./availability.ts";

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

/** A process that freezes or loses its network in a transaction holds up the others for 2 s, or for 4 s if the server is still sending to it. */
const BEGIN = `BEGIN ISOLATION LEVEL READ COMMITTED;
  ${setLocal([...BY_INDEX, LOCK_TIMEOUT, "idle_in_transaction_session_timeout = '2s'", "tcp_user_timeout = '4s'"])}
  SELECT FROM ${MAKE_DURABLE};`;

/** A standby refuses READ WRITE. After a failover, its outdated records must not pass for current ones. */
const ON_PRIMARY = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE;";

/** More than the free space that a full table is likely to have. */
const FILLER = "convert_to(repeat('x', 1000000), 'UTF8')";

/** The application may have changed the driver's parsers. */
const asText = { getTypeParser: () => (text: string) => text };

const ignore = (): void => {};

/** Each failure of the database is an `Outage`. No statement is repeated: without an answer, it may have been committed. */
export class Database {
  /** Quoted. */
  readonly schema: string;
  readonly availability: Availability;
  readonly #pool: Pool;
  /** For the functions. Without `pg_temp`, temporary tables would come first. */
  readonly #inSchema: string;

  constructor(pool: Pool, schema: string) {
    // A broken connection also fails its next statement, or leaves the pool.
    this.#pool = pool.on("error", ignore).on("connect", (client) => client.on("error", ignore));
    this.schema = `"${schema.replaceAll('"', '""')}"`;
    this.#inSchema = `SET LOCAL search_path = ${this.schema}, pg_temp;`;
    this.availability = new Availability((needsRoom) =>
      this.#connected((send) =>
        send(`${BEGIN} UPDATE ${this.schema}.store SET probe = ${needsRoom ? FILLER : "NULL"}; COMMIT`),
      ),
    );
  }

  read(sql: string): Promise<readonly Row[]> {
    return this.callToRead(`${setLocal(BY_INDEX)} ${sql}`);
  }

  /** One round trip for the functions of the schema, which have their own settings. */
  callToRead(sql: string): Promise<readonly Row[]> {
    return this.#connected((send) => send(`${ON_PRIMARY} ${this.#inSchema} ${sql}`));
  }

  /** The same without READ WRITE, which would override a database that was set to read-only. */
  async callToWrite(sql: string): Promise<readonly Row[]> {
    await this.availability.beforeWrite();
    return this.#connected((send) => send(`SET TRANSACTION ISOLATION LEVEL READ COMMITTED; ${this.#inSchema} ${sql}`));
  }

  /** A transaction of one round trip. */
  write(sql: string): Promise<readonly Row[]> {
    return this.transaction((_, commit) => commit(sql));
  }

  /** `work` must end with `commit`, which sends its statements together with COMMIT. If it throws, nothing is committed later. */
  async transaction<T>(work: (send: Send, commit: Send) => Promise<T>): Promise<T> {
    await this.availability.beforeWrite();
    return this.#connected((send) => {
      let begin = `${BEGIN} ${this.#inSchema}`;
      const within: Send = (sql) => {
        const text = `${begin} ${sql}`;
        begin = "";
        return send(text);
      };
      return work(within, (sql) => within(`${sql}; COMMIT`));
    });
  }

  close(): Promise<void> {
    this.availability.stop();
    return this.#pool.end();
  }

  async #connected<T>(work: (send: Send) => Promise<T>): Promise<T> {
    const fail = (cause: unknown): never => {
      throw this.availability.note(cause);
    };
    const client = await this.#pool.connect().catch(fail);
    try {
      const result = await work((sql) => rowsOf(client, sql).catch(fail));
      client.release();
      return result;
    } catch (error) {
      // It may be in a transaction, or lead to a server that is no longer the primary.
      client.release(true);
      throw error;
    }
  }
}

async function rowsOf(client: PoolClient, text: string): Promise<readonly Row[]> {
  const results: QueryArrayResult | QueryArrayResult[] = await client.query({ text, rowMode: "array", types: asText });
  return [results].flat().findLast(({ fields }) => fields.length > 0)?.rows ?? [];
}
