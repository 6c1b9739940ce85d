// tags: nightly not-on-postgres-store not-on-dynamodb
/** The store's database fails over to an asynchronous standby, while the application's database stays as it is. */
import { randomInt } from "node:crypto";
import { expect, it, onTestFinished } from "vitest";
import { findBranches } from "../../../cli/reconcile/known.ts";
import type { StoreStatus } from "../../../client/src/api.ts";
import { newGtrid } from "../../../client/src/coordinator/branch.ts";
import { xidOf } from "../../../client/src/xid-format.ts";
import { usePostgres } from "../../support/postgres.ts";
import { type PostgresServer, startPostgres, startStandby, urlOf } from "../../support/servers/postgres.ts";
import { timesOf } from "../../support/suite/size.ts";
import { LONG } from "../cli/relay.ts";
import { sqlAt, startWire } from "../postgres/rig.ts";
import { type Application, depthOf, onPostgres, openSite, type Site } from "./site.ts";

const postgres = usePostgres();
const OFTEN = { ...LONG, interval: 10 };
const KINDS = ["lags, and the last commit was prepared before that", "has everything", "lags under load"] as const;

const isHeld = async ({ cairn }: Site): Promise<boolean> =>
  (await cairn.connection.call<StoreStatus>("GET", "/store/status")).isHeld === true;

async function catchUp(primary: PostgresServer, standby: PostgresServer): Promise<void> {
  const [row] = await sqlAt(urlOf(primary), "select pg_current_wal_flush_lsn() as lsn");
  const isThere = `select where pg_last_wal_replay_lsn() >= '${row?.lsn}'`;
  await expect.poll(() => sqlAt(urlOf(standby), isThere), OFTEN).toHaveLength(1);
}

/** Sends orders from three loops, and pays them. */
async function openShop(site: Site, { db, query }: Application) {
  await query("create table sent (id int); create table paid (id int)");
  const queue = await site.cairn.queue<number>("orders").declare({ maxDeliveries: 1_000 });
  const options = { concurrency: 4, leaseSeconds: 5, onError() {} };
  db.consume(queue, ({ body }, tx) => tx.query(`insert into paid values (${body})`), options);
  let [sent, isOpen] = [0, false];
  let loops: Promise<unknown> | undefined;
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
  onTestFinished(() => {
    isOpen = false;
  });
  return {
    open(): void {
      isOpen = true;
      loops ??= Promise.all([keepSending(), keepSending(), keepSending()]);
    },
    /** Waits until an order that is sent from now on is paid, or the store is held. */
    async untilBusy(): Promise<void> {
      const isPaid = `select from paid where id > ${sent + randomInt(8)}`;
      await expect
        .poll(async () => (await query(isPaid)).length > 0 || isHeld(site).catch(() => false), OFTEN)
        .toBe(true);
    },
    async close(): Promise<void> {
      isOpen = false;
      await loops;
      loops = undefined;
      await db.flush();
    },
  };
}

const failovers = Array.from({ length: timesOf(3, 3, 20) }, (_, i) => KINDS[i % KINDS.length]);

it.each(failovers)("failover %#, to a standby that %s", async (kind) => {
  const primary = await startPostgres();
  onTestFinished(primary.stop);
  const [wire, replication] = [await startWire(primary), await startWire(primary)];
  const standby = await startStandby(replication.server);
  onTestFinished(standby.stop);
  const site = await openSite("postgres", postgres);
  await site.kill();
  site.moveTo({ database: wire.url });
  await site.start();
  // It has no timer for recoveries, whose epochs would show most losses, too.
  const app = await onPostgres(site, postgres);
  const shop = await openShop(site, app);
  shop.open();
  await shop.untilBusy();

  const late = newGtrid(await app.db.databaseId());
  const timers = [{ queue: "orders", key: "none", cancel: true }];
  await site.cairn.connection.call("POST", `/dtx/${xidOf(late)}/prepare`, { body: { timers } });
  await catchUp(primary, standby);
  if (kind !== "has everything") replication.cut();
  await shop.untilBusy();
  if (kind === KINDS[0]) {
    await shop.close();
    await expect.poll(() => depthOf(site, "orders"), OFTEN).toBe(0);
  }
  await app.query(`insert into cairn_transactions (gtrid, outcome, jobs) values ('${late}', 'committed', '')`);

  wire.cut();
  if (kind === "has everything") await catchUp(primary, standby);
  await primary.stop();
  await sqlAt(urlOf(standby), "select pg_promote()");
  wire.leadTo(standby);
  wire.mend();
  shop.open();
  await shop.untilBusy();

  const records = await app.query("select gtrid from cairn_transactions where outcome = 'committed'");
  await site.inStore(async (store) => {
    const [states] = await findBranches(store, records as { gtrid: string }[]);
    const hasLost = kind !== "has everything";
    expect({ hasLost: states.includes(undefined), isHeld: await isHeld(site) }).toEqual({ hasLost, isHeld: hasLost });
  });
  if (kind !== "has everything") {
    await site.kill();
    await site.succeeds(...site.reconciling());
    await site.start();
  }
  await shop.close();
  await expect.poll(() => app.db.recover().then(() => depthOf(site, "orders")), { timeout: 120_000 }).toBe(0);
  expect(await app.query("select id from paid order by id")).toEqual(
    await app.query("select id from sent order by id"),
  );
  expect(await isHeld(site)).toBe(false);
});
