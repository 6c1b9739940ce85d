// tags: slow on-mariadb nightly-on-mysql nightly-on-newest-postgres
/** The claim of each database, on its own: `client/src/databases/sql/claim-rules.ts`. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { openParticipant as onMysql } from "../../../client/src/databases/mysql/participant.ts";
import { openParticipant as onPostgres } from "../../../client/src/databases/postgres/participant.ts";
import type { Outbox, Wanted } from "../../../client/src/outbox/port.ts";
import { timesOf } from "../../support/suite/size.ts";
import { useShops } from "../support/shop.ts";
import { byDialect, isPostgres } from "../support/sql/database.ts";
import { jsonObject, secondsAgo, series } from "../support/sql/statements.ts";

const newShop = useShops();

async function start() {
  const shop = await newShop();
  const open = (isPostgres ? onPostgres : onMysql) as typeof onPostgres;
  const participant = await open(shop.cairn.connection, shop.newPool(), { schema: shop.name });
  const outbox: Outbox = participant.outbox;
  await participant.identity.load();
  const { storeId } = participant.identity;
  await outbox.bind(storeId);
  const claim = async (wanted: Partial<Wanted> = {}) => {
    const got = await outbox.claim({ storeId, most: 500, ...wanted });
    return { ...got, ids: got.rows.map(({ id }) => Number(id)) };
  };
  const add = (queue: string, count: number, options = "null", body = "n") =>
    shop.admin.query(
      `insert into cairn_outbox (queue, body, options) select ${queue}, ${body}, ${options} from ${series(1, count)} order by n`,
    );
  const insert = `insert into cairn_outbox (id, queue, exchange, options, set_aside, body) ${byDialect({
    postgres: "overriding system value values ($1, $2, $3, $4, $5, '1')",
    mysql: "values (?, ?, ?, ?, ?, '1')",
  })}`;
  return { ...shop, outbox, claim, add, insert: (...values: unknown[]) => shop.admin.query(insert, values) };
}

/** The ways in which programs write each group. A key counts only while its row waits. */
const SPELLINGS = [
  ["a", '{"group":"a"}'],
  ["a", String.raw`{"group": "\u0061", "headers": {"x": "\u0000\\u0000"}}`],
  ["a", '{"key":"a","group":null}'],
  ["a", JSON.stringify({ group: "a", headers: { x: '{"['.repeat(200) } })],
  ["A", '{"group":"A"}'],
  ["😀", '{"group":"😀"}'],
  ["😀", String.raw`{"group":"\ud83d\ude00"}`],
  ["7", '{"group":7}'],
  ["7", '{"group":"7","key":"k"}'],
  ["null", '{"group":"null"}'],
  ["", "{}"],
  ["", null],
  ["", '["group"]'],
] as const;

const LANES = ["queue a", "queue a", "queue b", "queue c", "exchange x", "exchange y"];

const anyRow = fc.record({
  lane: fc.constantFrom(...LANES),
  spelling: fc.constantFrom(...SPELLINGS),
  isAside: fc.integer({ min: 0, max: 15 }).map((n) => n === 7),
});

it("takes only rows that no earlier one holds up, names the first that it leaves, and leaves only those that are stuck", async () => {
  const { admin, claim, insert } = await start();
  const run = async (
    given: (typeof anyRow extends fc.Arbitrary<infer T> ? T : never)[],
    except: readonly string[],
    g: fc.GeneratorValue,
  ) => {
    let rows = given.map(({ lane, spelling: [group, options], isAside }, i) => ({
      ...{ id: i + 1, lane, isAside, options },
      group: isAside && options?.startsWith('{"key"') ? "" : group,
    }));
    await admin.query("delete from cairn_outbox");
    for (const { id, lane, options, isAside } of rows)
      await insert(id, lane.split("queue ")[1], lane.split("exchange ")[1], options, isAside ? "why" : null);
    type Row = (typeof rows)[number];
    const precedes = (a: Row, b: Row) =>
      a.id < b.id &&
      a.group !== "" &&
      a.group === b.group &&
      (a.lane === b.lane || (a.lane + b.lane).includes("exchange"));
    const stuck: Row[] = [];
    for (const row of rows)
      if (row.isAside || except.includes(row.lane) || stuck.some((one) => precedes(one, row))) stuck.push(row);

    for (const running: number[][] = []; ;) {
      // However slow the machine is, no claim ends.
      await admin.query(`update cairn_outbox set claimed_until = ${secondsAgo(-600)} where claimed_until is not null`);
      const { ids, nextIds } = await claim({ most: g(() => fc.constantFrom(1, 3, 8, 500)), except });
      const left = rows.filter(({ id }) => !ids.includes(id));
      const taken = rows.filter(({ id }) => ids.includes(id));
      expect(taken.filter((row) => running.flat().includes(row.id) || stuck.includes(row))).toEqual([]);
      expect(taken.filter((row) => left.some((one) => precedes(one, row)))).toEqual([]);
      const pending = left.filter((row) => !stuck.includes(row));
      expect(nextIds).toEqual(new Map(pending.toReversed().map(({ lane, id }) => [lane, BigInt(id)])));
      if (ids.length === 0 && running.length === 0) return void expect(rows).toEqual(stuck);
      if (ids.length > 0 && running.push(ids) < 4 && g(fc.boolean)) continue;
      const done = running.splice(g(fc.nat, running.length - 1), 1).flat();
      await admin.query(`delete from cairn_outbox where id in (${done})`);
      rows = rows.filter(({ id }) => !done.includes(id));
    }
  };
  const closed = fc.constantFrom([], ["queue c"], ["exchange y"], ["queue a", "exchange x"]);
  await fc.assert(fc.asyncProperty(fc.array(anyRow, { minLength: 15, maxLength: 25 }), closed, fc.gen(), run), {
    numRuns: timesOf(30, 100, 1_000),
    seed: Number(process.env.SEED ?? 1),
  });
});

it("gives the outbox to no store that the database doesn't list, as after a truncation", async () => {
  const { admin, outbox, claim } = await start();
  await admin.query("delete from cairn_outbox_lock");
  await outbox.bind("stale");
  expect((await claim()).owner).toBeUndefined();
});

it("gives each lane an equal share, wherever its rows are", async () => {
  const { claim, add } = await start();
  for (const [queue, count] of [
    ["first", 1_200],
    ["mail", 1],
    ["last", 1_200],
  ] as const)
    await add(`'${queue}'`, count);
  const { rows, hasMore } = await claim({ most: 300 });

  expect(
    Object.entries(Object.groupBy(rows, ({ queue }) => String(queue))).map(([queue, own]) => [queue, own?.length]),
  ).toEqual([
    ["first", 100],
    ["mail", 1],
    ["last", 100],
  ]);
  expect(hasMore).toBe(true);
});

it("gives the last lane its turn if the shares add up to more than fits", async () => {
  const { claim, add } = await start();
  for (const queue of ["first", "second", "last"]) await add(`'${queue}'`, 2);

  expect((await claim({ most: 4 })).rows.map(({ queue }) => queue)).toEqual(["first", "first", "second", "last"]);
});

it("takes rows of more lanes than fit, the oldest first, beside one that is set aside", async () => {
  const { admin, claim, add } = await start();
  await add("concat('q', n)", 700, `${jsonObject}('group', n)`);
  await admin.query("update cairn_outbox set set_aside = 'why' where id = 1");
  const { ids, nextIds } = await claim();

  expect([ids.length, ids[0], nextIds.size]).toEqual([500, 2, 199]);
});

it.each([
  ["keys", 45, `${jsonObject}('key', n)`, "n"],
  ["bytes", 2, "null", "repeat('1', 900000)"],
])("takes as many %s as fit one prepare", async (_, count, options, body) => {
  const { claim, add } = await start();
  await add("'jobs'", count + 2, options, body);

  expect(await claim()).toMatchObject({ rows: { length: count }, isCut: true, hasMore: true });
});

it("passes over more stuck rows than its share", async () => {
  const { admin, claim, add } = await start();
  await add("'jobs'", 30, `'{"group":"a"}'`);
  await add("'jobs'", 1, `'{"group":"b"}'`);
  await admin.query("update cairn_outbox set set_aside = 'why' where id = 1");

  expect((await claim({ most: 5 })).rows).toMatchObject([{ options: '{"group":"b"}' }]);
});

it("takes rows again after their claim has ended or was released, and skips those that another transaction has locked", async () => {
  const { admin, outbox, claim, add } = await start();
  await add("'jobs'", 3);
  await admin.query(`update cairn_outbox set claimed_until = ${secondsAgo(-600)}`);
  expect(await claim()).toMatchObject({ ids: [], nextIds: new Map([["queue jobs", 1n]]) });

  await outbox.release(["1", "3"]);
  await admin.query(`update cairn_outbox set claimed_until = ${secondsAgo(1)} where id = 2`);
  const holder = await admin[byDialect({ postgres: "connect", mysql: "getConnection" as never }) as "connect"]();
  await holder.query("begin; select id from cairn_outbox where id = 3 for update");
  expect((await claim().finally(() => holder.query("rollback").then(() => holder.release()))).ids).toEqual([1, 2]);
});

it.each([
  ["half a surrogate pair", String.raw`{"group":"\ud800"}`],
  ["deep nesting", `{"group":"a","headers":${"[".repeat(150)}${"]".repeat(150)}}`],
  ["a large document", JSON.stringify({ items: Array(50_000).fill({ name: "tea" }) })],
  ["as many escapes as may be valid", JSON.stringify({ items: ["[".repeat(30), '"'.repeat(29_000)] })],
  ["a long group", `{"group":"${"é".repeat(5_000)}"}`],
  ["an object for a group", '{"group":{"a":1},"key":[]}'],
])("is not failed by options with %s", async (_, options) => {
  const { claim, insert } = await start();
  await insert(1, "jobs", null, options, "why");
  await insert(2, `it's "odd" \\ $$ ${"é".repeat(300)}`, null, options, null);
  await insert(3, "jobs", null, '{"group":"b"}', null);

  expect((await claim()).ids).toEqual([2, 3]);
});
