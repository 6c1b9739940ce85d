// tags: slow
/** `outboxOf` with each adapter. `system/embedded/served-outbox.test.ts` has the worker's side. */
import pg from "pg";
import { describe, expect, expectTypeOf, it, onTestFinished, vi } from "vitest";
import { fenceOf } from "../../../client/src/databases/postgres/fence.ts";
import { outboxOf, tables } from "../../../client/src/postgres.ts";
import { openCairn } from "../../../local/index.ts";
import { useInlineService } from "../support/inline-service.ts";
import { orms, prismaOnPool } from "../support/orms.ts";
import { useShops } from "../support/shop.ts";
import { ENDED, failure, reasonOf, straggler } from "../support/stragglers.ts";

const newShop = useShops(useInlineService());

function useWarnings() {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  return () => warn.mock.calls.filter(([, how]) => Object(how).code === "CAIRN_OUTSIDE_TRANSACTION").join();
}

describe.each(Object.entries({ ...orms, "Prisma with its pool": prismaOnPool }))("%s", (title, connect) => {
  it("sends if and only if the application's transaction commits, and openCairn takes the jobs", async () => {
    const shop = await newShop();
    const { name, admin } = shop;
    await admin.query(tables(name, { outbox: true }));
    const { pool, database, add } = await connect(shop);
    const own = Object(database.orm);
    const transact = async (work: (tx: unknown) => Promise<unknown>): Promise<unknown> => {
      if (title.startsWith("Prisma")) return own.$transaction(work, { timeout: 60_000, maxWait: 60_000 });
      if (title === "Kysely") return own.transaction().execute(work);
      if (pool === undefined) return title === "postgres.js" ? own.begin(work) : own.transaction(work);
      const client = await pool.connect();
      try {
        await client.query("begin");
        await work(client);
        return await client.query("commit");
      } catch (error) {
        await client.query("rollback");
        throw error;
      } finally {
        client.release();
      }
    };
    const warnings = useWarnings();

    // Nothing is awaited between this call and the first transaction.
    const outbox = outboxOf<unknown>(pool ?? database, { schema: name });
    const late = straggler();
    const failing = transact(async (tx) => {
      await outbox.within(tx).send(name, "undone");
      if (title.startsWith("Prisma")) expect(fenceOf(tx)?.isInPlace).toBe(true);
      return late.failBeside(() => outbox.within(tx).send(name, "late"));
    });
    await expect(failing).rejects.toBe(failure);
    expect(await late.resume()).toMatch(ENDED);
    await transact((tx) => Promise.all([add(tx, "tea"), outbox.within(tx).send(name, "tea")]));
    await outbox.send(name, "alone", { key: "k" });
    expect(() => outbox.within(pool ?? own.$extends?.({}) ?? own)).toThrow("needs a transaction");
    expect(await reasonOf(outboxOf<unknown>(pool ?? database).send(name, 1))).toContain(
      '"cairn".cairn_outbox is missing',
    );
    expect(warnings()).toBe("");

    const direct = database.pool === undefined ? admin : undefined;
    const { cairn } = await openCairn<unknown>(pool ?? database, {
      schema: name,
      direct,
      allowFsyncOff: true,
      recoverEverySeconds: 0,
    });
    onTestFinished(() => cairn.stop());
    const queue = cairn.queue(name);
    await queue.declare();
    await expect.poll(() => queue.job("k")).toBeDefined();
    expect(await Array.fromAsync(queue.messages())).toMatchObject([{ body: "tea" }, { body: "alone" }]);
    expect(await shop.items()).toEqual(["tea"]);
  });
});

it("needs one statement for a send, none for its start, and only the right to insert", async () => {
  const { name, admin, newPool, column } = await newShop();
  await admin.query(`${tables(name, { outbox: true })} create role ${name} login;
    grant usage on schema ${name} to ${name}; grant insert on ${name}.cairn_outbox to ${name}`);
  const spies: { mock: { calls: unknown[] } }[] = [];
  const pool = newPool({ user: name }).on("connect", (client) => spies.push(vi.spyOn(client, "query")));
  await outboxOf(pool, { schema: name }).send(name, 1);

  expect(spies.flatMap(({ mock }) => mock.calls)).toHaveLength(1);
  expect(await column("select body from cairn_outbox")).toEqual(["1"]);
});

it("takes a single client of pg, and leaves it open", async () => {
  const { name, admin, settings, column } = await newShop();
  await admin.query(tables(name, { outbox: true }));
  const client = new pg.Client(settings);
  const outbox = outboxOf(client, { schema: name });
  expectTypeOf(outbox.within).parameter(0).extract<pg.ClientBase>().toEqualTypeOf<pg.Client>();
  expectTypeOf(outboxOf(admin).within).parameter(0).extract<pg.ClientBase>().toEqualTypeOf<pg.PoolClient>();
  await client.connect();
  onTestFinished(() => client.end());

  await expect(outboxOf(client).send(name, 0)).rejects.toThrow("cairn_outbox is missing");
  await outbox.send(name, 1);
  await client.query("begin");
  await outbox.within(client).send(name, 2);
  await client.query("commit");
  await client.query("begin");
  await outbox.within(client).send(name, "undone");
  await outbox.send(name, "undone, too");
  const late = () => outbox.within(client).send(name, "late");
  await expect(Promise.all([client.query("rollback"), late()])).rejects.toThrow("has been rolled back");
  await expect(late()).rejects.toThrow("has ended");
  expect(() => outbox.within(admin as never)).toThrow("needs a transaction");
  expect(await column("select body from cairn_outbox order by id")).toEqual(["1", "2"]);
});

it("warns if it is first called inside a transaction of the ORM, which then has no fence", async () => {
  const { database } = await prismaOnPool(await newShop());
  const warnings = useWarnings();
  await Object(database.orm).$transaction(async (tx: unknown) => void outboxOf(database).within(tx), {
    timeout: 60_000,
    maxWait: 60_000,
  });

  expect(warnings()).toContain("outboxOf() was called inside a transaction");
});
