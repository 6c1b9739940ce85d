/** What an application made of functions pays. A row shows the mean of its seeds, and each seed must keep the limits. */
import type { PostgresOptions } from "../../client/src/postgres.ts";
import { startVirtualPostgres } from "../../test/simulation/client/virtual-postgres.ts";
import type { Stage } from "../flows/flow.ts";
import type { LoadRow, Result } from "../load/load-row.ts";
import { type Figures, measureOrders, measureTurns } from "./orders.ts";
import { type Handling, onDynamo, onPostgres, type Shop } from "./shops.ts";

const SEEDS = [1, 2, 3, 4, 5];

/** The orders of one run, by their rate. */
const ORDERS = { 1: 60, 10: 160, 30: 240, 100: 600 } as const;

type Run = (openShop: (stage: Stage) => Promise<Shop>, seed: number) => Promise<Figures>;

const orders =
  (perSecond: keyof typeof ORDERS, handling?: Handling, warmOrders?: number): Run =>
  (openShop, seed) =>
    measureOrders(openShop, { perSecond, orders: ORDERS[perSecond], handling, warmOrders }, seed);

/** Without an option, functions need a while to notice each other. */
const UNTIL_SHARED = 400;

const turns: Run = (openShop, seed) => measureTurns(openShop, 2_000, seed);

const withSeeds = async (run: (seed: number) => Promise<Figures>, most: Partial<Figures>): Promise<Result> => {
  const runs: Figures[] = [];
  for (const seed of SEEDS) runs.push(await run(seed));
  const all = (name: string): readonly number[] => runs.map((figures) => figures[name as keyof Figures]);
  const mean = (name: string): number => all(name).reduce((sum, value) => sum + value) / runs.length;
  const limits = Object.entries({ left: 0, doubled: 0, errors: 0, ...most }).map(([of, atMost]) => ({
    of,
    measured: Math.max(...all(of)),
    atMost,
  }));
  return { ...Object.fromEntries(Object.keys(runs[0] as Figures).map((name) => [name, mean(name)])), limits };
};

const postgresRow =
  (way: string, ofApi: PostgresOptions) =>
  (name: string, run: Run, most: Partial<Figures> = {}): LoadRow<undefined> => ({
    name: `lambda: ${way}, ${name}`,
    measure: async () => {
      const server = await startVirtualPostgres();
      return withSeeds((seed) => run((stage) => onPostgres(stage, server, ofApi), seed), most).finally(server.stop);
    },
  });

const outbox = postgresRow("outbox", { outbox: true });
const recovering = postgresRow("outbox", { outbox: true, recoverEverySeconds: 1 });
const byDefault = postgresRow("no option", {});

const dynamo = (name: string, run: Run): LoadRow<undefined> => ({
  name: `lambda: DynamoDB, ${name}`,
  measure: () => withSeeds((seed) => run(onDynamo, seed), {}),
});

export const lambdaRows: readonly LoadRow<undefined>[] = [
  outbox("sends alone 100/s", orders(100), { calls: 0.25, wru: 1.8, p50Ms: 10, p99Ms: 220 }),
  outbox("a lone send", turns, { calls: 2, wru: 11 }),
  recovering("the same and a recovery", turns),
  outbox("handler 1/s", orders(1, "handler")),
  outbox("handler 10/s", orders(10, "handler")),
  outbox("handler 30/s", orders(30, "handler"), { dollars: 10.5 }),
  outbox("handler 100/s", orders(100, "handler"), { dollars: 5.5, p50Ms: 10 }),
  outbox("batchHandler 1/s", orders(1, "batchHandler")),
  outbox("batchHandler 10/s", orders(10, "batchHandler"), { dollars: 20 }),
  outbox("batchHandler 30/s", orders(30, "batchHandler"), { dollars: 10.5 }),
  outbox("batchHandler 100/s", orders(100, "batchHandler"), { dollars: 5.5, p50Ms: 10 }),
  outbox("no concurrency 100/s", orders(100, "serial")),
  byDefault("handler 1/s", orders(1, "handler")),
  byDefault("handler 10/s", orders(10, "handler", UNTIL_SHARED)),
  byDefault("handler 30/s", orders(30, "handler", UNTIL_SHARED), { dollars: 10.5 }),
  byDefault("handler 100/s", orders(100, "handler", UNTIL_SHARED), { dollars: 7.5, p50Ms: 10 }),
  dynamo("batchHandler 1/s", orders(1, "batchHandler")),
  dynamo("batchHandler 10/s", orders(10, "batchHandler")),
  dynamo("batchHandler 100/s", orders(100, "batchHandler")),
];
