/** The README's example with no option through each interface, with small and large bodies, beside the last release. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { PrismaPg } from "@prisma/adapter-pg";
import knex from "knex";
import { createPool } from "mysql2/promise";
import type pg from "pg";
import type * as knexAdapter from "../client/src/databases/postgres/adapters/knex.ts";
import type * as prismaAdapter from "../client/src/databases/postgres/adapters/prisma.ts";
import type * as client from "../client/src/index.ts";
import type * as mysql from "../client/src/mysql.ts";
import type * as postgres from "../client/src/postgres.ts";
import type * as server from "../local/index.ts";
import { newPrisma } from "../test/client/support/prisma.ts";
import { startMysql } from "../test/support/servers/mysql.ts";
import type { EmbeddedOptions } from "./embedded/embedded.ts";
import { chosen, repeat } from "./peers/contest.ts";
import { expectOnce, type Numbered, takeMessages, upTo } from "./peers/ledger.ts";
import { CREATE_ORDERS, type Defer, newName, startOnFile, startPool, withStops } from "./peers/stage.ts";
import { loadLastRelease } from "./support/last-release.ts";
import { mediansOf, untilClear } from "./support/rounds.ts";
import { lineOf } from "./support/table.ts";

/** One version of Cairn, with a database and the table of orders. */
interface Shop {
  readonly cairn: client.Cairn;
  readonly db: Pick<postgres.Transactions<unknown>, "transaction" | "consume" | "stop">;
}

/** `root` is the folder with the version's sources. */
type Open = (root: string, defer: Defer) => Promise<Shop>;

const SENDERS = 8;
const HANDLERS = 12;
const CONNECTIONS = 24;
/** Noise moves a ratio by about a tenth. */
const LEAST_RATIO = 0.9;
const BODIES = [
  { name: "300 B", bytes: 300, orders: 1_000 },
  { name: "100 KB", bytes: 100_000, orders: 150 },
];
const WIDTHS = [28, 8, 18, 7];

const load = <Module>(root: string, file: string): Promise<Module> => import(join(root, file));

const newPool = async (defer: Defer): Promise<pg.Pool> => {
  const pool = await startPool(CONNECTIONS, defer);
  await pool.query(CREATE_ORDERS);
  return pool;
};

const newClient = async (root: string, defer: Defer): Promise<client.Cairn> => {
  const service = await startOnFile(root);
  defer(service.stop);
  const { Cairn } = await load<typeof client>(root, "client/src/index.ts");
  return new Cairn({ url: service.baseUrl });
};

const embedded =
  (adapt: (root: string, pool: pg.Pool, defer: Defer) => Promise<unknown>): Open =>
  async (root, defer) => {
    const pool = await newPool(defer);
    const { openCairn } = await load<typeof server>(root, "local/index.ts");
    return openCairn((await adapt(root, pool, defer)) as pg.Pool, { direct: pool });
  };

const interfaces: Readonly<Record<string, Open>> = {
  pg: embedded(async (_root, pool) => pool),
  Knex: embedded(async (root, { options: { user, host, port, database } }, defer) => {
    const connection = { user, host, port, database } as knex.Knex.PgConnectionConfig;
    const orm = knex({ client: "pg", connection, pool: { max: CONNECTIONS } });
    defer(() => orm.destroy());
    return (await load<typeof knexAdapter>(root, "client/src/databases/postgres/adapters/knex.ts")).fromKnex(orm);
  }),
  Prisma: embedded(async (root, pool) => {
    const { fromPrisma } = await load<typeof prismaAdapter>(root, "client/src/databases/postgres/adapters/prisma.ts");
    return fromPrisma(await newPrisma(new PrismaPg(pool)));
  }),
  async "a separate service"(root, defer) {
    const [pool, cairn] = [await newPool(defer), await newClient(root, defer)];
    const { withPostgres } = await load<typeof postgres>(root, "client/src/postgres.ts");
    return { cairn, db: await withPostgres(cairn, pool) };
  },
  async MariaDB(root, defer) {
    const { connection, stop } = await startMysql("mariadb");
    defer(stop);
    const pool = createPool({ ...connection, connectionLimit: CONNECTIONS });
    defer(() => pool.end());
    await pool.query("create table orders (n int, item text not null, payments int default 0, key (n))");
    const cairn = await newClient(root, defer);
    const { withMysql } = await load<typeof mysql>(root, "client/src/mysql.ts");
    return { cairn, db: (await withMysql(cairn, pool)) as unknown as Shop["db"] };
  },
};

/** Prints a table in Markdown. False if a row is slower than the last release. */
export const measureInterfaces = (
  print: (line: string) => void,
  { only, scale = 1, rounds = 3 }: EmbeddedOptions,
): Promise<boolean> =>
  withStops(async (deferAll) => {
    const { root } = await loadLastRelease(deferAll);
    const rows = Object.entries(interfaces).flatMap(([name, open]) =>
      BODIES.map((body) => ({ ...body, name: `${name}; ${body.name}`, open })),
    );
    print(lineOf(WIDTHS, ["interface; body", "a second", "× the last release", "verdict"]));
    print(lineOf(WIDTHS));
    let areMet = true;
    for (const { name, open, bytes, orders } of chosen(rows, only)) {
      const { today, ratio } = await withStops(async (defer) => {
        const start = async (folder: string): Promise<() => Promise<number>> => {
          const shop = await open(folder, defer);
          defer(() => shop.db.stop().then(() => shop.cairn.stop()));
          const measure = (): Promise<number> => rateOf(shop, Math.ceil(orders * scale), bytes);
          // V8 must first optimize the code.
          await measure();
          return measure;
        };
        const versions = { base: await start(root), today: await start(join(import.meta.dirname, "..")) };
        return mediansOf(await untilClear(versions, [({ base, today }) => today >= LEAST_RATIO * base], rounds));
      });
      print(lineOf(WIDTHS, [name, today.toFixed(), ratio.toFixed(2), ratio >= LEAST_RATIO ? "met" : "missed"]));
      areMet &&= ratio >= LEAST_RATIO;
    }
    return areMet;
  });

/** The handlers run beside the senders. Throws unless each order has one receipt. */
async function rateOf({ cairn, db }: Shop, orders: number, bytes: number): Promise<number> {
  const [payments, receipts] = [newName(), newName()];
  for (const name of [payments, receipts]) await cairn.queue(name).declare();
  await db.transaction((tx) => tx.query("delete from orders"));
  // PostgreSQL would compress a repeated letter to nothing.
  const note = Buffer.from(upTo(bytes * 0.75).map(() => Math.random() * 256)).toString("base64");
  const { promise: paid, resolve } = Promise.withResolvers<void>();
  let left = orders;
  const startMs = performance.now();
  const consumer = db.consume<Numbered>(
    payments,
    async ({ body: { n } }, tx) => {
      await tx.query(`update orders set payments = payments + 1 where n = ${n}`);
      await tx.send(receipts, { n });
      if (--left === 0) resolve();
    },
    { concurrency: HANDLERS },
  );
  await repeat(orders, SENDERS, (n) =>
    db.transaction(async (tx) => {
      await tx.query(`insert into orders (item, n) values ('coffee', ${n})`);
      await tx.send(payments, { n, note });
    }),
  );
  await paid;
  await consumer.stop();
  while ((await cairn.queue(receipts).stats()).available < orders) await sleep(5);
  const rate = (orders * 1_000) / (performance.now() - startMs);
  expectOnce("receipts", await takeMessages(cairn, receipts), upTo(orders));
  return rate;
}
