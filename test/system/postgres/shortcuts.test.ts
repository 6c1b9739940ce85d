// tags: slow nightly-on-newest-postgres
/** While an old snapshot is open, reads skip the deleted batches of a partition, and never one that exists. */
import { gunzipSync } from "node:zlib";
import * as fc from "fast-check";
import pg from "pg";
import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import type { PostgresStorage } from "../../../local/storage/postgres/open.ts";
import { batchSk, delayIndexSk } from "../../../shared/records/keys.ts";
import { type Key, put, remove, update } from "../../../shared/records/write.ts";
import type { Query } from "../../../shared/store/port.ts";
import { putSql } from "../../../shared/store/postgres/functions.ts";
import { rowOf } from "../../../shared/store/postgres/rows.ts";
import { allRecords } from "../../support/tables/all-records.ts";
import { fixture } from "../upgrade/releases.ts";
import { useDatabase } from "./rig.ts";

const database = await useDatabase(
  "shared_preload_libraries=pg_stat_statements",
  "bytea_output=escape",
  "autovacuum=off",
);
await database.sql("CREATE EXTENSION pg_stat_statements");

async function session(sql: string): Promise<pg.Client> {
  const client = new pg.Client(database.server.connection).on("error", () => {});
  await client.connect();
  await client.query(sql);
  return client;
}

const dump = await session("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1");
afterAll(() => dump.end());

const batch = (position: number): Key => ({ pk: "Q", sk: batchSk(position) });
const range = (length: number, first = 0): number[] => Array.from({ length }, (_, i) => first + i);

/** Batches that come and go, on 400 pages. That none of their deletions checks the partition has a chance of 1 in 300,000. */
async function churn({ store }: PostgresStorage, first: number): Promise<void> {
  for (const positions of range(4).map((i) => range(100, first + 100 * i))) {
    await store().commit(positions.map((at) => put(batch(at), { b: "x".repeat(4_000) })));
    await store().commit(positions.map((at) => remove(batch(at))));
  }
}

const keysIn = async ({ store }: PostgresStorage, query: Omit<Query, "pk"> = {}): Promise<unknown[]> =>
  (await store().query({ pk: "Q", ...query })).items.map(({ sk }) => sk);

const shortcutsIn = (table: string) => database.sql(`SELECT FROM ${table}_service.records WHERE sk = '\\xff'`);

async function buffersOf(work: () => Promise<unknown>): Promise<number> {
  // The first call of a connection also reads the catalogue.
  await work();
  await database.sql("SELECT pg_stat_statements_reset()");
  await work();
  const sum = "SELECT sum(shared_blks_hit + shared_blks_read) FROM pg_stat_statements WHERE query LIKE '%\\_records(%'";
  return Number((await database.sql(sum))[0]?.sum);
}

test("a read skips the deleted batches, also behind some that stay, until the shortcut expires", async () => {
  let aheadMs = 0;
  const storage = await database.open("skips", database.url, () => Date.now() + aheadMs);
  await storage.store().commit([put({ pk: "Q", sk: delayIndexSk }, {}), put(batch(0), {}), put(batch(401), {})]);
  for (const first of [1, 402, 802, 1_202]) await churn(storage, first);
  await storage.store().commit([put(batch(5_000), {})]);
  const read = async () => expect(await keysIn(storage)).toEqual([delayIndexSk, ...[0, 401, 5_000].map(batchSk)]);
  const withShortcut = await buffersOf(read);
  expect((await allRecords(storage.store())).filter(({ pk }) => pk !== "LEVEL")).toHaveLength(4);

  aheadMs = 3_600_000;
  await storage.expire();
  expect(await shortcutsIn("skips")).toEqual([]);
  expect(await buffersOf(read)).toBeGreaterThan(4 * withShortcut);
});

test("a read skips the deleted batches behind more waiting ones than a shortcut lists", async () => {
  const storage = await database.open("behind");
  await storage.store().commit(range(90).map((at) => put(batch(at), {})));
  for (const first of [100, 500, 900, 1_300]) await churn(storage, first);
  const read = async () => expect(await keysIn(storage)).toEqual(range(90).map(batchSk));
  expect(await buffersOf(read)).toBeLessThan(800);
});

test("a counter costs no more after many changes", async () => {
  const { store } = await database.open("counter");
  const key = { pk: "C", sk: "c" };
  const count = () =>
    store()
      .commit([update(key, { add: [[["n"], 1]] })])
      .then(() => store().read(key));
  // Two versions fit on a page.
  await store().commit([put(key, { n: 0, b: "x".repeat(1_900) })]);
  await database.sql(`DO $$ BEGIN FOR i IN 1..1000 LOOP
    UPDATE counter_service.records SET bytes = bytes WHERE pk = 'C'; END LOOP; END $$`);
  // A version that begins a new page is checked against all others.
  const buffers = [await buffersOf(count), await buffersOf(count), await count().then(() => buffersOf(count))];
  expect(Math.min(...buffers)).toBeLessThan(50);
  expect(await store().read(key)).toMatchObject({ n: 7 });
});

test("a batch whose commit is still open is not skipped", async () => {
  const storage = await database.open("open");
  const late = await session(
    `BEGIN; SET LOCAL search_path = open_service; ${putSql("open_service", [rowOf({ ...batch(7) })])}`,
  );
  onTestFinished(() => late.end());
  await churn(storage, 100);
  await late.query("COMMIT");
  expect(await keysIn(storage)).toEqual([batchSk(7)]);
  await churn(storage, 500);
  expect(await shortcutsIn("open")).toHaveLength(1);
  expect(await keysIn(storage)).toEqual([batchSk(7)]);
});

test("each range has exactly its records, whichever batches arrive late, stay or go", async () => {
  const [one, other] = [await database.open("mixed"), await database.open("mixed")];
  const others = [delayIndexSk, "LIST", "N"];
  await one.store().commit(others.map((sk) => put({ pk: "Q", sk }, {})));
  const positions = new Set<number>();
  const position = fc.nat(2_500);
  const limit = fc.integer({ min: 1, max: 80 });
  const step = fc.record({
    added: fc.uniqueArray(position, { maxLength: 30, size: "max" }),
    keepsOneOf: fc.integer({ min: 1, max: 3 }),
    reads: fc.array(fc.tuple(position, position, limit), { minLength: 4 }),
  });
  for (const [round, { added, keepsOneOf, reads }] of (await fc.sample(step, { seed: 1, numRuns: 20 })).entries()) {
    // Each process adds half, while a shortcut is being taken.
    await Promise.all([
      round % 4 === 0 && churn(one, 3_000 + 100 * round),
      ...[one, other].map(({ store }, i) =>
        store().commit(added.filter((at) => at % 2 === i).map((at) => put(batch(at), {}))),
      ),
    ]);
    const removed = [...positions].filter((_, i) => round % 3 === 2 && i % keepsOneOf > 0).slice(0, 100);
    await other.store().commit(removed.filter((at) => !added.includes(at)).map((at) => remove(batch(at))));
    for (const at of removed) positions.delete(at);
    for (const at of added) positions.add(at);

    const all = [...others, ...[...positions].map(batchSk)].sort();
    expect(await shortcutsIn("mixed")).toHaveLength(1);
    expect(await keysIn(one)).toEqual(all);
    for (const [a, b, limit] of reads) {
      const [from, to] = [batchSk(Math.min(a, b)), batchSk(Math.max(a, b))];
      expect(await keysIn(other, { limit })).toEqual(all.slice(0, limit));
      expect(await keysIn(other, { after: from, limit })).toEqual(all.filter((sk) => sk > from).slice(0, limit));
      expect(await keysIn(other, { from, to })).toEqual(all.filter((sk) => sk >= from && sk <= to));
    }
  }
});

describe("a schema without shortcuts", () => {
  async function load(table: string): Promise<void> {
    const dump = String(gunzipSync(fixture("7dbf3cb1", "store.sql.gz")));
    // The dump changes the settings of its session, so it gets a connection of its own.
    const loader = new pg.Client(database.url);
    await loader.connect();
    const schema = `${dump}; TRUNCATE cairn_service.records, cairn_service.commands`;
    await loader.query(schema.replaceAll("cairn_service", `${table}_service`)).finally(() => loader.end());
  }

  test("gets them when two services start", async () => {
    await load("without");
    const [one, other] = await Promise.all([database.open("without"), database.open("without")]);
    await one.store().commit([put(batch(1), { n: 1 })]);
    await churn(one, 100);
    expect(await shortcutsIn("without")).toHaveLength(1);
    await other.store().commit([put(batch(50), {}), update(batch(1), { add: [[["n"], 1]] })]);
    expect(await keysIn(one)).toEqual([1, 50].map(batchSk));
    expect(await one.store().read(batch(1))).toMatchObject({ n: 2 });
  });

  test("serves a role that doesn't own it, which logs the SQL for the owner", async () => {
    await load("lent");
    await database.sql(`CREATE ROLE guest LOGIN; GRANT USAGE ON SCHEMA lent_service TO guest;
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA lent_service TO guest`);
    const url = database.url.replace("postgres@", "guest@");
    const { client, log } = await database.start("lent", { database: url });
    expect(await client.health()).toMatchObject({ status: 200 });
    expect(log).toEqual([expect.stringMatching(/^cannot update the functions.*Let their owner run this/)]);
    await database.sql(String(log[0]).replace(/.*/, ""));
    await churn(await database.open("lent", url), 0);
    expect(await shortcutsIn("lent")).toHaveLength(1);
    expect((await database.start("lent", { database: url })).log).toEqual([]);
  });
});
