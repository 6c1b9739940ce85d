/** Reads the commit records of applications' databases, on PostgreSQL and MySQL. It writes only the decisions of branches in doubt. */
import type { Decision } from "../../client/src/coordinator/endings.ts";
import { PLACE } from "../../client/src/databases/postgres/place.ts";
import { DATABASE_ID_DIGITS } from "../../client/src/xid-format.ts";
import { pgOptionsOf } from "../../local/database-tls.ts";
import type { DatabaseUrl, Kind } from "../../local/database-url.ts";
import { loadDriver } from "../../local/driver.ts";

export interface CommitRecord {
  readonly gtrid: string;
  /** By this machine's clock, so that the records of several databases can be compared. */
  readonly atMs: number;
  readonly jobs: string | null;
  readonly sent: string | null;
}

/** Cairn's tables in one schema. */
export interface Log {
  /** The URL, without its password. */
  readonly shown: string;
  /** The value of `PLACE`, on PostgreSQL. */
  readonly place?: unknown;
  /** The database has an id for each store that it has used. */
  readonly ids: readonly { readonly storeId: string; readonly id: string; readonly turn: number }[];
  /** Makes sure that a transaction without a record can no longer commit. */
  decide(gtrid: string): Promise<Decision>;
  /**
   * The committed transactions, in no order. It first waits for those that have written their record, and may still commit. A record
   * that `isFinished` has no branch, and names jobs that were finished without a transaction.
   */
  since(atMs: number): AsyncGenerator<CommitRecord & { readonly isFinished?: boolean }>;
  /** The last transactions before this time that have committed under this id of the database, the newest first. */
  lastBefore(id: string, atMs: number): Promise<readonly Pick<CommitRecord, "gtrid" | "atMs">[]>;
}

export interface OpenedLog extends Log {
  /** The stores with which one of its remaining transactions has committed. */
  readonly usedStores: readonly string[];
  readonly outboxStore: string | undefined;
}

type Row = Readonly<Record<string, unknown>>;

/** One connection, and the statements in which the databases differ. `table` is that of the commit records. */
interface Dialect {
  query(text: string, values?: readonly unknown[]): Promise<readonly Row[]>;
  /** What stands before the names of Cairn's tables, for each schema that has them. */
  prefixes(): Promise<readonly string[]>;
  /** Inserts an `aborted` record unless the key is taken, and reads the record. */
  abort(table: string, gtrid: string): Promise<readonly Row[]>;
  /** Each row has the table's columns, and its time in `at_ms`. It keeps only a few megabytes in memory. */
  committed(table: string, sinceMs: number): AsyncIterable<Row>;
  /** An expression for the milliseconds of a time. */
  inMs(time: string): string;
  readonly now: string;
  readonly place: string;
  /** Stands for the first value of a statement. */
  readonly value: string;
  end(): Promise<void>;
}

/** How long a statement waits for an application's transaction. */
const LOCK_SECONDS = 30;
/** A longer record is read alone. */
const SHARED_BYTES = 50_000;
const CONNECT_MS = 10_000;

/** Adds to `closers` what ends the connection. */
export async function openLogs(url: DatabaseUrl, closers: (() => Promise<void>)[]): Promise<readonly OpenedLog[]> {
  const { shown } = url;
  const explain = (error: Error): never => {
    throw new Error(`cannot use ${shown}: ${error.message || error}`, { cause: error });
  };
  try {
    const sql = await dialects[url.kind](url.secret);
    closers.push(sql.end);
    const [server] = await sql.query(`select ${sql.inMs(sql.now)} as now_ms, ${sql.place} as place`);
    const aheadMs = Number(server?.now_ms) - Date.now();
    const logs: OpenedLog[] = [];
    for (const prefix of await sql.prefixes()) {
      const table = `${prefix}cairn_transactions`;
      const rows = await sql.query(`select store_id, id, turn from ${prefix}cairn_databases`);
      const used = await sql.query(
        `select store_id from ${prefix}cairn_databases d
         where d.id in (select left(gtrid, ${DATABASE_ID_DIGITS}) from ${table} where outcome = 'committed')`,
      );
      // A database without an outbox lacks this table.
      const [lock] = await sql.query(`select store_id from ${prefix}cairn_outbox_lock`).catch(() => []);
      logs.push({
        shown,
        place: server?.place,
        usedStores: used.map((row) => String(row.store_id)),
        outboxStore: lock && String(lock.store_id),
        ids: rows.map((row) => ({ storeId: String(row.store_id), id: String(row.id), turn: Number(row.turn) })),
        async decide(gtrid) {
          const [row] = await sql.abort(table, gtrid).catch(explain);
          if (row === undefined) explain(new Error("a commit record is hidden from this user"));
          return row?.outcome === "committed" ? "commit" : "rollback";
        },
        async lastBefore(id, atMs) {
          const rows = await sql
            .query(
              `select gtrid, ${sql.inMs("decided_at")} as at_ms from ${table}
               where outcome = 'committed' and left(gtrid, ${DATABASE_ID_DIGITS}) = ${sql.value} and ${sql.inMs("decided_at")} < ${atMs + aheadMs}
               order by decided_at desc limit 1000`,
              [id],
            )
            .catch(explain);
          return rows.map((row) => ({ gtrid: String(row.gtrid), atMs: Number(row.at_ms) - aheadMs }));
        },
        async *since(atMs) {
          try {
            for await (const row of sql.committed(table, atMs + aheadMs)) {
              const [jobs = null, sent = null] = [row.jobs, row.sent] as (string | null | undefined)[];
              const isFinished = row.outcome === "finished";
              yield { gtrid: String(row.gtrid), atMs: Number(row.at_ms) - aheadMs, jobs, sent, isFinished };
            }
          } catch (error) {
            explain(error as Error);
          }
        },
      });
    }
    return logs;
  } catch (error) {
    return explain(error as Error);
  }
}

const dialects: Readonly<Record<Kind, (url: string) => Promise<Dialect>>> = {
  async postgres(url) {
    const { Client } = driver<typeof import("pg")>("pg", "PostgreSQL");
    const options = { connectionTimeoutMillis: CONNECT_MS, fallback_application_name: "cairn reconcile" };
    // The next statement fails, too.
    const client = new Client({ ...pgOptionsOf(url), ...options }).on("error", () => {});
    await client.connect();
    const query: Dialect["query"] = async (text, values = []) => (await client.query(text, [...values])).rows;
    // Row-level security then fails a statement, instead of hiding records from it.
    const begin = `begin isolation level read committed; set local lock_timeout = '${LOCK_SECONDS}s'; set local row_security = off;
                   set local statement_timeout = 0; set local idle_in_transaction_session_timeout = 0; set local synchronous_commit = on`;
    return {
      query,
      inMs: (time) => `extract(epoch from ${time}) * 1000`,
      now: "clock_timestamp()",
      place: PLACE,
      value: "$1",
      end: () => client.end(),
      async prefixes() {
        const rows = await query(
          `select quote_ident(nspname) as name from pg_class c join pg_namespace n on n.oid = relnamespace
           where relname = 'cairn_databases' and has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'select')`,
        );
        return rows.map(({ name }) => `${name}.`);
      },
      async abort(table, gtrid) {
        await query(begin);
        await query(`insert into ${table} (gtrid, outcome) values ($1, 'aborted') on conflict do nothing`, [gtrid]);
        const rows = await query(`select outcome from ${table} where gtrid = $1`, [gtrid]);
        await query("commit");
        return rows;
      },
      async *committed(table, sinceMs) {
        await query(`${begin}; lock table ${table} in share mode; commit`);
        // A table from before the log lacks its columns, whose names then refer to `missing`.
        await query(`${begin}; declare records no scroll cursor for
                     select found.* from (select null::text as jobs, null::text as sent) missing, lateral (
                       select gtrid, outcome, jobs, extract(epoch from decided_at) * 1000 as at_ms, octet_length(sent) as bytes,
                              case when octet_length(sent) <= ${SHARED_BYTES} then sent end as sent
                       from ${table} where outcome in ('committed', 'finished') and decided_at >= to_timestamp(${sinceMs / 1_000})) found`);
        const fetch = (): Promise<readonly Row[]> => query("fetch 100 from records");
        for (let rows = await fetch(); rows.length > 0; rows = await fetch()) {
          for (const row of rows) {
            const isLong = Number(row.bytes) > SHARED_BYTES;
            const [whole] = isLong ? await query(`select sent from ${table} where gtrid = $1`, [row.gtrid]) : [];
            yield { ...row, ...whole };
          }
        }
        await query("commit");
      },
    };
  },
  async mysql(uri) {
    const { createConnection } = driver<typeof import("mysql2")>("mysql2", "MySQL and MariaDB");
    const connection = createConnection({ uri, connectTimeout: CONNECT_MS, charset: "utf8mb4" }).on("error", () => {});
    const query: Dialect["query"] = async (text, values = []) =>
      (await connection.promise().query(text, [...values]))[0] as Row[];
    await query(`set autocommit = 1, innodb_lock_wait_timeout = ${LOCK_SECONDS}`);
    const inMs = (time: string): string => `timestampdiff(microsecond, '1970-01-01', ${time}) / 1000`;
    return {
      query,
      inMs,
      now: "utc_timestamp(6)",
      place: "null",
      value: "?",
      end: async () => connection.destroy(),
      prefixes: async () => ((await query("show tables like 'cairn\\_databases'")).length > 0 ? [""] : []),
      async abort(table, gtrid) {
        const insert = `insert into ${table} (gtrid, outcome) values (?, 'aborted')`;
        await query(`${insert} on duplicate key update outcome = outcome`, [gtrid]);
        return query(`select outcome from ${table} where gtrid = ?`, [gtrid]);
      },
      async *committed(table, sinceMs) {
        const since = `'1970-01-01' + interval ${Math.floor(sinceMs / 1_000)} second`;
        const records = `from ${table} where outcome in ('committed', 'finished') and decided_at >= ${since}`;
        await query(`select count(*) ${records} lock in share mode`);
        yield* connection.query(`select *, ${inMs("decided_at")} as at_ms ${records}`).stream({ highWaterMark: 1 });
      },
    };
  },
};

const driver = <Module>(entry: string, database: string): Module =>
  loadDriver<Module>(entry, (needed) => new Error(`this command needs ${needed}`), database);
