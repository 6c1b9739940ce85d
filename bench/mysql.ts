/** Compares a row and a message with the last release and with two plain rows, on each installed server. */
import { createPool, type Pool } from "mysql2/promise";
import { Cairn } from "../client/src/index.ts";
import { withMysql } from "../client/src/mysql.ts";
import { type Flavour, flavours, howToInstall } from "../test/support/needs/mysql.ts";
import { startMysql } from "../test/support/servers/mysql.ts";
import { filled, repeat } from "./peers/contest.ts";
import { type Defer, order, startOnFile, withStops } from "./peers/stage.ts";
import { loadLastRelease } from "./support/last-release.ts";
import { compareRates, headOf, RATE_WIDTHS, type Rates } from "./support/rates-beside-release.ts";
import { lineOf } from "./support/table.ts";

const CALLERS = 20;
/** Of all callers, in each round. */
const TRANSACTIONS = 1_000;

const INSERT = "insert into orders (item) values (?)";

/** A client with its own service. */
interface Version {
  readonly cairn: Cairn;
  readonly withMysql: typeof withMysql;
  /** For the client's tables. Each service needs its own. */
  readonly schema: string;
}

/** Prints a table in Markdown. False if a limit is missed. */
export async function measureMysql(print: (line: string) => void): Promise<boolean> {
  if (flavours.length === 0) throw new Error(`no server is installed: ${howToInstall.mariadb}`);
  print(lineOf(RATE_WIDTHS, ["server", ...headOf("two rows")]));
  print(lineOf(RATE_WIDTHS));
  let areMet = true;
  for (const flavour of flavours) {
    const { cells, isMet } = await withStops(async (defer) => compareRates(await startOn(flavour, defer)));
    print(lineOf(RATE_WIDTHS, [flavour, ...cells]));
    areMet &&= isMet;
  }
  return areMet;
}

async function startOn(flavour: Flavour, defer: Defer): Promise<Rates> {
  const server = await startMysql(flavour);
  defer(server.stop);
  const pool = createPool({ ...server.connection, connectionLimit: CALLERS + 4 });
  defer(() => pool.end());
  await pool.query("create table orders (id bigint auto_increment primary key, item text not null)");
  const { root, released, load } = await loadLastRelease(defer);
  const [former, current] = [await startOnFile(root), await startOnFile()];
  defer(() => Promise.all([former.stop(), current.stop()]));
  const base = {
    cairn: new released.Cairn({ url: former.baseUrl }),
    withMysql: (await load<Pick<Version, "withMysql">>("client/src/mysql.ts")).withMysql,
    schema: "released",
  };
  const today = { cairn: new Cairn({ url: current.baseUrl }), withMysql, schema: "today" };
  return { base: () => rowAndMessage(base, pool), today: () => rowAndMessage(today, pool), other: () => twoRows(pool) };
}

const twoRows = (pool: Pool): Promise<number> =>
  rateOf(async () => {
    const connection = await pool.getConnection();
    await connection.beginTransaction();
    await connection.query(INSERT, [order.item]);
    await connection.query(INSERT, [order.item]);
    await connection.commit();
    connection.release();
  });

async function rowAndMessage({ cairn, withMysql, schema }: Version, pool: Pool): Promise<number> {
  const queue = await filled({ cairn }, 0);
  const db = await withMysql(cairn, pool, { schema, recoverEverySeconds: 0 });
  const rate = await rateOf(
    () => db.transaction((tx) => tx.query(INSERT, [order.item]).then(() => tx.send(queue, order))),
    () => db.flush(),
  );
  await db.stop();
  const { available } = await queue.stats();
  if (available !== TRANSACTIONS) throw new Error(`${available} of ${TRANSACTIONS} messages have arrived`);
  return rate;
}

async function rateOf(transact: () => Promise<unknown>, finish?: () => Promise<void>): Promise<number> {
  const startMs = performance.now();
  await repeat(TRANSACTIONS, CALLERS, transact);
  await finish?.();
  return (TRANSACTIONS * 1_000) / (performance.now() - startMs);
}
