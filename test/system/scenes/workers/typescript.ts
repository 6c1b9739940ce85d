/** The scenes' worker for the TypeScript client. `../README.md` has its contract. */
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import * as z from "zod";
import { Cairn, type Message, Reject, RetryLater, reportProgress } from "../../../../client/src/index.ts";
import { withMysql } from "../../../../client/src/mysql.ts";
import { withPostgres } from "../../../../client/src/postgres.ts";

const { DATABASE_URL = "", SCHEMA, FOLDER = "", MAX_DELIVERIES, CONCURRENCY, TIMEOUT_SECONDS } = process.env;

const schema = z.object({
  name: z.string(),
  attempts: z.number().optional(),
  sql: z.string().optional(),
  trySql: z.string().optional(),
  progress: z.unknown().optional(),
  wait: z.boolean().optional(),
  fail: z.string().optional(),
  reject: z.string().optional(),
  retryLater: z.number().optional(),
  result: z.unknown().optional(),
});

export type Body = z.infer<typeof schema>;

// The tests start this file as a bundle, which can't hold the drivers.
const require = createRequire(import.meta.url);
const isMysql = DATABASE_URL.startsWith("mysql:");
const pool = isMysql
  ? require("mysql2/promise").createPool(DATABASE_URL)
  : new (require("pg").Pool)({ connectionString: DATABASE_URL });
const cairn = new Cairn();
const open: typeof withPostgres = isMysql ? (withMysql as never) : withPostgres;
// A recovery is also the check for a copy.
const db = await open(cairn, pool, { schema: SCHEMA, recoverEverySeconds: 5 });
const jobs = await cairn.queue("jobs", { schema }).declare({ maxDeliveries: Number(MAX_DELIVERIES) });
const insert = `insert into orders (item) values (${isMysql ? "?" : "$1"})`;

db.consume(
  jobs,
  async (message, tx) => {
    const { body, deliveryCount, group } = message;
    const item = `${body.name} ${deliveryCount}`;
    console.log(`started ${item}`);
    await tx.query(insert, [item]);
    await tx.send("receipts", item, { ...(group && { group }) });
    if (deliveryCount > (body.attempts ?? deliveryCount)) return undefined;
    if (body.sql) await tx.query(body.sql);
    if (body.trySql) await tx.query(body.trySql).catch(() => {});
    if (body.progress) reportProgress(message, body.progress);
    if (body.wait) await wait(message, item);
    if (body.fail) throw new Error(body.fail);
    if (body.reject) throw new Reject(body.reject);
    if (body.retryLater) throw new RetryLater(body.retryLater);
    return body.result;
  },
  { keepResults: true, concurrency: Number(CONCURRENCY), handlerTimeoutSeconds: Number(TIMEOUT_SECONDS) },
);

async function wait({ body, signal }: Message<Body>, item: string): Promise<void> {
  console.log(`waiting ${item}`);
  signal.addEventListener("abort", () => console.log(`cancelled ${item}`));
  while (!existsSync(join(FOLDER, body.name))) await sleep(50);
  console.log(`continuing ${item}`);
}

process.once("SIGTERM", async () => {
  const stopped = cairn.stop();
  console.log("stopping");
  await stopped;
  await pool.end();
});
