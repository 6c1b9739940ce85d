import { expect, it, onTestFinished, vi } from "vitest";
import { putChunk } from "../../../shared/records/payload.ts";
import { put, update } from "../../../shared/records/write.ts";
import { Unavailable } from "../../../shared/store/port.ts";
import { SqliteStore, SqliteTable } from "../../../shared/store/sqlite.ts";
import { SqliteFile } from "../../../shared/store/sqlite-file.ts";

const counter = { pk: "counter", sk: "s" };
const increment = update(counter, { add: [[["n"], 1]] });
const record = (sk: string) => put({ pk: "record", sk }, {});

const openTable = () => {
  const file = new SqliteFile(":memory:");
  onTestFinished(() => file.close());
  const table = new SqliteTable(file);
  const exec = vi.spyOn(file.connection, "exec");
  const flushes = () => exec.mock.calls.filter(([sql]) => sql === "COMMIT").length;
  return { file, flushes, call: () => new SqliteStore(table) };
};

it("the counters and the commits of concurrent calls share one flush", async () => {
  const { call, flushes } = openTable();
  const enqueue = async (store: SqliteStore) =>
    store.commit([record(String((await store.incrementCounter(increment))?.n))]);
  await Promise.all(Array.from({ length: 20 }, () => enqueue(call())));
  expect(flushes()).toBe(1);
  expect((await call().query({ pk: "record" })).items).toHaveLength(20);
});

it.each<[string, (store: SqliteStore) => Promise<unknown>]>([
  ["a read", (store) => store.read(counter)],
  ["a query", (store) => store.query({ pk: counter.pk })],
  ["a scan", (store) => store.scan()],
  ["the end of the call", (store) => store.drain()],
])("%s waits until a counter is on the disk", async (_, use) => {
  const { call, flushes } = openTable();
  const store = call();
  await store.incrementCounter(increment);
  expect(flushes()).toBe(0);
  await use(store);
  expect(flushes()).toBe(1);
});

it("a call whose counter was lost writes nothing more, and later calls work", async () => {
  const { call, file } = openTable();
  const store = call();
  await store.incrementCounter(increment);
  // As SQLite does on a full disk.
  file.connection.exec("ROLLBACK");
  await expect(call().incrementCounter(increment)).rejects.toThrow(Unavailable);
  await expect(store.commit([record("same flush")])).rejects.toThrow(Unavailable);
  await expect(store.commit([record("next flush")])).rejects.toThrow(Unavailable);
  expect((await call().scan()).items).toEqual([]);
  expect(await call().incrementCounter(increment)).toEqual({ n: 1 });
});

it("a chunk shares the flush of its record, and no record is written for a chunk that was lost", async () => {
  const { call, file, flushes } = openTable();
  const store = call();
  await store.commit([putChunk("kept", 0, new Uint8Array(1), undefined)]);
  await store.commit([record("kept")]);
  expect(flushes()).toBe(1);
  await store.commit([putChunk("lost", 0, new Uint8Array(1), undefined)]);
  file.connection.exec("ROLLBACK");
  await store.drain();
  await expect(store.commit([record("lost")])).rejects.toThrow(Unavailable);
});

it("a read finds what the file has, after a rollback and after a write of another process", async () => {
  const { call, file } = openTable();
  const table = new SqliteTable(file);
  const read = async () => (await call().read(counter))?.n;
  await call().commit([put(counter, { n: 1 })]);
  await call().incrementCounter(increment);
  file.connection.exec("ROLLBACK");
  await expect(call().commit([record("same flush")])).rejects.toThrow(Unavailable);
  expect(await read()).toBe(1);
  await new SqliteStore(table).commit([put(counter, { n: 3 })]);
  expect(await read()).toBe(3);
});

/** 2,000 records that expire at second 1, and two that stay. */
async function withExpired(file: SqliteFile) {
  const table = new SqliteTable(file);
  const expired = Array.from({ length: 2_000 }, (_, i) => ({ pk: "old", sk: `${i}`, ttl: 1 }));
  await table.fill([...expired, { pk: "old", sk: "later", ttl: 2 }, { pk: "other", sk: "0" }]);
  return { table, keys: () => [...table.scan()].map((record) => record.item().sk) };
}

it.each(["", "WITHOUT ROWID"])("calls run while expired records are deleted from a table %s", async (form) => {
  const file = new SqliteFile(":memory:");
  onTestFinished(() => file.close());
  file.connection.exec(`CREATE TABLE records (
    pk TEXT NOT NULL, sk TEXT NOT NULL, item BLOB NOT NULL, bytes INTEGER NOT NULL, ttl INTEGER, PRIMARY KEY (pk, sk)) ${form}`);
  const { table, keys } = await withExpired(file);
  const expiring = table.expire(1_000);
  await new SqliteStore(table).commit([put({ pk: "old", sk: "1999" }, { ttl: 2 })]);
  expect(keys().length).toBeGreaterThan(1_500);

  await expiring;
  expect(keys()).toEqual(["1999", "later", "0"]);
});

it("the deletion of expired records ends when the file is closed", async () => {
  const file = new SqliteFile(":memory:");
  const expiring = (await withExpired(file)).table.expire(1_000);
  file.close();
  await expect(expiring).resolves.toBeUndefined();
});
