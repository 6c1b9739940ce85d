/** Gives a test file a PostgreSQL in `STORE_URL`, where the rigs and `startCairn` then keep their stores. */
import { randomUUID } from "node:crypto";
import pg from "pg";
import { afterAll, expect, vi } from "vitest";
import { startPgbouncer, startPostgres, urlOf } from "./servers/postgres.ts";

const server = await startPostgres();
const pooler = process.env.STORE === "pgbouncer" ? await startPgbouncer(server) : undefined;
process.env.STORE_URL = urlOf(pooler ?? server);

vi.mock(import("../../local/index.ts"), async (load) => {
  const { startCairn } = await load();
  return { startCairn: (options) => startCairn({ database: process.env.STORE_URL, table: randomUUID(), ...options }) };
});

afterAll(async () => {
  const client = new pg.Client(server.connection);
  await client.connect();
  const { rowCount } = await client.query("SELECT FROM pg_class WHERE relname = 'records'");
  await client.end();
  await pooler?.stop();
  await server.stop();
  expect(rowCount, "this file kept no store in PostgreSQL: give it the tag not-on-postgres-store").toBeGreaterThan(0);
});
