import type pg from "pg";
import { open } from "./opening.ts";

/** Runs an application that declares the queue `jobs`, hands one job over, and stops. */
export async function runOnce(pool: pg.Pool, options: { schema?: string; table?: string } = {}): Promise<void> {
  const { cairn, db, jobs } = await open(pool, { outbox: true, ...options });
  await db.transaction((tx) => tx.send("jobs", "first"));
  await db.flush();
  await jobs.purge();
  await cairn.stop();
}

/** `destination` is a column and a name, such as `queue jobs`. */
export function addRows(pool: pg.Pool, destination: string, count: number, age: string, schema = "cairn") {
  const [column, ...name] = destination.split(" ");
  return pool.query(
    `insert into ${schema}.cairn_outbox (${column}, body, created_at) select $1, '1', now() - $2::interval from generate_series(1, ${count})`,
    [name.join(" "), age],
  );
}
