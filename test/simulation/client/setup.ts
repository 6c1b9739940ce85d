/** What differs between the databases of the client's simulation. The service, the faults and the checker are the same for all. */
import type { PostgresServer } from "../../support/servers/postgres.ts";
import type { Scheduler } from "../scheduler/scheduler.ts";
import { Application, type Surroundings, TABLES } from "./application.ts";
import { Database } from "./database.ts";
import type { Situation } from "./history.ts";
import type { Host, Network } from "./network.ts";
import { SimulatedSocket } from "./socket.ts";

/** A sender writes the name of its message to `rows`, and a handler to `effects`. */
export type TableName = "rows" | "effects";

/** A database, and the application that uses it. */
export interface Setup {
  readonly name: string;
  /** Then each seed has cancels, and a run is short. */
  readonly isAboutCancels: boolean;
  /** Runs before the scheduler, and removes what earlier runs have left. */
  open(): Promise<void>;
  /** Runs after the scheduler. */
  close(): Promise<void>;
  newApplication(host: Host, surroundings: Surroundings): Pick<Application, "start" | "stop" | "report">;
  messagesIn(table: TableName): Promise<readonly { readonly message: string }[]>;
  /** Counts the rows of the outbox that meet an SQL condition. */
  countOutbox(condition: string): Promise<number>;
  /** Runs a statement, if the database can keep a redo log in the simulation. */
  readonly read?: Database["read"];
}

export type NewSetup = (scheduler: Scheduler, network: Network, reach: (situation: Situation) => void) => Setup;

/** `server` comes from `startVirtualPostgres`. */
export const onPostgres =
  (server: PostgresServer): NewSetup =>
  (scheduler, network, reach) => {
    const database = new Database(server, scheduler, reach);
    return {
      name: "PostgreSQL",
      isAboutCancels: false,
      open: () => database.open(TABLES),
      close: () => database.close(),
      newApplication: (host, surroundings) =>
        new Application(surroundings, () => new SimulatedSocket(host, network, database.connect())),
      read: (text) => database.read(text),
      messagesIn: (table) => database.read(`select message from app.${table} order by ${table === "rows" ? 1 : "id"}`),
      countOutbox: async (condition) =>
        (await database.read(`select from cairn.cairn_outbox where ${condition}`)).length,
    };
  };
