/**
 * Two banks pay each other through restores of Cairn. A transfer is a row and a job, and its credit is a row and a further job, the
 * receipt. Each account is a group, so its credits must also keep their order, except after a torn backup.
 */
import { expect } from "vitest";
import { wait } from "../../support/poll.ts";
import { type Application, type Backup, depthOf, type Site } from "./site.ts";

const ACCOUNTS = 3;
/** A bank with an outbox could go on paying through all outages, and the other would never catch up. */
const MOST_OPEN = 30;
/** What happens in a round besides the loss of the store. */
export type Twist =
  "none" | "older backup" | "early start" | "killed command" | "30 hours" | "no backup" | "torn backup";

export async function payThrough(site: Site, banks: readonly Application[], twists: readonly Twist[]): Promise<void> {
  const queues = banks.flatMap((_, i) => [`credits-${i}`, `receipts-${i}`]);
  const declare = async (): Promise<void> => {
    for (const queue of queues) await site.cairn.queue(queue).declare({ deadLetterQueue: null, leaseSeconds: 5 });
  };
  for (const { query } of banks) {
    await query("create table entries (place serial, kind varchar(10), account int, n int)");
  }
  await declare();
  let transfers = 0;
  let handled = 0;
  /** By paying bank: about how many transfers wait for their credit. */
  const open = [0, 0];
  const startTraffic = () => {
    let isPaying = true;
    const consumers = banks.flatMap(({ db }, i) =>
      ["credit", "receipt"].map((kind) =>
        db.consume<{ account: number; n: number }>(
          `${kind}s-${i}`,
          async ({ body }, tx) => {
            await tx.query(`insert into entries (kind, account, n) values ('${kind}', ${body.account}, ${body.n})`);
            if (kind === "credit") await tx.send(`receipts-${1 - i}`, body);
            if (kind === "credit") open[1 - i] = Number(open[1 - i]) - 1;
            handled++;
          },
          { concurrency: 4, waitSeconds: 1, leaseSeconds: 5, onError() {} },
        ),
      ),
    );
    const payers = banks.flatMap(({ db }, i) =>
      Array.from({ length: ACCOUNTS }, async (_, account) => {
        for (; isPaying; await wait(100)) {
          if (Number(open[i]) >= MOST_OPEN) continue;
          const n = transfers++;
          const paying = db.transaction(async (tx) => {
            await tx.query(`insert into entries (kind, account, n) values ('transfer', ${account}, ${n})`);
            await tx.send(`credits-${1 - i}`, { account, n }, { group: String(account) });
          });
          // Only the rows say whether a transfer has committed.
          if (
            await paying.then(
              () => true,
              () => false,
            )
          )
            open[i] = Number(open[i]) + 1;
        }
      }),
    );
    const stopPaying = async (): Promise<void> => {
      isPaying = false;
      await Promise.all(payers);
    };
    const stop = () => Promise.all([stopPaying(), ...consumers.map((consumer) => consumer.stop())]);
    site.closers.unshift(stop);
    return { stopPaying, stop };
  };
  const work = async (): Promise<void> => {
    const before = handled;
    await expect.poll(() => handled, { timeout: 300_000 }).toBeGreaterThan(before + 30);
  };

  const restoreWith = async (twist: Twist, backup: Backup): Promise<void> => {
    await site.restore(backup);
    if (twist === "early start") {
      await site.start();
      await Promise.all(banks.map(({ db }) => db.recover().catch(() => {})));
      await site.kill();
    }
    if (twist === "30 hours") await site.expire();
    if (twist === "killed command") await site.killReconcile(Math.random() * 100);
    // The killed command may have ended the hold.
    const since = twist === "killed command" ? ["--since", new Date(backup.atMs).toISOString()] : [];
    await site.succeeds(...site.reconciling(...since));
  };
  const fillNewStore = async (): Promise<void> => {
    await site.lose();
    const { code, err } = await site.run(...site.reconciling("--since", "2d"));
    expect(code, err).not.toBe(1);
    await site.start();
    await declare();
    await site.kill();
    // Without an open job, no queue was missing.
    if (code === 2) await site.succeeds(...site.reconciling());
  };

  let traffic = startTraffic();
  let older: Backup | undefined;
  for (const twist of twists) {
    await work();
    const backup = await (twist === "torn backup" ? site.backUpTorn() : site.backUp());
    await work();
    if (twist === "30 hours") {
      await traffic.stop();
      await site.kill();
      await site.passTime(30 * 3_600);
    }
    if (twist === "no backup") await fillNewStore();
    else await restoreWith(twist, (twist === "older backup" && older) || backup);
    await site.start();
    if (twist === "30 hours") traffic = startTraffic();
    older = twist === "older backup" ? older : backup;
  }

  await work();
  await traffic.stopPaying();
  const entries = async (i: number, kind: string, order: string) =>
    (await banks[i]?.query(`select account, n from entries where kind = '${kind}' order by ${order}`)) ?? [];
  const isSettled = async (): Promise<boolean> => {
    const count = async () =>
      JSON.stringify(await Promise.all(banks.map(({ query }) => query("select count(*) from entries"))));
    const before = await count();
    for (const { db, hasOutbox } of banks) if (hasOutbox && (await db.outbox()).waiting > 0) return false;
    const { branches } = await site.cairn.connection.call<{ branches: unknown[] }>("GET", "/dtx");
    const depths = await Promise.all(queues.map((queue) => depthOf(site, queue)));
    return branches.length === 0 && depths.every((depth) => depth === 0) && before === (await count());
  };
  await expect.poll(isSettled, { timeout: 300_000 }).toBe(true);
  await traffic.stop();
  for (const i of banks.keys()) {
    const paid = await entries(i, "transfer", "account, n");
    expect(paid.length).toBeGreaterThan(twists.length);
    expect(await entries(1 - i, "credit", twists.includes("torn backup") ? "account, n" : "account, place")).toEqual(
      paid,
    );
    expect(await entries(i, "receipt", "account, n")).toEqual(paid);
  }
}
