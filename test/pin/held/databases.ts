/** The two databases of a held store. Both do the same work, on queues whose names begin with `postgres-` and `mysql-`. */
import type { Cairn } from "../../../client/src/index.ts";
import type { Transaction, Transactions } from "../../../client/src/postgres.ts";
import { clientTables, mysqlTables } from "../../system/upgrade/releases.ts";
import { mysqlDump, postgresDump } from "../client-tables.ts";
import { type Network, untilKilled } from "../dying-client.ts";
import { type Stage, until, type Work } from "../stage.ts";
import { createInMysql, inPublic, ORDERS, quietly } from "../work/clients.ts";

export interface Application {
  readonly name: keyof Stage["urls"];
  readonly cairn: Cairn;
  readonly db: Transactions<unknown>;
  readonly network: Network;
  /** Runs a transaction, and waits until the store has its work and no prepared branch. */
  commit(work: (tx: Transaction<unknown>) => unknown): Promise<void>;
}

export type Step = (application: Application, stage: Stage) => Promise<void>;

export const inEachDatabase =
  (step: Step): Work =>
  async (stage) => {
    const { code, url, postgres, mysql } = stage;
    for (const name of ["postgres", "mysql"] as const) {
      const cairn = new code.client.Cairn({ url });
      const opened =
        name === "postgres"
          ? code.postgres.withPostgres(cairn, postgres, inPublic)
          : code.mysql.withMysql(cairn, mysql, quietly);
      await untilKilled((await opened) as Transactions<unknown>, (db, network) => {
        const commit: Application["commit"] = async (work) => {
          await db.transaction(async (tx) => work(tx));
          if (name === "mysql") await db.flush();
          await until("the branch has ended", async () => (await stage.c.recover()).length === 0);
        };
        return step({ name, cairn, db, network, commit }, stage);
      });
    }
  };

/** Each file begins with the statements that have made its tables. */
export const createTables: Work = async (stage) => {
  const { code, kind, files, postgres } = stage;
  const tables = `${code.postgres.tables("public", { outbox: true })}\n${ORDERS}\n`;
  await postgres.query(tables);
  files[clientTables[kind]] = tables;
  files[mysqlTables(kind)] = await createInMysql(stage);
};

export const dumpTables: Work = async ({ kind, files, postgres, mysql }) => {
  files[clientTables[kind]] += await postgresDump(postgres);
  files[mysqlTables(kind)] += await mysqlDump(mysql);
};
