/**
 * One transaction in a process of its own, which ends itself by `kill -9` before or after one of its steps, or meets a fault
 * there. The test starts it for every step. Steps are the statements of the transaction and the calls of the service.
 */
import pg from "pg";
import type { PgClient, PgPool } from "../../client/src/adapters/pg.ts";
import { Cairn } from "../../client/src/index.ts";
import { withPostgres } from "../../client/src/postgres.ts";

export interface Scenario {
  readonly item: string;
  readonly does: "send" | "consume";
  /** From 0. */
  readonly step: number;
  readonly fault: "killed before" | "killed after" | "answer lost" | "service killed" | "connection killed" | "refused";
  /** Killed after this step as well. */
  readonly killedAfter?: number;
}

const scenario = JSON.parse(process.argv[2] ?? "{}") as Scenario;
let steps = -1;

const ask = (what: string): Promise<void> =>
  new Promise((resolve) => {
    process.once("message", () => resolve());
    process.send?.(what);
  });

const die = (): Promise<never> => {
  process.kill(process.pid, "SIGKILL");
  return new Promise(() => {});
};

/** Runs one step with what is to happen there. */
const step = async <T>(run: () => Promise<T>, client?: pg.PoolClient): Promise<T> => {
  if (steps === -1) return run();
  const number = steps++;
  const isHere = number === scenario.step;
  if (isHere && scenario.fault === "killed before") return die();
  if (isHere && scenario.fault === "service killed") await ask("restart");
  if (isHere && scenario.fault === "connection killed" && client !== undefined) {
    await pool.query("select pg_terminate_backend($1)", [(client as unknown as { processID: number }).processID]);
  }
  if (isHere && scenario.fault === "refused" && client !== undefined) {
    throw Object.assign(new Error("could not serialize access"), { code: "40001" });
  }
  const result = await run();
  if ((isHere && scenario.fault === "killed after") || number === scenario.killedAfter) return die();
  if (isHere && scenario.fault === "answer lost") throw new Error("the answer was lost");
  return result;
};

const pool = new pg.Pool({ max: 5 });
pool.on("error", () => {});
const stepwise: PgPool = {
  async connect(): Promise<PgClient> {
    const client = await pool.connect();
    const query = client.query.bind(client) as PgClient["query"];
    return {
      query: (text, values) => step(() => query(text, values), client),
      on: (event, listener) => client.on(event, listener),
      off: (event, listener) => client.off(event, listener),
      release: (error) => client.release(error),
    };
  },
  query: (text, values) => pool.query(text, values),
};
const ordinaryFetch = globalThis.fetch;
globalThis.fetch = (...given) => step(() => ordinaryFetch(...given));

const cairn = new Cairn({ retryForMs: 15_000 });
const db = await withPostgres(cairn, stepwise, { recoverEverySeconds: 0, onError: () => {} });
/** Through `tx.client`, so that the marks are steps, too. */
const insert = (tx: { readonly client: PgClient }) =>
  tx.client.query("insert into items (item) values ($1)", [scenario.item]);

if (scenario.does === "send") {
  steps = 0;
  await db
    .transaction(async (tx) => {
      await insert(tx);
      await tx.send(scenario.item, scenario.item);
    })
    .catch(() => {});
} else {
  // A restart for another scenario can lose the answer with the message. It returns when its lease ends.
  for await (const delivery of cairn.queue(scenario.item).deliveries({ leaseSeconds: 20 })) {
    steps = 0;
    await db
      .transaction(async (tx) => {
        await insert(tx);
        tx.accept(delivery);
      })
      .catch(() => {});
    break;
  }
}
steps = -1;
process.exit(0);
