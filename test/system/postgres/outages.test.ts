// tags: slow nightly-on-newest-postgres needs-time
/** A database that takes no writes costs retries, and no messages. */
import pg from "pg";
import { expect, onTestFinished, test } from "vitest";
import { put } from "../../../shared/records/write.ts";
import { Availability, sqlStateOf } from "../../../shared/store/postgres/availability.ts";
import { Database } from "../../../shared/store/postgres/database.ts";
import { Stalled, Unanswered } from "../../../shared/store/postgres/pool.ts";
import { startStandby } from "../../support/servers/postgres.ts";
import { bodiesOf, expectOk, newQueue } from "../../support/steps/moves.ts";
import { type Started, startWire, useDatabase } from "./rig.ts";

const database = await useDatabase();

const healthOf = async ({ url }: Started): Promise<number> => (await fetch(`${url}/health`)).status;

/** Sends before, during and after an outage. */
async function survives(service: Started, why: RegExp, begin: () => unknown, end: () => unknown): Promise<void> {
  const { client, log } = service;
  const queue = await newQueue(client, ["before"]);
  expect(await healthOf(service)).toBe(200);
  await begin();
  const refusal = { status: 503, problem: { retryable: true, detail: expect.stringMatching(why) } };
  const send = () => client.enqueue(queue, [{ body: "during" }]).then(({ status, problem }) => ({ status, problem }));
  await expect.poll(send).toMatchObject(refusal);
  expect(await Promise.all(Array.from({ length: 20 }, send))).toMatchObject(Array(20).fill({ status: 503 }));
  expect(await client.health()).toMatchObject(refusal);
  expect(await (await fetch(`${service.url}/metrics`)).text()).toContain(
    `cairn_disk_full ${Number(why.test("is full"))}`,
  );
  await end();
  // No call has to find that out.
  await expect.poll(() => log.at(-1)).toMatch(/takes writes again/);
  expect(await healthOf(service)).toBe(200);
  expectOk(await client.enqueue(queue, [{ body: "after" }]), 201);
  expect(await bodiesOf(client, queue)).toEqual(["before", "after"]);
  expect(log.filter((line) => !/^cannot use the schema|takes writes again$/.test(line))).toEqual([]);
  expect(log.length).toBeLessThan(10);
}

test("a database that is down", async () => {
  const wire = await startWire(database.server);
  const service = await database.start("down", { database: wire.url.replace("@", ":hunter2@") });
  await survives(service, /unavailable/, wire.cut, wire.mend);
  expect(service.log.join()).not.toContain("hunter2");
});

test("the log names each new cause of an outage, once", () => {
  const availability = new Availability(() => new Promise(() => {}));
  onTestFinished(() => availability.stop());
  const logged: unknown[] = [];
  availability.onChange = (outage) => logged.push(sqlStateOf(outage));
  // The server restarts, and then refuses the password.
  const causes = ["57P01", "57P01", "ECONNREFUSED", "57P01", "28P01", "28P01"];
  for (const code of causes) availability.note(Object.assign(new Error("no"), { code }));

  expect(logged).toEqual(["57P01", "ECONNREFUSED", "28P01"]);
});

test("a statement without an answer casts doubt on all reads until the outage ends, and a wait for a connection on none", async () => {
  const availability = new Availability(async () => {});
  onTestFinished(() => availability.stop());
  const doubtsOf = async (cause: Error): Promise<readonly number[]> => {
    availability.note(cause);
    const atFirst = availability.doubts;
    await availability.findOutage();
    return [atFirst, availability.doubts];
  };
  expect(await doubtsOf(new Unanswered())).toEqual([1, 2]);
  expect(await doubtsOf(new Stalled())).toEqual([2, 2]);
});

test("a database that is read-only", async () => {
  await database.sql("CREATE DATABASE locked");
  const service = await database.start("cairn", { database: database.url.replace(/postgres$/, "locked") });
  const lock = () =>
    database
      .sql("ALTER DATABASE locked SET default_transaction_read_only = on")
      .then(() =>
        database.sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE datname = 'locked'"),
      );
  await survives(service, /read-only/, lock, () => database.sql("ALTER DATABASE locked RESET ALL"));
});

test("a connection that began read-only is not used for a write after the outage", async () => {
  await database.sql("CREATE DATABASE unlocked");
  const url = database.url.replace(/postgres$/, "unlocked");
  await (await database.open("cairn", url)).close();
  await database.sql("ALTER DATABASE unlocked SET default_transaction_read_only = on");
  const direct = new Database(() => new pg.Client(url), "cairn_service");
  onTestFinished(() => direct.close());
  const write = () => direct.write("UPDATE store SET probe = NULL");
  await expect(write()).rejects.toThrow("read-only");

  // This caller keeps its connection, so the probe passes on another.
  const endOutage = async () => {
    await database.sql("ALTER DATABASE unlocked RESET ALL");
    await expect.poll(() => direct.availability.findOutage()).toBeUndefined();
  };
  await direct.pool.use("read", endOutage, expect.unreachable as () => never);

  await expect(write()).resolves.toEqual([]);
});

test("a database that is full, although small rows still fit", async () => {
  const service = await database.start("full");
  const fill = () =>
    database.sql(`CREATE FUNCTION no_room() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
      CREATE TRIGGER no_room BEFORE INSERT ON full_service.records EXECUTE FUNCTION no_room();
      CREATE TRIGGER no_room BEFORE UPDATE ON full_service.store FOR EACH ROW WHEN (length(NEW.probe) > 8000)
        EXECUTE FUNCTION no_room()`);
  await survives(service, /is full/, fill, () => database.sql("DROP FUNCTION no_room CASCADE"));
});

test("a standby at the database's address answers no read, because its records may be outdated", async () => {
  const wire = await startWire(database.server);
  const { store } = await database.open("moved", wire.url);
  const key = { pk: "P", sk: "a" };
  await store().commit([put(key, {})]);
  const standby = await startStandby(database.server);
  onTestFinished(standby.stop);
  wire.cut();
  wire.leadTo(standby);
  wire.mend();
  await expect.poll(() => store().read(key).catch(String)).toMatch(/read-only/);
  await expect(database.start("moved", { database: wire.url })).rejects.toThrow("The server is a standby");
  wire.leadTo(database.server);
  await expect.poll(() => store().read(key).catch(String)).toMatchObject(key);
});

test("while its synchronous standby is missing, nothing is answered, and waiting commits don't pile up", async () => {
  const { store, findOutage } = await database.open("alone");
  const waitFor = async (standby: string): Promise<void> => {
    await database.sql(`ALTER SYSTEM SET synchronous_standby_names = '${standby}'`);
    await database.sql("SELECT pg_reload_conf()");
  };
  let keys = 0;
  const write = () =>
    store()
      .commit([put({ pk: "P", sk: `${keys++}` }, {})])
      .catch(String);
  await waitFor("missing");
  onTestFinished(() => waitFor(""));
  // Beside a probe, so that both wait out their timeouts at once.
  await expect.poll(async () => (await Promise.all([write(), findOutage?.()]))[0]).toMatch(/unavailable/);
  expect(await write()).toMatch(/unavailable/);
  const waiting = "SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE '%write_records%'";
  expect(await database.sql(waiting)).toHaveLength(1);
  await waitFor("");
  await expect.poll(write).toEqual({ done: true });
});
