// tags: slow on-mariadb on-mysql
import { fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, it, onTestFinished, vi } from "vitest";
import { aMinuteLater, down, insert, intercept, type Shop, useShops } from "./shop.ts";
import { driver } from "./sql/database.ts";
import { insertInOutbox, jsonObject, series } from "./sql/statements.ts";

// A test starts up to 30 processes, one after the other.
vi.setConfig({ testTimeout: 900_000 });

const newShop = useShops();
const upTo = (length: number) => Array.from({ length }, (_, n) => String(n));
const patiently = { timeout: 120_000, interval: 500 };

async function startVictim({ name, url, settings, cairn }: Shop, ...given: string[]) {
  await cairn.queue("warm-up").create();
  const env = { ...process.env, SQL_SETTINGS: JSON.stringify(settings), CAIRN_URL: url };
  const child = fork(new URL("./outbox-victim.ts", import.meta.url), [...given, name], { env });
  onTestFinished(() => void child.kill("SIGKILL"));
  await once(child, "message");
  return {
    /** Resolves to whether it has reached its step. */
    run: async () => child.send("go") && (await once(child, "message"))[0] === "struck",
    /** Lets it continue, if it is frozen, and waits for its end. */
    thaw: () => expect.poll(() => child.kill("SIGCONT"), patiently).toBe(false),
  };
}

/** Tries one step after the other, until the process has no further one. What waits for timeouts runs side by side. */
async function atEachStep(strike: (step: string) => Promise<(() => Promise<void>) | undefined>) {
  intercept(aMinuteLater);
  const checks = [];
  for (let check = await strike("0"); check !== undefined; check = await strike(String(checks.length)))
    checks.push(check);
  await Promise.all(checks.map((check) => check()));
  expect(checks.length).toBeGreaterThan(7);
}

it.each(["SIGKILL", "SIGSTOP"])(
  "each message arrives once and in order after a signal at each step of a hand-over: %s",
  (signal) =>
    atEachStep(async (step) => {
      const shop = await newShop();
      const victim = await startVictim(shop, "hand-over", signal, step);
      const add = (from: number) =>
        shop.admin.query(`insert into cairn_outbox (queue, body, options)
        select '${shop.name}', n, ${jsonObject}('group', concat(n % 2)) from ${series(from, from + 3)}`);
      const others = [await startVictim(shop, "hand-over", signal, "-1"), await shop.open({ outbox: true })] as const;
      await add(0);
      if (!(await victim.run())) return undefined;
      return async () => {
        await add(4);
        await Promise.all([others[0].run(), others[1].flush({ withinMs: 120_000 })]);
        await victim.thaw();
        await others[1].recover();
        const byGroup = Object.groupBy<number, number>(await shop.bodies(), (n) => n % 2);
        expect(byGroup, `step ${step}`).toEqual({ 0: [0, 2, 4, 6], 1: [1, 3, 5, 7] });
      };
    }),
);

it.each(["SIGKILL", "SIGSTOP"])("each row is written once after a signal at each step of a batch: %s", (signal) =>
  atEachStep(async (step) => {
    const shop = await newShop();
    await shop.queue.sendAll(upTo(5).map((body) => ({ body })));
    const victim = await startVictim(shop, "batch", signal, step);
    if (!(await victim.run())) return undefined;
    return async () => {
      const db = await shop.open({ recoverEverySeconds: 2 });
      const consumer = db.consume(shop.name, async ({ body }, tx) => void (await tx.query(insert, [body])), shop.quick);
      // Longer than its leases.
      await sleep(6_000);
      await victim.thaw();
      const stats = async () => (await shop.call("GET", `/queues/${shop.name}`)).stats;
      await expect.poll(stats, patiently).toMatchObject({ available: "0", leased: "0", held: "0" });
      await consumer.stop();
      expect((await shop.items()).toSorted(), `step ${step}`).toEqual(upTo(5));
    };
  }),
);

it.each(["before", "after"])(
  "each message arrives once if the connection ends %s each statement of a hand-over",
  async (when) => {
    const { name, open, newPool, admin, bodies } = await newShop();
    let left = -1;
    const pool = driver.around(newPool(), async (_, run, { id }) => {
      if (left-- !== 0) return run();
      if (when === "after") await run();
      await admin.query(driver.kill(id));
      if (when === "before") return run();
      throw new Error("the answer was lost");
    });
    const db = await open({ outbox: true }, pool);
    const sent: number[] = [];
    for (let isStruck = true; isStruck; ) {
      await admin.query(insertInOutbox, [name, String(sent.length), '{"group":"g"}']);
      left = sent.push(sent.length) - 1;
      await db.flush().catch(() => {});
      [isStruck, left] = [left < 0, -1];
      await expect.poll(() => db.flush().then(bodies), patiently).toEqual(sent);
    }

    expect(sent.length).toBeGreaterThan(7);
  },
);

it("orders go on while Cairn is down for a minute, and then arrive once and in order", async () => {
  const { name, open, both } = await newShop();
  const shops = [await open({ outbox: true }), await open({ outbox: true }), await open({ outbox: true })];
  let isDown = false;
  intercept(() => isDown && down());
  for (const [n, item] of upTo(320).entries()) {
    isDown = n >= 10 && n < 310;
    await shops[n % 3]?.transaction((tx) => tx.query(insert, [item]).then(() => tx.send(name, item, { group: "g" })));
    if (isDown) await sleep(200);
  }

  await expect.poll(both, patiently).toEqual([upTo(320), upTo(320)]);
});
