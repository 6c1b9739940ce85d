// tags: slow
/** The tables of `withMysql` that the releases wrote. They belong to the SQLite file of their release. */
import { describe, expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { tables as tablesSql, withMysql } from "../../../client/src/mysql.ts";
import { useMysql } from "../../support/mysql.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { bodiesOf, browseAll, take } from "../../support/steps/moves.ts";
import { isFull } from "../../support/suite/size.ts";
import { fixture, isNewer, lastRelease, type Release, since, waitingRowsOf } from "./releases.ts";
import { serveCopy } from "./serve-copy.ts";

const cases = [
  ...since("dd45688").map((release) => [release, "upgraded at the start"] as const),
  ...(isFull ? since("dd45688") : (["5e856ea7", lastRelease] as const)).map(
    (release) => [release, "migrated by hand"] as const,
  ),
];

describe.each(flavours.slice(0, isFull ? undefined : 1))("on %s", (flavour) => {
  const mysql = useMysql(flavour);

  const runAll = async (sql: string): Promise<void> => {
    for (const statement of sql.split(";")) if (statement.trim()) await mysql.pool.query(statement);
  };

  /** Does what the errors of a client say that may not change its tables. */
  async function migrate(url: string, release: Release): Promise<void> {
    const refusal = (): Promise<string> =>
      withMysql(new Cairn({ url }), mysql.pool, { createTables: false }).then(() => expect.unreachable(), String);
    if (!isNewer(release, "5e856ea7"))
      expect(await refusal()).toMatch(/cairn_origins.* must exist.*run the SQL of tables\(\)/);
    await runAll(tablesSql());
    await runAll(String((await refusal()).split("with your migrations: ")[1]));
  }

  it.each(cases)(
    "the records of %s decide its branches, and its outbox is handed over once and in order, with the tables %s",
    async (release, tables) => {
      const hasKeys = release !== "dd45688";
      const { c, url, wait, runSchedule } = await serveCopy(release);
      const statements = String(fixture(release, "mysql.sql")).split(";\n").filter(Boolean);
      await mysql.pool.query(
        "drop table if exists cairn_transactions, cairn_databases, cairn_outbox, cairn_outbox_lock, cairn_origins, orders",
      );
      for (const statement of statements) await mysql.pool.query(statement);
      if (tables === "migrated by hand") await migrate(url, release);
      const before = await c.recover();
      wait(60);
      const errors: unknown[] = [];
      await using db = await withMysql(new Cairn({ url }), mysql.pool, {
        createTables: tables === "upgraded at the start",
        recoverEverySeconds: 0,
        onError: (error) => errors.push(error),
      });
      expect(await db.outbox()).toMatchObject({ waiting: waitingRowsOf(release), setAside: 1 });

      await db.transaction((tx) => tx.send("mysql-mail", "new", { group: "g" }));
      await mysql.pool.query("update cairn_outbox set options = null where set_aside is not null");
      await expect.poll(() => db.outbox()).toMatchObject({ waiting: 0, setAside: 1 });
      await db.resolveSetAside("send");
      await db.flush();
      await db.recover();
      // Two transactions with timers, and a hand-over.
      expect(await c.recover()).toHaveLength(before.length - 3);

      expect(await browseAll(c, "mysql-mail")).toMatchObject([
        { body: '"handed over"' },
        { body: '"in doubt"' },
        { body: '"waiting"', group: "g", headers: { a: 1 } },
        { body: "AP8=", bodyEncoding: "base64" },
        { body: '"new"' },
        { body: '"set aside"' },
      ]);
      expect(await bodiesOf(c, "routed")).toEqual(['"published"']);
      if (hasKeys) {
        expect(await browseAll(c, "mysql-keyed-mail")).toMatchObject([
          { body: '"first"', key: "page:7" },
          { body: '"other"', key: "page:8" },
        ]);
      }
      if (since("a50f4b1d").includes(release)) {
        expect(await take(c, "mysql-tenant-mail", 2)).toMatchObject([{ body: '"one"', tenant: "acme" }]);
        expect(await bodiesOf(c, "mysql-tenant-mail")).toEqual(['"two"']);
      }
      wait(600);
      await runSchedule();
      expect((await bodiesOf(c, "mysql-timers")).toSorted()).toEqual(['"committed"', '"finished"']);
      expect(errors).toEqual([]);
    },
  );
});
