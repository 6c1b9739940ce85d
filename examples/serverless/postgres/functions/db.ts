import { Cairn } from "cairn-client";
import { withPostgres } from "cairn-client/postgres";
import pg from "pg";

export function openDb(options?: { readonly outbox: boolean }) {
  const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
  // Without a listener, a connection that breaks while it is idle ends the process.
  pool.on("error", console.error);
  // CairnRecovery recovers, so that no caller waits for that.
  return withPostgres(new Cairn(), pool, { ...options, recoverEverySeconds: 0 });
}
