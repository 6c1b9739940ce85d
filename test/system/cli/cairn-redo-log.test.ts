// tags: nightly
import { createPool } from "mysql2/promise";
import pg from "pg";
import { describe, expect, it, onTestFinished } from "vitest";
import * as mysql from "../../../client/src/mysql.ts";
import * as postgres from "../../../client/src/postgres.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { callCairn, runCairn } from "./cairn.ts";
import { LONG, PASSWORD, useDatabase } from "./relay.ts";

describe.each(["postgres", ...flavours] as const)("on %s", (kind) => {
  const newDatabase = useDatabase(kind);
  const isPostgres = kind === "postgres";

  async function shop() {
    const database = await newDatabase();
    const env = { DATABASE_URL: database.url };
    const redoLog = (...args: string[]) => callCairn(["redo-log", ...args], env);
    return {
      ...database,
      env,
      redoLog,
      create: (schema?: string) => database.query((isPostgres ? postgres : mysql).tables(schema)),
    };
  }

  it("turns the log on and off, and keeps the records", async () => {
    const { redoLog, create, query } = await shop();
    await create();
    await query("insert into cairn_transactions (gtrid, outcome) values ('a', 'committed')");
    expect(await redoLog("status")).toMatchObject({ code: 2, out: expect.stringContaining("is off.") });
    const { code, out } = await redoLog("on");
    expect([code, out.includes("is now on."), out.includes(PASSWORD)]).toEqual([0, true, false]);
    expect(await query("select outcome, jobs, sent from cairn_transactions")).toEqual([
      { outcome: "committed", jobs: null, sent: null },
    ]);
    expect(await redoLog("on")).toMatchObject({ code: 0, out: expect.stringContaining("is already on.") });
    await query("alter table cairn_transactions drop sent");
    expect((await redoLog("status")).code).toBe(2);
    await redoLog("on");
    expect((await redoLog("status")).code).toBe(0);
    expect(await redoLog("off")).toMatchObject({ code: 0, out: expect.stringContaining("is now off.") });
    expect(await redoLog("off")).toMatchObject({ code: 0, out: expect.stringContaining("is already off.") });
    expect(Object.keys(Object((await query("select * from cairn_transactions"))[0]))).toHaveLength(3);
  });

  it("prints SQL that does the same in the given schema, and needs no database for that", async () => {
    const { redoLog, create, query } = await shop();
    const schema = `it's "my" \`own\``;
    await create(schema);
    for (const [state, code] of [
      ["on", 0],
      ["off", 2],
    ] as const) {
      const args = ["redo-log", state, "--schema", schema, "--print-sql", isPostgres ? "postgres" : "mysql"];
      await query((await callCairn(args, {})).out);
      expect((await redoLog("status", "--schema", schema)).code).toBe(code);
    }
  });

  it("creates no table", async () => {
    const { redoLog } = await shop();
    expect(await redoLog("on")).toMatchObject({
      code: 1,
      err: expect.stringContaining("sees no table cairn_transactions"),
    });
  });

  it.runIf(isPostgres)("finds the only schema with the table, and asks which of several is meant", async () => {
    const { redoLog, create } = await shop();
    await create("cairn");
    expect((await redoLog("on")).out).toContain('"cairn".cairn_transactions');
    await create("other");
    expect(await redoLog("off")).toMatchObject({ code: 1, err: expect.stringContaining("choose one of cairn, other") });
  });

  it("lets other transactions pass while it waits for an open one", async () => {
    const { url, env, create, query } = await shop();
    await create();
    const pool = isPostgres ? new pg.Pool({ connectionString: url, max: 1 }) : (createPool(url) as unknown as pg.Pool);
    onTestFinished(() => pool.end());
    const record = (gtrid: string) =>
      `insert into ${isPostgres ? "cairn." : ""}cairn_transactions (gtrid, outcome) values ('${gtrid}', 'committed')`;
    await pool.query("begin");
    await pool.query(record("open"));
    const running = runCairn(["redo-log", "on"], env);
    const waiting = isPostgres
      ? "select 1 from pg_locks where not granted"
      : "select 1 from information_schema.processlist where state like 'Waiting for table metadata%'";
    await expect.poll(() => query(waiting), LONG).toHaveLength(1);
    await query(record("later"));
    await pool.query("commit");
    expect((await running).code).toBe(0);
  });
});
