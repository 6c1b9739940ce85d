import { createConnection } from "mysql2/promise";
import type pg from "pg";
import { useMysql } from "../../../support/mysql.ts";
import type { Flavour } from "../../../support/needs/mysql.ts";
import { expect, onTestFinished } from "../side-by-side.ts";
import { databaseName } from "./database.ts";
import { asMysql, driver } from "./mysql-driver.ts";
import type { Schema, Settings, SqlServer } from "./server.ts";

export function useSqlServer(): SqlServer {
  // The server's time zone differs from the client's, as it does for many users.
  const mysql = useMysql(databaseName as Flavour, "max-connections=500", "default-time-zone=+05:30");
  return {
    get settings() {
      return mysql.server.connection;
    },
    get pool() {
      return mysql.pool as never;
    },
    async newSchema(name) {
      await mysql.pool.query(`create database ${name}`);
      return newSchema(name, this.settings);
    },
  };
}

/** The application has a user of its own, without global privileges. */
async function newSchema(name: string, server: Settings): Promise<Schema> {
  const user = name.slice(0, 32);
  const settings = { ...server, user, database: name };
  const newPool = (more: object = {}) => {
    const pool = driver.newPool({ ...settings, ...more });
    // The pool reports the connections that a test has ended.
    onTestFinished(() => pool.end().catch(() => {}));
    return pool;
  };
  const admin = newPool({ user: server.user, multipleStatements: true });
  const adminIds: number[] = [];
  asMysql(admin).pool.on("connection", ({ threadId }) => adminIds.push(threadId));
  await admin.query(`create table orders (id serial primary key, item varchar(255) collate utf8mb4_bin);
                     create user ${user}; grant all on ${name}.* to ${user}`);
  // Not by its user, because a connection that runs a trigger is listed under the trigger's definer.
  const ofApplication = () =>
    `from information_schema.processlist where db = '${name}' and id not in (connection_id(), ${adminIds})`;
  const column = async (text: string) => (await driver.rows(admin, text)).flat();
  const endConnections = async () => {
    const ids = (await column(`select id ${ofApplication()}`)).filter((id) => !adminIds.includes(Number(id)));
    // A connection may have ended on its own.
    await Promise.allSettled(ids.map((id) => admin.query(driver.kill(Number(id)))));
    await expect.poll(() => column(`select id ${ofApplication()} and id in (${[0, ...ids]})`)).toEqual([]);
  };
  const change = async (statement: string, undo: string) => {
    await admin.query(statement);
    await endConnections();
    return () => admin.query(undo);
  };
  const limitTo = (count: number) => `alter user ${user} with max_user_connections ${count}`;
  return {
    ...{ settings, admin, newPool, endConnections },
    newSerializablePool(more?: pg.PoolConfig) {
      const pool = newPool(more);
      asMysql(pool).pool.on("connection", (one) => one.query("set session transaction isolation level serializable"));
      return pool;
    },
    activity: () =>
      column(`select info ${ofApplication()}
              and (command <> 'Sleep' or id in (select trx_mysql_thread_id from information_schema.innodb_trx))`),
    waitForLocks: () => admin.query("lock tables orders write; unlock tables"),
    createUser: async () => user,
    refuseLogins: () => change(`alter user ${user} account lock`, `alter user ${user} account unlock`),
    async useUpConnections() {
      const undo = await change(limitTo(1), limitTo(0));
      const only = await createConnection({ host: server.host, port: server.port, user });
      return () => only.end().then(undo);
    },
    refuseWrites() {
      const undo = "set global read_only = off";
      onTestFinished(async () => void (await admin.query(undo)));
      return change("set global read_only = on", undo);
    },
    // No constraint can be deferred, but the commit record is written after the prepare, too.
    // The trigger locks the rows that it reads. With the index, those are only the item's.
    refuseDuplicatesAtCommit: (item) =>
      admin.query(`${driver.tables}
        ${item === undefined ? "" : "create index items on orders (item);"}
        create trigger no_duplicates before insert on cairn_transactions for each row begin
          if new.outcome = 'committed' then
            if (select count(*) > count(distinct item) from orders ${item === undefined ? "" : `where item = '${item}'`}) then
              signal sqlstate '23000' set message_text = 'duplicate key';
            end if;
          end if;
        end`),
  };
}
