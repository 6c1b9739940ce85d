import { createPool } from "mysql2/promise";
import { withMysql } from "../../../client/src/mysql.ts";
import type { MysqlUnderTest } from "../../support/mysql.ts";
import { type Application, newName, type Site } from "./site.ts";

export async function onMysql(site: Site, mysql: MysqlUnderTest, options = {}): Promise<Application> {
  const name = newName();
  await mysql.pool.query(`create database ${name}`);
  const url = Object.assign(new URL(mysql.server.url), { pathname: `/${name}` }).href;
  const pool = createPool({ uri: url, connectionLimit: 20 });
  const db = await withMysql(site.cairn, pool, { recoverEverySeconds: 0, onError() {}, ...options });
  site.closers.push(() => pool.end());
  const query = async (text: string) => (await pool.query(text))[0] as Record<string, unknown>[];
  const age = (seconds: number) =>
    query(`update cairn_transactions set decided_at = decided_at - interval ${seconds} second`);
  await db.recover();
  // The tests use only what both databases have.
  const application = { url, db: db as unknown as Application["db"], query, age, hasOutbox: true };
  site.applications.push(application);
  return application;
}
