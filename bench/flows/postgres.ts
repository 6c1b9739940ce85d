/** The real client on a real PostgreSQL, whose time is simulated. */
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import type { Cairn } from "../../client/src/cairn.ts";
import { type PostgresOptions, type Transactions, withPostgres } from "../../client/src/postgres.ts";
import { Database } from "../../test/simulation/client/database.ts";
import type { Network } from "../../test/simulation/client/network.ts";
import { SimulatedSocket } from "../../test/simulation/client/socket.ts";
import { actors } from "../../test/simulation/scheduler/virtual.ts";
import type { PostgresServer } from "../../test/support/servers/postgres.ts";
import type { Stage } from "./flow.ts";

const TABLES = `
  drop schema if exists app, cairn cascade;
  create schema app;
  create schema cairn;
  create table app.orders (n int primary key, payments int not null default 0);`;

/** The socket takes 1 ms for each statement. A COMMIT also waits for the disk. */
const FLUSH_MS = 2;

const network: Pick<Network, "trip" | "errorOfCommit"> = {
  trip: (_, request, send) => (request === "a COMMIT" ? sleep(FLUSH_MS).then(send) : send()),
  errorOfCommit: () => undefined,
};

export interface SimulatedPostgres {
  /** The client of a new process, with a pool of so many connections. */
  open(cairn: Cairn, options: PostgresOptions, connections?: number): Promise<Transactions<pg.PoolClient>>;
  close(): Promise<void>;
}

/** `server` comes from `startVirtualPostgres`. The database has the empty table `app.orders`. */
export const openPostgres = async ({ scheduler }: Stage, server: PostgresServer): Promise<SimulatedPostgres> => {
  const database = new Database(server, scheduler, () => {});
  await scheduler.outside(() => database.open(TABLES));
  const host = { actor: actors.getStore() as never, crash: () => {}, crashed: new Promise<void>(() => {}) };
  const stream = (): SimulatedSocket => new SimulatedSocket(host, network, database.connect());
  const settings = { user: "postgres", database: "postgres", ssl: false, idleTimeoutMillis: 0, stream };
  return {
    open: (cairn, options, max = 10) => withPostgres(cairn, new pg.Pool({ ...settings, max }), options),
    close: () => scheduler.outside(() => database.close()),
  };
};
