import { randomUUID } from "node:crypto";
import { createPool, type Pool, type PoolOptions } from "mysql2/promise";
import { onTestFinished } from "vitest";
import { Cairn } from "../../../../client/src/index.ts";
import { type MysqlOptions, withMysql } from "../../../../client/src/mysql.ts";
import type { MysqlUnderTest } from "../../../support/mysql.ts";
import type { ServiceUnderTest } from "../../../support/service.ts";

export const insert = "insert into orders (item) values (?)";

/** A queue, and a database of the same name with the tables `orders` and `stock`. */
export async function newShop(service: Pick<ServiceUnderTest, "baseUrl">, mysql: MysqlUnderTest) {
  const name = `t${randomUUID().replaceAll("-", "")}`;
  const cairn = new Cairn({ url: service.baseUrl });
  const queue = cairn.queue(name);
  await queue.declare();
  await mysql.pool.query(`create database ${name}`);
  const settings = { ...mysql.server.connection, database: name };
  const newPool = (more: PoolOptions = {}) => {
    const pool = createPool({ ...settings, ...more });
    onTestFinished(() => pool.end().catch(() => {}));
    return pool;
  };
  const admin = newPool({ multipleStatements: true });
  await admin.query(`create table orders (id int auto_increment primary key, item text);
                     create table stock (id int primary key, count int); insert into stock values (1, 0), (2, 0)`);
  const column = async (sql: string, pool: Pool = admin) =>
    ((await pool.query({ sql, rowsAsArray: true }))[0] as unknown[][]).flat();
  const errors: string[] = [];
  // biome-ignore lint/suspicious/noExplicitAny: each test knows its answer
  const get = (path: string) => cairn.connection.call<any>("GET", path);
  const messages = async (of = name): Promise<{ body: string; headers?: object }[]> =>
    (await get(`/queues/${of}/messages?limit=500`)).messages;
  const bodies = async (of = name) => (await messages(of)).map(({ body }) => JSON.parse(body));
  return {
    ...{ name, cairn, queue, settings, newPool, admin, column, errors, get, messages, bodies },
    async open(options: MysqlOptions = {}, pool = newPool(), via = cairn) {
      const onError = (error: unknown) => void errors.push((error as Error).message);
      const db = await withMysql(via, pool, { recoverEverySeconds: 0, onError, ...options });
      onTestFinished(() => db.stop({ withinMs: 1_000 }));
      return db;
    },
    /** The rows and the messages, after a hand-over. */
    async both(db: { flush(): Promise<void> }) {
      await db.flush();
      return [await column("select item from orders order by id"), await bodies()];
    },
    /** Makes the transaction in which `run` runs statements the victim of a deadlock, and rejects with that error. */
    async deadlock(run: (text: string) => PromiseLike<unknown>) {
      const take = (id: number) => `update stock set count = count + 1 where id = ${id}`;
      const rival = await admin.getConnection();
      // The server rolls back the transaction that has written less.
      await rival.query(`begin; insert into orders (item) values ${Array(100).fill("('rival')")}; ${take(2)}`);
      await run(take(1));
      const waiting = rival.query(`${take(1)}; rollback`).finally(() => rival.release());
      await Promise.resolve(run(take(2))).finally(() => waiting);
    },
  };
}

/** The statements that run on the pool's connections from now on. */
export function statementsOf(pool: Pool) {
  const statements: string[] = [];
  const take = pool.getConnection.bind(pool);
  pool.getConnection = async () => {
    const taken = await take();
    const run = taken.query.bind(taken);
    return Object.assign(taken, {
      query(...given: Parameters<typeof run>) {
        statements.push(given[0].sql ?? given[0]);
        return run(...given);
      },
    });
  };
  return statements;
}
