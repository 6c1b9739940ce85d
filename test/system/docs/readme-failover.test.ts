// tags: nightly
import { spawn } from "node:child_process";
import { once } from "node:events";
import pg from "pg";
import { expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { readme } from "../../support/readme.ts";
import { startAddress } from "../../support/servers/address.ts";
import { type PostgresServer, startPostgres, startStandby } from "../../support/servers/postgres.ts";
import { useService } from "../../support/service.ts";
import { bodiesOf } from "../../support/steps/moves.ts";

const service = useService();
const patiently = { timeout: 120_000, interval: 100 };

function poolOf(server: PostgresServer) {
  const pool = new pg.Pool(server.connection).on("error", () => {});
  onTestFinished(() => pool.end().then(server.stop));
  return pool;
}

it("the README's first program runs through the promotion of a standby, and no message becomes a dead letter", async () => {
  const primary = await startPostgres("fsync=off");
  const before = poolOf(primary);
  const standby = await startStandby(primary, "fsync=off");
  const after = poolOf(standby);
  // A failover that loses commits is outside the guarantees.
  await before.query("alter system set synchronous_standby_names = '*'");
  await before.query("select pg_reload_conf()");
  await expect
    .poll(async () => (await before.query("select sync_state from pg_stat_replication")).rows)
    .toEqual([{ sync_state: "sync" }]);
  const address = await startAddress(primary);
  const start = (code: string) => {
    const database = { PGHOST: "127.0.0.1", PGPORT: `${address.port}`, PGUSER: "postgres", PGDATABASE: "postgres" };
    const flags = ["--conditions=cairn-source", "--input-type=module", "--eval", code];
    const env = { ...process.env, ...database, CAIRN_URL: service.baseUrl };
    const child = spawn(process.execPath, flags, { env, stdio: "ignore" });
    onTestFinished(() => void child.kill("SIGKILL"));
    return child;
  };
  await once(start(readme.setup), "close");
  const cairn = new Cairn({ url: service.baseUrl });
  await cairn.queue("failed").declare();
  // The crash itself may cost the running message one delivery.
  await cairn.queue("payments").change({ maxDeliveries: 2, deadLetterQueue: "failed" });
  const program = start(readme.shop);
  const paid = async (pool: pg.Pool) =>
    (await pool.query("select id from orders where state = 'paid' order by id")).rows.map(({ id }) => id);
  await expect.poll(() => paid(before), patiently).toEqual([1]);
  const order = async (pool: pg.Pool) => {
    await using db = await withPostgres(cairn, pool, { schema: "cairn" });
    await db.transaction(async (tx) => {
      const { rows } = await tx.query(
        "insert into orders (item) select 'tea' from generate_series(1, 100) returning id",
      );
      await Promise.all(rows.map(({ id }) => tx.send("payments", { order: id })));
    });
    return (await pool.query("select id from orders order by id")).rows.map(({ id }) => id);
  };
  const first = await order(before);
  await expect.poll(async () => (await paid(before)).length, patiently).toBeGreaterThan(1);

  address.server = standby;
  await primary.stop();
  // So that messages wait during the outage, however fast the program was.
  await cairn.queue("payments").send({ order: 1 });
  await expect.poll(() => address.refusedWrites, patiently).toBeGreaterThan(10);
  await after.query("select pg_promote()");
  // At the standby's own address, it would look like a copy until the program has noted the new server.
  const all = await order(poolOf({ connection: { ...standby.connection, port: address.port }, stop: async () => {} }));

  const receipts = async () =>
    (await bodiesOf(service.client, "receipts")).map((body) => JSON.parse(body).order).toSorted((a, b) => a - b);
  await expect.poll(receipts, { ...patiently, interval: 500 }).toEqual([1, ...all]);
  expect([first.length, all.length, await paid(after)]).toEqual([101, 201, all]);
  expect([await bodiesOf(service.client, "failed"), program.exitCode]).toEqual([[], null]);
});
