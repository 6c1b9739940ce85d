/** The SQL of the table in a SQLite file. */
import type { DatabaseSync, StatementSync } from "node:sqlite";

export type Statements = Readonly<Record<"get" | "put" | "remove" | "expire" | "range" | "all", StatementSync>>;

/** The name of the table once it is fenced. */
const FENCED = "fenced_records";

/** Creates the table if it is missing. */
export const openStatements = (connection: DatabaseSync): Statements => {
  const table = isFenced(connection) ? FENCED : "records";
  // With rowids: without them, as in older files, a search reads each large record that it compares a key with.
  connection.exec(`
    CREATE TABLE IF NOT EXISTS ${table} (
      pk TEXT NOT NULL, sk TEXT NOT NULL, item BLOB NOT NULL, bytes INTEGER NOT NULL, ttl INTEGER,
      PRIMARY KEY (pk, sk)
    );
    CREATE INDEX IF NOT EXISTS expiring ON ${table} (ttl) WHERE ttl IS NOT NULL;
  `);
  const columns = `SELECT pk, sk, item, bytes FROM ${table}`;
  return {
    get: connection.prepare(`SELECT item, bytes FROM ${table} WHERE pk = ? AND sk = ?`),
    // REPLACE would move the row, and so write the pages of its key as well.
    put: connection.prepare(
      `INSERT INTO ${table} (pk, sk, item, bytes, ttl) VALUES (?1, ?2, ?3, ?4, ?5)
       ON CONFLICT DO UPDATE SET item = ?3, bytes = ?4, ttl = ?5`,
    ),
    remove: connection.prepare(`DELETE FROM ${table} WHERE pk = ? AND sk = ?`),
    // By key, because older files have no rowids.
    expire: connection.prepare(
      `DELETE FROM ${table} WHERE (pk, sk) IN (SELECT pk, sk FROM ${table} WHERE ttl <= ? ORDER BY ttl LIMIT ?)`,
    ),
    // SQLite seeks by one bound on each side, and would only filter by further ones. A blob sorts after all text.
    range: connection.prepare(
      `${columns} WHERE pk = ?1 AND sk BETWEEN max(?2, ?3) AND coalesce(?4, x'') AND sk <> ?3 ORDER BY sk`,
    ),
    all: connection.prepare(`${columns} WHERE (pk, sk) > (?, ?) ORDER BY pk, sk`),
  };
};

/**
 * A version that reads no format ignores `user_version`, too, but it fails when `records` is a view. After a rename alone it would
 * create an empty table, so call this in a transaction.
 */
export const fence = (connection: DatabaseSync): void => {
  if (isFenced(connection)) return;
  connection.exec(`ALTER TABLE records RENAME TO ${FENCED}; CREATE VIEW records AS SELECT * FROM ${FENCED}`);
};

const isFenced = (connection: DatabaseSync): boolean =>
  connection.prepare("SELECT 1 FROM sqlite_master WHERE name = ?").get(FENCED) !== undefined;
