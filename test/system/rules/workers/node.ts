/** The Node worker of the scenarios. `../stage.ts` describes its `SETUP`, and what it asks the test. */
import { createRequire } from "node:module";
import * as z from "zod";
import { Cairn, type Message, Reject, RetryLater, reportProgress } from "../../../../client/src/index.ts";
import { withMysql } from "../../../../client/src/mysql.ts";
import { withPostgres } from "../../../../client/src/postgres.ts";
import type { Act, Failure, Setup } from "../stage.ts";

const { DATABASE_URL = "", TEST_URL = "", SETUP = "" } = process.env;
const setup: Required<Setup> = JSON.parse(SETUP);

// The tests start this file as a bundle, which can't hold the drivers.
const require = createRequire(import.meta.url);
const isMysql = DATABASE_URL.startsWith("mysql:");
const pool = isMysql
  ? require("mysql2/promise").createPool(DATABASE_URL)
  : new (require("pg").Pool)({ connectionString: DATABASE_URL }).on("error", () => {});
const cairn = new Cairn();
const open: typeof withPostgres = isMysql ? (withMysql as never) : withPostgres;
const db = await open(cairn, pool);

const schema = z.object({
  task: z.string(),
  kwargs: z.object({ name: z.string(), channel: z.enum(setup.channels).optional() }),
});
type Job = Message<z.infer<typeof schema>>;
type Sql = { query(text: string): unknown };

const errorOf = (failure: Failure): Error => {
  if ("reject" in failure) return new Reject(failure.reject);
  if ("retryLater" in failure) return new RetryLater(failure.retryLater as number);
  if ("among" in failure) return new AggregateError(failure.among.map(errorOf));
  if ("duringCleanUp" in failure) return new SuppressedError(new Error("no clean-up"), errorOf(failure.duringCleanUp));
  return new Error(failure.error);
};

async function perform(job: Job, sql: Sql, part: "handler" | "step"): Promise<unknown> {
  const run = { name: job.body.kwargs.name, part, attempt: job.deliveryCount, isLast: job.lastDelivery === true };
  const answer = await fetch(TEST_URL, { method: "POST", body: JSON.stringify(run) });
  for (const act of (await answer.json()) as Act[]) {
    if ("sql" in act) await sql.query(act.sql);
    if ("progress" in act) reportProgress(job, act.progress === "0/0" ? { share: Number.NaN } : act.progress);
    if ("throw" in act) throw errorOf(act.throw);
    if ("return" in act) return act.return;
  }
  return undefined;
}

const { concurrency, timeoutSeconds, maxDeliveries } = setup;
const options = {
  concurrency,
  keepResults: true,
  retryDelaySeconds: setup.retryDelaySeconds,
  ...(timeoutSeconds && { handlerTimeoutSeconds: timeoutSeconds }),
  ...(maxDeliveries && { maxDeliveries }),
};
for (const name of setup.queues) {
  const queue = cairn.queue(name, { schema });
  if (setup.declare) await queue.declare(setup.declare);
  if (setup.kind === "transaction") db.consume(queue, (job, tx) => perform(job, tx, "handler"), options);
  if (setup.kind === "plain") queue.consume((job) => perform(job, pool, "handler"), options);
  if (setup.kind === "long") {
    const handle = async (job: Job) => {
      await perform(job, pool, "handler");
      return (tx: Sql) => perform(job, tx, "step");
    };
    db.consumeLong(queue, handle, options);
  }
}

process.once("SIGTERM", async () => {
  console.log("the worker stops");
  await cairn.stop(setup.drainSeconds ? { withinMs: setup.drainSeconds * 1_000 } : {});
  process.exit();
});

if (setup.send) {
  const { kwargs, options } = setup.send;
  if (setup.declare) await cairn.queue("jobs").declare(setup.declare);
  const sent = db.transaction((tx) => tx.send("jobs", { task: "run", kwargs }, options));
  await sent.catch((error) => console.log(`refused: ${error}`));
  await cairn.stop();
  await pool.end();
}
