import pg from "pg";
import { usePostgres } from "../../../support/postgres.ts";
import { onTestFinished } from "../side-by-side.ts";
import type { Schema, Settings, SqlServer } from "./server.ts";

export function useSqlServer(): SqlServer {
  const postgres = usePostgres("max_connections=400");
  return {
    get settings() {
      const { PGHOST: host = "", PGPORT, PGUSER: user = "", PGDATABASE: database = "" } = postgres.env;
      return { host, port: Number(PGPORT), user, database };
    },
    get pool() {
      return postgres.pool;
    },
    newSchema(name) {
      return newSchema(name, this.settings);
    },
  };
}

async function newSchema(name: string, server: Settings): Promise<Schema> {
  const settings = { ...server, application_name: name, options: `-c search_path=${name}` };
  const newPool = (more: pg.PoolConfig = {}) => {
    const pool = new pg.Pool({ ...settings, ...more });
    onTestFinished(() => pool.end());
    return pool;
  };
  const admin = newPool({ application_name: "admin" }).on("error", () => {});
  await admin.query(`create schema ${name}; create table ${name}.orders (id serial primary key, item text)`);
  const ofApplication = `from pg_stat_activity where application_name = '${name}'`;
  const endConnections = () => admin.query(`select pg_terminate_backend(pid, 5000) ${ofApplication}`);
  /** A role's settings apply to its new connections, so the old ones end, as in a failover. */
  const alterRole = async (change: string, undo: string) => {
    await admin.query(`alter role ${name} ${change}`);
    await endConnections();
    return () => admin.query(`alter role ${name} ${undo}`);
  };
  return {
    ...{ settings, admin, newPool, endConnections },
    newSerializablePool: (more) =>
      newPool({ ...more, options: `${settings.options} -c default_transaction_isolation=serializable` }),
    activity: async () =>
      (await admin.query(`select query ${ofApplication} and state <> 'idle'`)).rows.map(({ query }) => query),
    waitForLocks: () => admin.query("begin; lock table orders; commit"),
    async createUser() {
      await admin.query(`create role ${name} login; grant all on schema ${name} to ${name};
                         grant all on orders, orders_id_seq to ${name}`);
      return name;
    },
    refuseLogins: () => alterRole("nologin", "login"),
    useUpConnections: () => alterRole("connection limit 0", "connection limit -1"),
    refuseWrites: () => alterRole("set default_transaction_read_only = on", "reset default_transaction_read_only"),
    refuseDuplicatesAtCommit: () => admin.query("alter table orders add unique (item) deferrable initially deferred"),
  };
}
