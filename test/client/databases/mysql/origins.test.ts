// tags: slow
/** Databases that share the tables of one schema. `test/system/upgrade/mysql-origins.test.ts` has the upgrade and the commands. */
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { tables } from "../../../../client/src/mysql.ts";
import { blocks, page } from "../../../../scripts/docs/markdown.ts";
import { useHttpApi } from "../../../support/http-api.ts";
import { useMysql } from "../../../support/mysql.ts";
import { flavours } from "../../../support/needs/mysql.ts";
import { useService } from "../../../support/service.ts";
import { isFull } from "../../../support/suite/size.ts";
import { asMysql, driver } from "../../support/sql/mysql-driver.ts";
import { newShop, statementsOf } from "./shop.ts";

const [ours, theirs] = [await useHttpApi(), await useHttpApi()];
/** Unlike the temporary stores of those two, its store can count as a further one. */
const lasting = useService();

function watchWarnings() {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  return () => warn.mock.calls.map(([text]) => text);
}

describe.each(flavours.slice(0, isFull ? undefined : 1))("%s", (flavour) => {
  const mysql = useMysql(flavour);

  /** Production owns the outbox of `schema`. Both services have its queue. */
  async function setUp() {
    const [production, staging] = [await newShop(ours, mysql), await newShop(theirs, mysql)];
    const queue = production.name;
    const schema = `${queue}_cairn`;
    await staging.cairn.queue(queue).declare();
    const db = await production.open({ schema });
    const send = (from: { query(text: string): Promise<unknown> }, ...bodies: unknown[]) =>
      from.query(
        `insert into ${schema}.cairn_outbox (queue, body) values ${bodies.map((body) => `('${queue}', '${JSON.stringify(body)}')`)}`,
      );
    await send(production.admin, "first");
    await db.flush();
    return { production, staging, queue, schema, db, send };
  }

  /** Runs the guide's SQL. */
  async function moveOut(staging: Awaited<ReturnType<typeof newShop>>, schema: string) {
    const { storeId } = await staging.get("/store/status");
    const [steps] = blocks(page("docs/guides/mysql.md")).filter(({ language }) => language === "sql");
    const move = String(steps?.lines.join("\n")).replaceAll("staging", staging.name).replaceAll("cairn.", `${schema}.`);
    await staging.admin.query(`${tables()} ${move.replaceAll("STORE", storeId)}`);
  }

  it("leaves the owner's identity when the guide's steps move a database that has used its service", async () => {
    const { production, staging, schema } = await setUp();
    const identities = () => production.column(`select id from ${schema}.cairn_databases`);
    await staging.open({ schema }, undefined, production.cairn);
    const before = await identities();
    await expect(staging.open({ schema })).rejects.toThrow("tables of its own");

    await moveOut(staging, schema);

    expect(await identities()).toEqual(before);
  });

  it("deletes none of the owner's rows for a refused database, whose client has started without a refusal", async () => {
    const { production, staging, schema, db, send } = await setUp();
    const early = await staging.open({ schema }, undefined, production.cairn);
    await production.admin.query(`delete from ${schema}.cairn_origins where name = '${staging.name}'`);
    await expect(staging.open({ schema })).rejects.toThrow("tables of its own");
    await send(staging.admin, "stray");
    await db.flush();
    await production.admin.query(
      `insert into ${schema}.cairn_outbox (queue, body, set_aside) values ('q', '1', 'why')`,
    );

    expect(await early.resolveSetAside("delete")).toBe(1);
    expect(await production.column(`select origin from ${schema}.cairn_outbox`)).toEqual([production.name]);
  });

  it("refuses a database with another service, and keeps its jobs until the guide's steps have moved them", async () => {
    const { production, staging, queue, schema, db, send } = await setUp();
    await expect(staging.open({ schema })).rejects.toThrow(
      new RegExp(`jobs of the database \`${production.name}\` .* give it tables of its own`),
    );
    // More than one hand-over looks at.
    const many = Array.from({ length: 1_200 }, (_, i) => i);
    await send(staging.admin, ...many);
    await db.transaction((tx) => tx.send(queue, "second"));
    await send(staging.admin, "last");
    await db.flush();

    expect(await production.bodies()).toEqual(["first", "second"]);
    expect(production.errors).toEqual([expect.stringContaining(`it is from the database \`${staging.name}\``)]);
    expect([await db.resolveSetAside("delete"), await db.resolveSetAside("send")]).toEqual([0, 0]);
    expect(
      await db.resolveSetAside(
        "send",
        (await production.column(`select max(id) from ${schema}.cairn_outbox`)) as number[],
      ),
    ).toBe(1);
    await db.flush();
    expect(await db.outbox()).toMatchObject({ waiting: 0, setAside: 1_201 });

    // A worker in another language has died after its commit.
    const { storeId } = await staging.get("/store/status");
    const [id] = await staging.column(`select id from ${schema}.cairn_databases where store_id = '${storeId}'`);
    await staging.admin.query(
      `insert into ${schema}.cairn_transactions (gtrid, outcome) values ('${id}01', 'committed')`,
    );
    await moveOut(staging, schema);
    const moved = await staging.open();
    expect(await staging.column("select concat(id, '01') from cairn_databases")).toEqual(
      await staging.column("select gtrid from cairn_transactions"),
    );
    expect(await moved.resolveSetAside("send")).toBe(1_201);
    await moved.flush();

    expect(await staging.cairn.queue(queue).stats()).toMatchObject({ available: 1_201 });
    expect(await db.outbox()).toMatchObject({ waiting: 0, setAside: 0 });
    expect(await production.bodies()).toEqual(["first", "second"]);
  });

  it("keeps the jobs of a database whose own service is a further store for the shared tables", async () => {
    const { production, schema, db, send } = await setUp();
    const preview = await newShop(lasting, mysql);

    await expect(preview.open({ schema })).rejects.toThrow("give it tables of its own");
    await send(preview.admin, "of the preview");
    await db.flush();

    expect(await production.bodies()).toEqual(["first"]);
    expect(await db.outbox()).toMatchObject({ waiting: 0, setAside: 1 });
  });

  it("refuses a resume of a client that started before the outbox had an owner", async () => {
    const [production, staging] = [await newShop(ours, mysql), await newShop(theirs, mysql)];
    const schema = `${production.name}_cairn`;
    const [early, db] = [await staging.open({ schema }), await production.open({ schema })];
    await db.transaction((tx) => tx.send(production.queue, "first"));
    await db.flush();
    await early.transaction((tx) => tx.send(production.name, "stray"));

    for (const call of [() => early.takeAsOwn(), () => early.recover()])
      await expect(call()).rejects.toThrow("give it tables of its own");
    await db.transaction((tx) => tx.send(production.queue, "second"));
    expect(await production.both(db)).toEqual([[], ["first", "second"]]);
  });

  it("refuses a resume during which the owner's database registers", async () => {
    const { production, staging, schema, db } = await setUp();
    await production.admin.query(`delete from ${schema}.cairn_origins`);
    let looks = Number.POSITIVE_INFINITY;
    const pool = driver.around(staging.newPool() as never, async (text, run) => {
      if (text.startsWith("select null as name") && --looks === 0) await db.recover();
      return run();
    });
    const late = await staging.open({ schema }, asMysql(pool));
    looks = 2;

    await expect(late.takeAsOwn()).rejects.toThrow("give it tables of its own");
  });

  it("serves several databases of one service with the same statements, and warns of one that is not registered", async () => {
    const warnings = watchWarnings();
    const { production, schema, send } = await setUp();
    const [second, third] = [await newShop(ours, mysql), await newShop(ours, mysql)];
    const pool = second.newPool();
    const db = await second.open({ schema }, pool);
    await send(production.admin, 1);
    await db.flush();
    await send(second.admin, 2);
    const statements = statementsOf(pool);
    await db.flush();
    expect(warnings()).toEqual([]);
    expect(statements.filter((text) => text.includes("origin") && !text.includes("cairn_outbox "))).toEqual([]);
    await send(third.admin, 3);
    await send(third.newPool({ database: "" }), 4);
    await db.flush();

    expect(await production.bodies()).toEqual(["first", 1, 2, 3, 4]);
    expect(warnings()).toEqual([
      expect.stringContaining(`rows from the database \`${third.name}\`, for which no Cairn service is registered`),
      expect.stringContaining("give each sender a current database"),
    ]);
  });

  it("moves several databases to another service, once the others' registrations are deleted", async () => {
    const { production, staging, queue, schema, send } = await setUp();
    const second = await newShop(ours, mysql);
    await second.open({ schema });

    await expect(production.open({ schema }, undefined, staging.cairn)).rejects.toThrow(second.name);
    await production.admin.query(`delete from ${schema}.cairn_origins where name <> '${second.name}'`);
    const db = await second.open({ schema }, undefined, staging.cairn);
    await db.takeAsOwn();
    await production.open({ schema }, undefined, staging.cairn);
    await send(production.admin, 1);
    await send(second.admin, 2);
    await db.flush();
    expect(await staging.bodies(queue)).toEqual([1, 2]);
  });

  it("keeps sending the rows of a second database, although one of its processes has a wrong URL", async () => {
    const { production, staging, schema, db, send } = await setUp();
    const second = await newShop(ours, mysql);
    await second.open({ schema });
    await expect(second.open({ schema }, undefined, staging.cairn)).rejects.toThrow("Correct the URL");
    await send(second.admin, "second");

    expect(await production.both(db)).toEqual([[], ["first", "second"]]);
  });

  it("keeps an outbox for its only database, although a process has a wrong URL", async () => {
    const { production, staging, schema } = await setUp();
    await production.open({ schema }, undefined, staging.cairn);

    await expect(staging.open({ schema })).rejects.toThrow("tables of its own");
  });

  it("leaves a row of an unknown database to the operator if two services have used the schema", async () => {
    const { production, staging, schema, db, send } = await setUp();
    await expect(staging.open({ schema }, staging.newPool({ database: "" }))).rejects.toThrow("tables of its own");
    await send(staging.newPool({ database: "" }), "unknown");

    await expect(db.flush()).rejects.toThrow("it is from an unknown database");
    await production.admin.query(`update ${schema}.cairn_origins set name = 'staging' where name = ''`);
    await send(production.newPool({ database: "" }), "unknown, too");
    // As a replica of MySQL writes such a row.
    await production.admin.query(
      `insert into ${schema}.cairn_outbox (queue, body, origin) values ('${production.name}', '3', '')`,
    );
    await expect(db.flush()).rejects.toThrow("3 for queue");
    expect(await production.bodies()).toEqual(["first"]);
    expect(await db.resolveSetAside("send")).toBe(3);
    expect(await production.both(db)).toEqual([[], ["first", "unknown", "unknown, too", 3]]);
  });

  it("tells databases apart whose names differ in case or accents, also for a user who sees only one", async () => {
    const { production, staging, schema, db, send } = await setUp();
    const [twin, user] = [`${production.name.toUpperCase()}'ä`, staging.name.slice(0, 20)];
    await staging.admin.query(
      `create database \`${twin}\`; create user ${user}@'127.0.0.1';
       grant all on \`${twin}\`.* to ${user}@'127.0.0.1'; grant all on ${schema}.* to ${user}@'127.0.0.1'`,
    );
    const pool = staging.newPool({ user, database: twin });
    await expect(staging.open({ schema }, pool)).rejects.toThrow("tables of its own");
    await send(pool, "stray");

    expect(await production.both(db)).toEqual([[], ["first"]]);
    expect(production.errors).toEqual([expect.stringContaining(twin)]);
  });

  it.each(["its own database", "another schema"])("lets a copy of the tables in %s adopt its rows", async (where) => {
    watchWarnings();
    const { production, staging, queue, schema, db, send } = await setUp();
    await db.stop();
    await send(production.admin, "copied");
    const copy = where === "another schema" ? `${staging.name}_cairn` : staging.name;
    await staging.admin.query(tables(copy));
    for (const table of ["transactions", "databases", "outbox_lock", "origins"])
      await staging.admin.query(`insert into ${copy}.cairn_${table} select * from ${schema}.cairn_${table}`);
    await staging.admin.query(
      `insert into ${copy}.cairn_outbox (queue, body, origin) select queue, body, origin from ${schema}.cairn_outbox`,
    );
    const adopted = await staging.open({ schema: copy });
    await adopted.takeAsOwn();
    expect(await adopted.resolveSetAside("send")).toBe(1);
    await adopted.flush();

    expect(await staging.bodies(queue)).toEqual(["copied"]);
  });

  it("lets a renamed database go on, and move to another service", async () => {
    watchWarnings();
    const { production, staging: renamed, queue, schema, db, send } = await setUp();
    await db.stop();
    await send(production.admin, "before");
    await mysql.pool.query(`drop database ${production.name}`);
    const same = await renamed.open({ schema }, undefined, production.cairn);
    await same.flush();
    await same.stop();
    expect(await production.bodies()).toEqual(["first", "before"]);

    await renamed.admin.query(
      `insert into ${schema}.cairn_outbox (queue, body, origin) values ('${queue}', '"old"', '${production.name}')`,
    );
    const moved = await renamed.open({ schema });
    await moved.takeAsOwn();
    await moved.resolveSetAside("send");
    await moved.flush();
    expect(await renamed.bodies(queue)).toEqual(["old"]);
  });
});
