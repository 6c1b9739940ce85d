// tags: nightly needs-nginx
/** The README's program on the guide's two servers. The tests mostly wait for nginx's timeouts, so they run side by side. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import pg from "pg";
import { type TestContext, test } from "vitest";
import { eventually } from "../../support/poll.ts";
import { type PostgresServer, startPostgres, startStandby, urlOf } from "../../support/servers/postgres.ts";
import { bodiesOf, countsOf } from "../../support/steps/moves.ts";
import { callCairn } from "../cli/cairn.ts";
import { makeSynchronous, startWire } from "./rig.ts";
import { type Shop, setUpShop, startShop } from "./shop.ts";
import { guide, type OnEnd, replaced, type Server, type Site, startSite } from "./site.ts";

interface Scene {
  readonly expect: TestContext["expect"];
  readonly site: Site;
  readonly shop: Shop;
  readonly pool: pg.Pool;
}

const patiently = { withinMs: 150_000, everyMs: 100 };
const SUCCESS = /^2/;

test.concurrent("orders and receipts agree after restarts of one service after the other, and after a kill", async (context) => {
  const postgres = await startDatabase(context.onTestFinished);
  const scene = await openScene(context, postgres, urlOf(postgres));
  const { expect, site, shop } = scene;
  for (const server of site.servers) {
    await flowsThrough(scene, site.servers);
    const { stopped } = await whileWriting(scene, server, () => ({ stopped: server.service.stop() }));
    expect(await stopped).toBe(0);
    await flowsThrough(scene, othersThan(server, site));
    await server.start(urlOf(postgres));
  }
  await flowsThrough(scene, site.servers);
  await expectAgreement(scene);
  expect(site.nginx.count("cairn", /./), "calls that found no service").toBe(0);

  const [victim, other] = site.servers;
  shop.open();
  await flowsThrough(scene, site.servers);
  const before = site.nginx.count(victim.address, /502/);
  await whileWriting(scene, victim, () => victim.service.kill9());
  await flowsThrough(scene, [other]);
  await expectAgreement(scene);
  expect(site.nginx.count(victim.address, /502/)).toBeGreaterThan(before);
  expect(shop.failed).toEqual([]);
});

test.concurrent("orders and receipts agree after a frozen service wakes up with calls that were repeated at the other", async (context) => {
  const postgres = await startDatabase(context.onTestFinished);
  const scene = await openScene(context, postgres, urlOf(postgres));
  const { expect, site } = scene;
  const [victim, other] = site.servers;
  const signal = (name: NodeJS.Signals): void => {
    for (const pid of victim.service.pids()) process.kill(pid, name);
  };
  await flowsThrough(scene, site.servers);
  await whileWriting(scene, victim, () => signal("SIGSTOP"));
  await eventually(() => expect(site.nginx.count(victim.address, /504/)).toBeGreaterThan(0), patiently);
  await flowsThrough(scene, [other]);
  signal("SIGCONT");
  await flowsThrough(scene, site.servers);
  await expectAgreement(scene);
});

test.concurrent("orders and receipts agree after a failover to a synchronous standby, and after the restore of a dump", async (context) => {
  const { expect, onTestFinished } = context;
  const primary = await startDatabase(onTestFinished);
  const standby = await startStandby(primary);
  onTestFinished(standby.stop);
  const wire = await startWire(primary, onTestFinished);
  const first = await openScene(context, primary, wire.url);
  const { site, shop } = first;
  await makeSynchronous(primary);

  await flowsThrough(first, site.servers);
  await whileWriting(first, site.servers[0], () => {
    wire.leadTo(standby);
    return primary.stop();
  });
  await eventually(() => expect(site.nginx.count(site.servers[0].address, /503/)).toBeGreaterThan(0), patiently);
  const second = { ...first, pool: poolOf(urlOf(standby), onTestFinished) };
  await second.pool.query("select pg_promote()");
  await flowsThrough(second, site.servers);
  await expectAgreement(second);

  shop.open();
  const dumped = await dumpUnderLoad(second, standby);
  await Promise.all([shop.kill9(), ...site.servers.map(({ service }) => service.stop())]);
  await runOfGuide(/^createdb .*\npg_restore .*/m, site, standby, { OWNER: standby.connection.user });
  const url = urlOf({ ...standby, connection: { ...standby.connection, database: "restored" } });
  expect((await callCairn(["database", "resume", "--database", url])).code).toBe(0);
  const pool = poolOf(url, onTestFinished);
  expect(await ordersIn(pool)).toEqual(dumped);
  expect(dumped).not.toContain(shop.placed.at(-1));
  await Promise.all(site.servers.map((server) => server.start(url)));
  const third = { expect, site, pool, shop: await startShop(site, url, onTestFinished) };
  third.shop.open();
  await flowsThrough(third, site.servers);
  await expectAgreement(third);
});

async function startDatabase(onEnd: OnEnd): Promise<PostgresServer> {
  const postgres = await startPostgres();
  onEnd(postgres.stop);
  return postgres;
}

function poolOf(connectionString: string, onEnd: OnEnd): pg.Pool {
  const pool = new pg.Pool({ connectionString }).on("error", () => {});
  onEnd(() => pool.end());
  return pool.on("connect", (client) => client.on("error", () => {}));
}

/** `url` is the database's address for the services and the program. */
async function openScene(
  { expect, onTestFinished }: TestContext,
  postgres: PostgresServer,
  url: string,
): Promise<Scene> {
  const site = await startSite(url, onTestFinished);
  await setUpShop(site, url, onTestFinished);
  const shop = await startShop(site, url, onTestFinished);
  shop.open();
  return { expect, site, shop, pool: poolOf(urlOf(postgres), onTestFinished) };
}

const othersThan = (server: Server, { servers }: Site): readonly Server[] => servers.filter((one) => one !== server);

const ordersIn = async (database: pg.Pool | pg.PoolClient, condition = "true"): Promise<readonly number[]> =>
  (await database.query(`select id from orders where ${condition} order by id`)).rows.map(({ id }) => id);

/** Waits until more orders have been placed and paid, and each of these services has answered more calls. */
async function flowsThrough({ expect, site, shop, pool }: Scene, servers: readonly Server[]): Promise<void> {
  const counts = async (): Promise<readonly number[]> => [
    shop.placed.length,
    (await ordersIn(pool, "state = 'paid'")).length,
    ...servers.map(({ address }) => site.nginx.count(address, SUCCESS)),
  ];
  const before = await counts();
  await eventually(async () => {
    shop.expectRunning();
    const gains = (await counts()).map((count, i) => count - Number(before[i]));
    expect(Math.min(...gains), `orders, payments and calls: ${gains}`).toBeGreaterThanOrEqual(5);
  }, patiently);
}

/** Holds back the store's writes until this service has sent one. So the event comes between a COMMIT and its answer. */
async function whileWriting<T>({ expect, pool }: Scene, { host }: Server, event: () => T): Promise<Awaited<T>> {
  const holder = await pool.connect();
  const waiting = "select from pg_stat_activity where application_name = $1 and wait_event = 'relation'";
  try {
    await eventually(async () => {
      // The other service may have got all calls, or hold the locks of their records.
      await holder.query("rollback");
      await holder.query("begin; lock table cairn_service.records in share mode");
      await eventually(async () => expect((await pool.query(waiting, [host])).rowCount).toBeGreaterThan(0), {
        withinMs: 300,
      });
    }, patiently);
    return await event();
  } finally {
    holder.release(true);
  }
}

/** Dumps a moment with unpaid orders and prepared transactions, while the shop goes on. Returns that moment's orders. */
async function dumpUnderLoad(scene: Scene, postgres: PostgresServer): Promise<readonly number[]> {
  const { expect, site, pool } = scene;
  const holder = await pool.connect();
  try {
    const snapshot = await eventually(
      async () => {
        await holder.query("rollback; begin isolation level repeatable read");
        const { rows } = await holder.query(`select pg_export_snapshot() as snapshot from cairn_service.records
          where pk like 'TPL#%' and position('preparedAtMs' in item) > 0 and exists (select from orders where state = 'new')`);
        expect(rows).not.toEqual([]);
        return rows[0].snapshot;
      },
      { ...patiently, everyMs: 5 },
    );
    await runOfGuide(/^pg_dump .*/m, site, postgres, { ".dump shop": `.dump --snapshot=${snapshot}` });
    await flowsThrough(scene, site.servers);
    return await ordersIn(holder);
  } finally {
    holder.release(true);
  }
}

function runOfGuide(
  commands: RegExp,
  { folder }: Site,
  { connection }: PostgresServer,
  changes = {},
): Promise<unknown> {
  const { host, port, user, database } = connection;
  const env = { ...process.env, PGHOST: host, PGPORT: `${port}`, PGUSER: user, PGDATABASE: database };
  // Only `initdb` and `postgres` may be on the PATH, as links.
  const path = 'PATH=$(dirname "$(realpath "$(PATH=$POSTGRES_BIN:$PATH command -v initdb)")"):$PATH';
  const script = `${path}\n${replaced(String(commands.exec(guide)), changes)}`;
  return promisify(execFile)("sh", ["-ec", script], { cwd: folder, env });
}

/** Closes the shop. When nothing is in progress any more, each order is paid and has one receipt, and no placed order is missing. */
async function expectAgreement({ expect, site, shop, pool }: Scene): Promise<void> {
  await shop.close();
  await eventually(async () => {
    shop.expectRunning();
    expect(await ordersIn(pool, "state <> 'paid'")).toEqual([]);
    expect(await countsOf(site.client, "payments")).toEqual({ available: 0, leased: 0, held: 0 });
    expect((await site.client.call("GET", "/dtx")).body).toEqual({ branches: [] });
  }, patiently);
  const receipts = (await bodiesOf(site.client, "receipts")).map((body) => JSON.parse(body).order);
  const orders = await ordersIn(pool);
  expect(receipts.toSorted((a, b) => a - b)).toEqual(orders);
  expect(orders).toEqual(expect.arrayContaining([...shop.placed]));
}
