/** A worker for `steps.test.ts`. Its arguments are the URLs of Cairn and PostgreSQL, the queue, and the step in which it kills itself. */
import pg from "pg";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { type Job, workflow } from "../../../examples/steps/workflow.ts";

const [url, connectionString, queue, fatalStep] = process.argv.slice(2);
if (!url || !connectionString || !queue) throw new Error("give the URLs of Cairn and PostgreSQL, and a queue");
const pool = new pg.Pool({ connectionString });
const db = await withPostgres(new Cairn({ url }), pool, { schema: "cairn", recoverEverySeconds: 1 });

const note = async (
  on: { query(text: string, values: unknown[]): Promise<unknown> },
  step: string,
  value: unknown,
): Promise<string> => {
  await on.query("insert into effects (queue, text) values ($1, $2)", [queue, `${step} ${value}`]);
  if (step === fatalStep) process.kill(process.pid, "SIGKILL");
  return step;
};

const { handler } = workflow(db, queue, async (input, steps) => {
  await steps.transaction("reserve", (tx) => note(tx, "reserve", input));
  const result = await steps.call("charge", ({ idempotencyKey }) => note(pool, "charge", idempotencyKey));
  await steps.transaction("book", (tx) => note(tx, "book", result));
});
db.consumeLong<Job>(queue, handler, { leaseSeconds: 3 });
