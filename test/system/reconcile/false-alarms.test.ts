// tags: nightly not-on-postgres-store not-on-dynamodb
/** A false alarm is an outage, so nothing that a healthy store lives through may look as if it had gone back. */
import { randomInt } from "node:crypto";
import pg from "pg";
import { expect, it, onTestFinished } from "vitest";
import { checkOut } from "../../../bench/support/release.ts";
import type { StoreStatus } from "../../../client/src/api.ts";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { startCairn } from "../../../local/index.ts";
import { useMysql } from "../../support/mysql.ts";
import { usePostgres } from "../../support/postgres.ts";
import { startPostgres, startStandby, urlOf } from "../../support/servers/postgres.ts";
import { LONG } from "../cli/relay.ts";
import { newFolder } from "../disk/rig.ts";
import { makeSynchronous, sqlAt, startWire } from "../postgres/rig.ts";
import { lastRelease } from "../upgrade/releases.ts";
import { onMysql } from "./mysql.ts";
import { depthOf, newDatabase, onPostgres, openSite, type Site, type StoreKind } from "./site.ts";

const postgres = usePostgres();
const mysql = useMysql("mariadb");
const KILLS = 200;
const DAYS = 86_400;

const isHeld = async ({ cairn }: Site): Promise<boolean> =>
  (await cairn.connection.call<StoreStatus>("GET", "/store/status")).isHeld === true;

/** Both databases send and pay orders, in packs and rounds, and recover each second. */
async function startTraffic(site: Site) {
  const options = { recoverEverySeconds: 1 };
  const apps = [await onPostgres(site, postgres, options), await onMysql(site, mysql, options)];
  let [sent, paid, isOpen] = [0, 0, true];
  const running = apps.map(async ({ db, query }, i) => {
    await query("create table sent (id int)");
    await query("create table paid (id int)");
    const queue = await site.cairn.queue<number>(`orders-${i}`).declare({ maxDeliveries: 1_000 });
    const consumer = db.consume(
      queue,
      async ({ body }, tx) => {
        await tx.query(`insert into paid values (${body})`);
        paid++;
      },
      { concurrency: 4, onError() {} },
    );
    const keepSending = async (): Promise<void> => {
      while (isOpen) {
        const id = sent++;
        const sending = db.transaction(async (tx) => {
          await tx.query(`insert into sent values (${id})`);
          await tx.send(queue, id);
        });
        await sending.then(() => db.flush()).catch(() => {});
      }
    };
    await Promise.all([keepSending(), keepSending()]);
    await db.flush();
    await expect.poll(() => depthOf(site, queue.name), { timeout: 120_000 }).toBe(0);
    await consumer.stop();
    expect(await query("select id from paid order by id")).toEqual(await query("select id from sent order by id"));
  });
  onTestFinished(() => {
    isOpen = false;
  });
  return {
    /** Waits until the service has taken work again, or is held. */
    async untilBusy(): Promise<void> {
      const count = paid + randomInt(2, 8);
      await expect.poll(async () => paid >= count || (await isHeld(site)), { ...LONG, interval: 20 }).toBe(true);
      expect(await isHeld(site)).toBe(false);
    },
    async end(): Promise<void> {
      isOpen = false;
      await Promise.all(running);
      expect(await isHeld(site)).toBe(false);
    },
  };
}

const KINDS: readonly StoreKind[] = ["sqlite", "postgres", "dynamodb", "sqlite", "sqlite"];

it.each(KINDS)("series %#: a service on %s is killed under load", async (kind) => {
  const site = await openSite(kind, postgres);
  const traffic = await startTraffic(site);
  for (let i = 0; i < KILLS / KINDS.length; i++) {
    await traffic.untilBusy();
    await site.kill();
    await site.start();
  }
  await traffic.end();
});

it("the store's database fails over to a synchronous standby under load", async () => {
  const primary = await startPostgres();
  onTestFinished(primary.stop);
  const standby = await startStandby(primary, "synchronous_standby_names=");
  onTestFinished(standby.stop);
  await makeSynchronous(primary);
  const wire = await startWire(primary);
  const site = await openSite("postgres", postgres);
  await site.kill();
  site.moveTo({ database: wire.url });
  await site.start();
  const traffic = await startTraffic(site);
  await traffic.untilBusy();
  wire.cut();
  await sqlAt(urlOf(standby), "SELECT pg_promote()");
  wire.leadTo(standby);
  wire.mend();
  await traffic.untilBusy();
  await site.kill();
  await site.start();
  await traffic.untilBusy();
  await traffic.end();
});

it.each(["all clocks", "only the store's clock", "only the databases' clocks"])(
  "a month passes without a commit, on %s",
  async (clocks) => {
    const site = await openSite("sqlite", postgres);
    const apps = [await onPostgres(site, postgres), await onMysql(site, mysql)];
    await site.cairn.queue("jobs").declare();
    const commit = () => Promise.all(apps.map(({ db }) => db.transaction((tx) => tx.cancelTimer("jobs", "none"))));
    await commit();
    if (clocks !== "all clocks") site.applications.length = 0;
    // The store forgets a transaction after a day, and the databases after two.
    for (const days of [0.95, 0.03, 0.03, 1.1, 28]) {
      await site.kill();
      if (clocks.includes("databases")) for (const { age } of apps) await age(days * DAYS);
      else await site.passTime(days * DAYS);
      await site.expire();
      await site.start();
      for (const { db } of apps) await db.recover();
    }
    await commit();
    await site.kill();
    await site.start();
    await commit();
    expect(await isHeld(site)).toBe(false);
  },
);

it("the service and its client are upgraded from the last release", async () => {
  const load = checkOut(lastRelease, newFolder());
  const released = {
    ...(await load<{ startCairn: typeof startCairn }>("local/index.ts")),
    ...(await load<{ Cairn: typeof Cairn }>("client/src/index.ts")),
    ...(await load<{ withPostgres: typeof withPostgres }>("client/src/postgres.ts")),
  };
  const today = { startCairn, Cairn, withPostgres };
  const store = { database: await newDatabase(postgres), allowFsyncOff: true };
  const pool = new pg.Pool({ connectionString: await newDatabase(postgres) });
  onTestFinished(() => pool.end());
  const stages = [
    [released, released],
    [today, released],
    [today, today],
    [today, released],
    [today, today],
  ] as const;
  for (const [i, [server, client]] of stages.entries()) {
    const service = await server.startCairn(store);
    onTestFinished(service.stop);
    const cairn = new client.Cairn({ url: service.url });
    const queue = await cairn.queue("jobs").declare();
    const db = await client.withPostgres(cairn, pool, { schema: "cairn", recoverEverySeconds: 0 });
    await db.recover();
    await db.transaction((tx) => tx.schedule(queue, `timer ${i}`, i, { inSeconds: DAYS }));
    expect(await cairn.connection.call("GET", "/store/status")).not.toHaveProperty("isHeld");
    await cairn.stop();
    await service.stop();
  }
});
