// tags: slow
/** What commit 10fb16d4 was the first to store. The other `data*.test.ts` test the rest of its data. */
import { createPool } from "mysql2/promise";
import { describe, expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withMysql } from "../../../client/src/mysql.ts";
import { useMysql } from "../../support/mysql.ts";
import { drain, expectOk, expectXa } from "../../support/steps/moves.ts";
import { beat, outboxesOf } from "../../support/steps/outboxes.ts";
import { delayedOn } from "../../support/steps/times.ts";
import { fixture, since } from "./releases.ts";
import { copiesSince, serveCopy, useCopies } from "./serve-copy.ts";

const { serve } = useCopies();
const mysql = useMysql("mariadb");

describe.each(copiesSince("10fb16d4"))("a %s that commit %s wrote", (kind, release) => {
  const open = () => serve(kind, release);

  it("reports the silent relay and its rows, and the other relay once it has missed its heartbeats", async () => {
    const { c, wait } = await open();
    const outboxOf = async (name: string) => (await outboxesOf(c)).find((outbox) => outbox.name === name);
    const rows = { waiting: 50, setAside: 2 };
    expect(await outboxOf("neglected")).toMatchObject({ ...rows, relay: { periodSeconds: 30, silent: true } });
    expect(await outboxOf("relayed")).toMatchObject({ relay: { silent: false } });
    wait(3 * 3_600);
    expect(await outboxOf("relayed")).toMatchObject({ relay: { silent: true } });

    expect(expectOk(await beat(c, "a".repeat(16), { name: "relayed", periodSeconds: 30 })).epoch).toBe(2);
    expect(await outboxOf("relayed")).toMatchObject({ relay: { periodSeconds: 30, silent: false } });
  });

  it("keeps the time of a prepared message, however late its commit is", async () => {
    const { c, old, wait } = await open();
    wait(600);
    expectXa(await c.commit("1.d0."), "XA_OK");
    expect(await delayedOn(c, "due")).toEqual({ "on time": Date.parse(old.answers.dueAt) });
  });

  it("gives each message of a hold that was rolled back its own backoff", async () => {
    const { c, old, wait } = await open();
    expect(await delayedOn(c, "backed-off")).toEqual(old.answers.backoffs);
    wait(2_048);
    expect(await drain(c, "backed-off")).toMatchObject([{ body: "12", deliveryCount: 13 }]);
    wait(3_600);
    expect(await drain(c, "backed-off")).toMatchObject([{ body: "13", deliveryCount: 14 }]);
  });
});

it.each(since("10fb16d4"))("the origins that commit %s wrote tie each row to its database's store", async (release) => {
  const { c, url } = await serveCopy(release);
  const pool = createPool({ ...mysql.server.connection, multipleStatements: true });
  onTestFinished(() => pool.end());
  await pool.query(`
    drop database app; create database app; create database if not exists staging; use app;
    ${fixture(release, "mysql.sql")}
    insert into cairn_origins values ('app', 'staging', 'another store');
    update cairn_outbox set origin = 'staging' where body = '"other"'`);

  await using db = await withMysql(new Cairn({ url }), pool, { recoverEverySeconds: 0, onError() {} });
  await expect(db.flush()).rejects.toThrow("set aside");

  const [others] = await pool.query("select set_aside from cairn_outbox where origin = 'staging'");
  expect(others).toEqual([{ set_aside: expect.stringContaining("may belong to the Cairn store another store") }]);
  expect(await drain(c, "mysql-keyed-mail")).toMatchObject([{ body: '"first"' }]);
});
