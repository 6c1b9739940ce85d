// tags: slow needs-time nightly-on-mariadb nightly-on-mysql
import { fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { it, vi } from "vitest";
import { isFull, isLong } from "../../support/suite/size.ts";
import { aMinuteLater, down, insert, intercept, type Shop, useShops } from "../support/shop.ts";
import { expect, onTestFinished, useSideBySide } from "../support/side-by-side.ts";
import { type Around, databaseName, driver, isPostgres } from "../support/sql/database.ts";
import { insertInOutbox, jsonObject, secondsAgo, series, slowDown } from "../support/sql/statements.ts";
import type { Part } from "./outbox-victim.ts";

useSideBySide();
const newShop = useShops();
const upTo = (length: number) => Array.from({ length }, (_, n) => String(n));
const patiently = { timeout: 120_000, interval: 100 };

type Does = "hand-over" | "batch" | "function";
type Case = Shop & Part & { readonly title?: string };

/** With an empty signal, the process ends on its own. */
async function startVictim(does: Does, signal: string, cases: readonly Case[]) {
  const { cairn, url } = cases[0] as Case;
  await cairn.queue("warm-up").declare();
  const parts = JSON.stringify(cases.map(({ name, settings, step }): Part => ({ name, settings, step })));
  const env = { ...process.env, CAIRN_URL: url };
  const child = fork(new URL("./outbox-victim.ts", import.meta.url), [does, signal, parts], { env });
  onTestFinished(() => void child.kill("SIGKILL"));
  await once(child, "message");
  return {
    /** Resolves to the steps that each case has taken. */
    async run(): Promise<string[][]> {
      child.send("go");
      const [steps] = await once(child, "message");
      expect(cases.filter(({ step }, at) => steps[at].length > step).length).toBeGreaterThan(cases.length / 2);
      return steps;
    },
    /** Lets it continue, if it is frozen, and waits for its end. */
    async thaw() {
      await expect.poll(() => child.kill("SIGCONT"), patiently).toBe(false);
      expect(child.exitCode ?? child.signalCode).toBe(signal === "SIGKILL" ? signal : 0);
    },
  };
}

/** A call of Cairn, or a statement that writes or locks. */
const CHANGE = /^http|\b(insert|update|delete|sleep|pg_sleep)\b/i;

/** Each step of a run without a signal gets a shop. */
async function eachStepOf(does: Does, fill: (shop: Shop) => Promise<unknown>): Promise<Case[]> {
  intercept(aMinuteLater);
  const calm = { ...(await newShop()), step: -1 };
  const victim = await startVictim(does, "", [calm]);
  await fill(calm);
  const [steps = []] = await victim.run();
  expect(steps.length).toBeGreaterThanOrEqual(7);
  const cases = [];
  for (const [step, text] of steps.entries()) {
    // Other steps leave the same data and locks as the one before.
    const isCritical = CHANGE.test(text) || (/^commit$/i.test(text) && CHANGE.test(steps[step - 1] ?? ""));
    if (isLong || isCritical) cases.push({ ...(await newShop()), step, title: `step ${step}: ${text}` });
  }
  return cases;
}

/** In CI, MariaDB and MySQL share the two cases of a test. Each gets a kill and a freeze. */
const shared = (onMariadb: string, onMysql: string) =>
  isFull || isPostgres ? [onMariadb, onMysql] : [databaseName === "mysql" ? onMysql : onMariadb];

it.concurrent.each(shared("SIGSTOP", "SIGKILL"))(
  "each message arrives once and in order after a signal at each step of a hand-over: %s",
  async (signal) => {
    const add = ({ admin, name }: Shop, from = 0) =>
      admin.query(`insert into cairn_outbox (queue, body, options)
        select '${name}', n, ${jsonObject}('group', concat(n % 2)) from ${series(from, from + 3)}`);
    const cases = await eachStepOf("hand-over", add);
    const victim = await startVictim("hand-over", signal, cases);
    const other = await startVictim(
      "hand-over",
      "",
      cases.map((one) => ({ ...one, step: -1 })),
    );
    let isRacing = true;
    const slowly: Around = (text, run) => (isRacing ? slowDown(text).then(run) : run());
    const dbs = await Promise.all(
      cases.map(({ open, newPool }) => open({ outbox: true }, driver.around(newPool(), slowly))),
    );
    for (const one of cases) await add(one);
    await victim.run();
    for (const one of cases) await add(one, 4);
    await Promise.all([other.run(), ...dbs.map((db) => db.flush({ withinMs: 120_000 }))]);
    isRacing = false;
    await victim.thaw();
    for (const db of dbs) await db.recover();

    for (const { bodies, title } of cases) {
      const byGroup = Object.groupBy<number, number>(await bodies(), (n) => n % 2);
      expect(byGroup, title).toEqual({ 0: [0, 2, 4, 6], 1: [1, 3, 5, 7] });
    }
  },
);

// One at a time: with a shop for each step, they would use up the server's connections beside the other tests.
it.each(shared("SIGKILL", "SIGSTOP"))(
  "in Lambda, later functions deliver each message once and in order after a signal at each step of a collector: %s",
  async (signal) => {
    // These rows stay recent, so the victim collects.
    const add = ({ admin, name }: Shop) =>
      admin.query(`insert into cairn_outbox (queue, body, options, created_at)
        select '${name}', n, ${jsonObject}('group', concat(n % 2)), ${secondsAgo(-3_600)} from ${series(0, 3)}`);
    const cases = await eachStepOf("function", add);
    expect(cases.map(({ title }) => title).join()).toContain("sleep(");
    const victim = await startVictim("function", signal, cases);
    // Only the attempts at the lock are slowed down, because a function gives up after a second.
    const slowly: Around = (text, run) => (text.includes("skip locked") ? sleep(100).then(run) : run());
    const openFunction = ({ open, newPool }: Case) => {
      // The client reads this at once. The other tests of this file don't run in Lambda.
      process.env.AWS_LAMBDA_FUNCTION_NAME = "shop";
      const opening = open({ outbox: true }, driver.around(newPool({ max: 2 }), slowly));
      delete process.env.AWS_LAMBDA_FUNCTION_NAME;
      return opening;
    };
    const later = await Promise.all(cases.map(async (one) => ({ ...one, db: await openFunction(one) })));
    for (const one of cases) await add(one);
    await victim.run();
    const goOn = async ({ db, name }: (typeof later)[number]) => {
      await db.transaction((tx) => tx.send(name, 5, { key: "1" }));
      await db.transaction((tx) => Promise.all([6, 7].map((n) => tx.send(name, n, { group: String(n % 2) }))));
    };
    await Promise.all(later.map(goOn));
    // One at a time, because all these functions share one core: on a busy machine, none of them would finish within its second.
    for (const { db, queue, title } of later) {
      // No flush and no recovery helps, and a frozen victim stays frozen.
      const afterRequest = () => db.transaction((tx) => tx.send("warm-up", 1)).then(() => queue.stats());
      await expect.poll(afterRequest, { ...patiently, message: String(title) }).toMatchObject({ available: 8 });
    }
    await victim.thaw();

    for (const { db, queue, title, expectEmpty } of later) {
      await db.recover();
      // An empty answer doesn't show that a queue with groups is empty, so this waits for all messages.
      const drained: number[] = [];
      const consumer = queue.consume(({ body }) => void drained.push(Number(body)), { waitSeconds: 1 });
      await expectEmpty().finally(() => consumer.stop());
      const byGroup = Object.groupBy(drained, (n) => n % 2);
      expect(byGroup, title).toEqual({ 0: [0, 2, 4, 6], 1: [1, 3, 5, 7] });
    }
  },
);

it.concurrent.each(shared("SIGKILL", "SIGSTOP"))(
  "each row is written once after a signal at each step of a batch: %s",
  async (signal) => {
    const fill = ({ queue }: Shop) => queue.sendAll(upTo(5).map((body) => ({ body })));
    const cases = await eachStepOf("batch", fill);
    for (const one of cases) await fill(one);
    const victim = await startVictim("batch", signal, cases);
    await victim.run();
    const consumers = [];
    for (const { open, name, quick } of cases) {
      const db = await open({ recoverEverySeconds: 2 });
      consumers.push(db.consume(name, async ({ body }, tx) => void (await tx.query(insert, [body])), quick));
    }
    // Longer than its leases.
    await sleep(6_000);
    await victim.thaw();
    for (const { queue } of cases)
      await expect.poll(() => queue.stats(), patiently).toMatchObject({ available: 0, leased: 0, held: 0 });
    await Promise.all(consumers.map((consumer) => consumer.stop()));

    for (const { items, title } of cases) expect((await items()).toSorted(), title).toEqual(upTo(5));
  },
);

it.concurrent.each(shared("before", "after"))(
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
    for (let isStruck = true; isStruck;) {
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
  const now = performance.now.bind(performance);
  let [isDown, aheadMs] = [false, 0];
  using _ = vi.spyOn(performance, "now").mockImplementation(() => now() + aheadMs);
  intercept(() => isDown && down());
  for (const [n, item] of upTo(320).entries()) {
    isDown = n >= 10 && n < 310;
    await shops[n % 3]?.transaction((tx) => tx.query(insert, [item]).then(() => tx.send(name, item, { group: "g" })));
    if (isDown && isFull && isPostgres) await sleep(200);
    else if (isDown) aheadMs += 200;
  }

  await expect.poll(both, patiently).toEqual([upTo(320), upTo(320)]);
});
