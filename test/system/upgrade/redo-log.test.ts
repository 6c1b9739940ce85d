// tags: nightly
/** Version 0.9 knows no redo log, and runs beside today's code on a database that keeps one. */
import { join } from "node:path";
import { createPool } from "mysql2/promise";
import pg from "pg";
import { describe, expect, it, onTestFinished } from "vitest";
import { flavours } from "../../support/needs/mysql.ts";
import { useService } from "../../support/service.ts";
import { useDatabase } from "../cli/relay.ts";
import { today, useRelease } from "./release-code.ts";

const release = useRelease("10fb16d4");
const service = useService();

describe.each(["postgres", ...flavours] as const)("on %s", (kind) => {
  const newDatabase = useDatabase(kind);

  async function open(folder: string, url: string) {
    const { Cairn }: typeof import("../../../client/src/index.ts") = await import(join(folder, "client/src/index.ts"));
    const isPostgres = kind === "postgres";
    const { withPostgres, withMysql } = await import(
      join(folder, `client/src/${isPostgres ? "postgres" : "mysql"}.ts`)
    );
    const cairn = new Cairn({ url: service.baseUrl });
    const pool = isPostgres ? new pg.Pool({ connectionString: url }) : createPool(url);
    const opening: typeof import("../../../client/src/postgres.ts").withPostgres = withPostgres ?? withMysql;
    const db = await opening(cairn, pool as pg.Pool, { recoverEverySeconds: 0, ...(isPostgres && { outbox: true }) });
    onTestFinished(() => cairn.stop().then(() => pool.end()));
    return { cairn, db };
  }

  it("each handles the other's jobs, and the old recovery neither fails nor tells the store that the log is off", async () => {
    const { url, query } = await newDatabase();
    const old = await open(release, url);
    await query("alter table cairn_transactions add jobs text, add sent text");
    const now = await open(today, url);
    const { name } = await now.cairn.queue(`orders-${kind}`).declare();
    for (const [sender, consumer] of [
      [old, now],
      [now, old],
    ] as const) {
      await sender.db.transaction((tx) => tx.send(name, "tea"));
      await sender.db.flush();
      for await (const job of consumer.cairn.queue(name).deliveries()) {
        await consumer.db.transaction((tx) => tx.accept(job));
        break;
      }
    }
    const records = "select jobs, sent from cairn_transactions where outcome = 'committed' order by decided_at";
    expect(await query(records)).toEqual([
      { jobs: null, sent: null },
      { jobs: expect.stringMatching(/^[0-9a-f]{20}$/), sent: null },
      { jobs: "", sent: expect.stringContaining("tea") },
      { jobs: null, sent: null },
    ]);

    await query(`update cairn_transactions set decided_at = decided_at - interval '3' day`);
    await old.db.recover();
    expect(await query(records)).toEqual([]);
    const session = await now.cairn.connection.call("GET", `/sessions/db-${await now.db.databaseId()}`);
    expect(session).toMatchObject({ keepsLog: true });
  });
});
