/**
 * Any text as an SQL literal. Escapes would depend on the session's `sql_mode` and character set, and placeholders on the pool's
 * options, so text with special characters is written in hex.
 */
export const literal = (text: string): string =>
  /^[\w .,+=/-]*$/.test(text) ? `'${text}'` : `_utf8mb4 x'${Buffer.from(text).toString("hex")}'`;

export const listOf = (texts: readonly string[]): string => texts.map(literal).join();

export const quoted = (name: string): string => `\`${name.replaceAll("`", "``")}\``;

/**
 * Deletes a table's rows with these primary keys. With `IN (…)`, the server may read the whole table, and then waits for each row
 * that an open transaction has inserted.
 */
export const deleteByKeys = (table: string, key: "id" | "gtrid", keys: readonly string[]): string =>
  `delete ${table} ${fromKeys(table, key, keys)}`;

/** The FROM and WHERE of a statement that locks only the rows with these primary keys. */
export const fromKeys = (table: string, key: "id" | "gtrid", keys: readonly string[]): string => {
  const isId = key === "id";
  const json = JSON.stringify(isId ? keys : keys.map((one) => Buffer.from(one).toString("hex")));
  const wanted = `json_table('${json}', '$[*]' columns (one ${isId ? "bigint" : "varchar(256)"} path '$')) as wanted`;
  const where = `where ${key} = ${isId ? "wanted.one" : "unhex(wanted.one)"}`;
  return `from ${wanted} straight_join ${table} force index (primary) ${where}`;
};

/** Like `deleteByKeys`. On a connection without a database, MySQL refuses an update that has a `json_table`. */
export const updateByIds = (table: string, ids: readonly string[], change: string): string => {
  const wanted = `(${ids.map((id) => `select ${id} as one`).join(" union all ")}) as wanted`;
  return `update ${wanted} straight_join ${table} force index (primary) set ${change} where id = wanted.one`;
};

/**
 * Whether this is a single statement that can't set a savepoint, begin a transaction or end one, unless it fails. Neither can the
 * triggers and stored functions that it runs.
 */
export const isOrdinary = (text: string): boolean =>
  /^\s*(select|insert|update|delete|replace|with)\b[^;]*(;\s*)?$/i.test(text);

/** Space or a comment. The server runs what a comment with an exclamation mark contains, so only that mark counts. */
const GAP = String.raw`(?:\s|(?:#|--)[^\n]*\n|/\*M?!\d*(?!\d)|/\*(?!M?!)(?:[^*]|\*(?!/))*\*/)`;
const COMMITS = new RegExp(String.raw`^${GAP}*(?:commit|start${GAP}+transaction|begin(?!${GAP}+not\b))\b`, "i");

/** Whether the text begins with COMMIT, or with a BEGIN, which commits too. MariaDB's BEGIN NOT ATOMIC is only a block. */
export const isCommit = (text: string): boolean => COMMITS.test(text);
