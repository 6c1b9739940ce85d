// tags: slow
/** The tables of `withMysql` that commit dd45688 wrote. They belong to its SQLite file. */
import { describe, expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withMysql } from "../../../client/src/mysql.ts";
import { useMysql } from "../../support/mysql.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { bodiesOf, browseAll } from "../../support/steps/moves.ts";
import { fixture } from "./releases.ts";
import { serveCopy } from "./serve-copy.ts";

// Both servers have the same tables, so one is enough.
describe.each(flavours.slice(0, 1))("on %s", (flavour) => {
  const mysql = useMysql(flavour);

  it("the commit records decide the prepared branches, and the outbox is handed over once and in order", async () => {
    const { c, url, wait, runSchedule } = await serveCopy("dd45688");
    const statements = String(fixture("dd45688", "mysql.sql")).split(";\n").filter(Boolean);
    for (const statement of statements) await mysql.pool.query(statement);
    const before = await c.recover();
    wait(60);
    const errors: unknown[] = [];
    await using db = await withMysql(new Cairn({ url }), mysql.pool, {
      createTables: false,
      recoverEverySeconds: 0,
      onError: (error) => errors.push(error),
    });
    expect(await db.outbox()).toMatchObject({ waiting: 3, setAside: 1 });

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
    wait(600);
    await runSchedule();
    expect((await bodiesOf(c, "mysql-timers")).toSorted()).toEqual(['"committed"', '"finished"']);
    expect(errors).toEqual([]);
  });
});
