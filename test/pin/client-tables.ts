/** The rows of the client's database, as statements. They name no owner and no setting, so that a test can load them as any user. */
import type { Pool as MysqlPool } from "mysql2/promise";
import pg from "pg";

type Value = string | Buffer | null;

/** The tests load these rows elsewhere, as the original. */
const FORGET_HOME = "update cairn_databases set home = null;\n";

export async function postgresDump(pool: pg.Pool): Promise<string> {
  const types = { getTypeParser: () => String };
  const rowsOf = async (text: string): Promise<Value[][]> => (await pool.query({ text, types, rowMode: "array" })).rows;
  const literal = (value: Value): string => (value === null ? "null" : pg.escapeLiteral(String(value)).trim());
  let dump = "";
  for (const [table] of await rowsOf("select tablename from pg_tables where schemaname = 'public' order by 1")) {
    for (const row of await rowsOf(`select * from ${table}`)) {
      dump += `insert into ${table} overriding system value values (${row.map(literal).join(", ")});\n`;
    }
  }
  for (const [name, value] of await rowsOf(
    "select sequencename, last_value from pg_sequences where schemaname = 'public' and last_value is not null",
  )) {
    dump += `select setval('${name}', ${value});\n`;
  }
  return dump.includes("cairn_databases") ? dump + FORGET_HOME : dump;
}

export async function mysqlDump(pool: MysqlPool): Promise<string> {
  const rowsOf = async (sql: string): Promise<Value[][]> =>
    (await pool.query({ sql, rowsAsArray: true, dateStrings: true }))[0] as Value[][];
  // Ids are binary, too, but they are readable.
  const literal = (value: Value): string =>
    pool.escape(/^[\w-]+$/.test(String(value)) && value ? String(value) : value);
  let dump = "";
  for (const [table] of await rowsOf("show tables")) {
    // `*` would leave out the invisible columns.
    const columns = (await rowsOf(`show columns from ${table}`))
      .map(([name]) => pool.escapeId(String(name)))
      .join(", ");
    for (const row of await rowsOf(`select ${columns} from ${table}`)) {
      dump += `insert into ${table} (${columns}) values (${row.map(literal).join(", ")});\n`;
    }
  }
  return dump.includes("cairn_databases") ? dump + FORGET_HOME : dump;
}
