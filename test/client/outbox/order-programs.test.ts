// tags: nightly nightly-on-mariadb
/**
 * Random programs that mix all ways of sending to one group. Each step locks a counter and sends its next number, so the queue must end
 * up with all numbers in order. Some steps roll back, and Cairn's commits are delayed at random. `SEED` chooses other programs.
 *
 * In half of the programs, all steps begin at once, on a small pool.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { expect, it } from "vitest";
import type { Outgoing } from "../../../client/src/index.ts";
import { outsideTransaction } from "../../../client/src/index.ts";
import { outboxOf, type Transaction } from "../../../client/src/postgres.ts";
import { randomFrom } from "../../simulation/scheduler/random.ts";
import { isFull, isLong } from "../../support/suite/size.ts";
import { eventOf } from "../support/events.ts";
import { useInlineService } from "../support/inline-service.ts";
import { orms } from "../support/orms.ts";
import { intercept, unhurried, useShops } from "../support/shop.ts";
import { driver, isPostgres } from "../support/sql/database.ts";

const newShop = useShops(useInlineService());
const inGroup = { group: "g" };
const undone = new Error("the step rolls back");

type Tx = Transaction<unknown>;
type Steps = Record<string, () => Promise<unknown>>;

const adapters = isPostgres ? Object.keys(orms).slice(0, isFull ? undefined : 2) : ["mysql2"];
const programs = adapters.flatMap((adapter) =>
  (isLong ? [1, 2, 3] : [1]).flatMap((number) => ["in turn", "at once"].map((how) => [number, adapter, how] as const)),
);

it.each(programs)("program %i with %s, %s", async (number, adapter, how) => {
  const seed = `${process.env.SEED ?? 1} ${number} ${adapter} ${how}`;
  const [random, delays] = [randomFrom(seed), randomFrom(`${seed} delays`)];
  const shop = await newShop();
  const { name, admin, cairn, queue } = shop;
  await admin.query("create table counter as select 0 as n");
  await cairn.exchange(name).create({ type: "fanout" });
  await cairn.exchange(name).bind(queue);
  const orm = await orms[adapter]?.({ ...shop, settings: Object.assign({ max: 3 }, shop.settings) });
  const db = await shop.open<unknown>({}, orm?.pool ?? orm?.database);
  intercept(({ path, pass }) => path.endsWith("/commit") && sleep(delays() ** 4 * 80).then(pass));

  const next = async (tx: Tx): Promise<number> => {
    await tx.query("update counter set n = n + 1");
    const result = await tx.query("select n from counter");
    return (isPostgres ? result.rows : Object(result)[0])[0].n;
  };
  const send = async (tx: Tx, via: Pick<Outgoing, "send"> = tx) => via.send(name, await next(tx), inGroup);
  const transaction =
    (work: (tx: Tx) => Promise<unknown>, on = db) =>
    () =>
      on.transaction(work, { ...unhurried, retries: 1_000 }).catch((error) => expect(error).toBe(undone));
  let jobs = 0;
  const job = (handle: (source: string) => { stop(): Promise<unknown> } | Promise<undefined>) => async () => {
    const source = cairn.queue(`${name}-${jobs++}`);
    await source.declare();
    await source.send("job");
    const consumer = await handle(source.name);
    await expect.poll(() => source.stats(), { interval: 5 }).toMatchObject({ available: 0, leased: 0, held: 0 });
    await consumer?.stop();
  };
  const handler = (_: unknown, tx: Tx) => send(tx);

  const ofOutbox: Steps = {
    within: transaction((tx) => send(tx, db.within(tx.client))),
    "within, publish": transaction(async (tx) => db.within(tx.client).publish(name, "", await next(tx), inGroup)),
    "plain SQL": transaction(async (tx) =>
      tx.query(
        `insert into cairn_outbox (queue, body, options) values ('${name}', '${await next(tx)}', '{"group":"g"}')`,
      ),
    ),
  };
  const others: Steps = {
    send: transaction(send),
    key: transaction((tx) => next(tx).then((n) => tx.send(name, n, { ...inGroup, key: `k${n}` }))),
    publish: transaction(async (tx) => tx.publish(name, "", await next(tx), inGroup)),
    timer: transaction((tx) => send(tx).then(() => tx.schedule(name, `t${jobs++}`, 0, { inSeconds: 3_600 }))),
    rollback: transaction((tx) => send(tx).then(() => Promise.reject(undone))),
    "within, then send": transaction((tx) => send(tx, db.within(tx.client)).then(() => send(tx))),
    "beside others, for a pack": () => {
      const other = transaction((tx) => tx.send(name, "other"));
      return Promise.all([other(), transaction(send)(), other(), other()]);
    },
    consume: job((source) => db.consume(source, handler, shop.quick)),
    batch: job((source) => db.consumeBatch(source, handler, shop.quick)),
    "long job": job((source) => db.consumeLong(source, () => (tx) => send(tx), shop.quick)),
    pushed: job(async (source) => void (await db.handler(handler)(await eventOf({ ...shop, name: source })))),
  };
  if (isPostgres) {
    ofOutbox.outboxOf = transaction((tx) => outsideTransaction(() => send(tx, outboxOf(admin, { schema: name }))));
    others.serializable = transaction((tx) =>
      tx.query("set transaction isolation level serializable").then(() => send(tx)),
    );
  }
  ofOutbox["another process with outbox: true"] = transaction(send, await shop.open<unknown>({ outbox: true }));
  others["another process"] = transaction(send, await shop.open<unknown>());
  if (how === "in turn") {
    others["flush, then sendAll"] = async () => {
      await db.flush();
      await queue.sendAll([{ body: await db.transaction(next), ...inGroup }]);
    };
  }
  const steps = [others, others, ofOutbox, ofOutbox, ofOutbox]
    .flatMap((some) => Object.entries(some).map(([title, run]) => ({ title, run, place: random() })))
    .sort((a, b) => a.place - b.place);
  if (how === "at once") await Promise.all(steps.map(({ run }) => run()));
  else for (const { run } of steps) await run();
  await db.flush();

  const count = Number(await driver.rows(admin, "select n from counter"));
  const numbers = async () => (await shop.bodies()).filter(Number.isInteger);
  await expect.poll(numbers).toHaveLength(count);
  expect(await numbers(), steps.map(({ title }) => title).join("; ")).toEqual(
    Array.from({ length: count }, (_, i) => i + 1),
  );
  expect(count).toBeGreaterThanOrEqual(steps.length);
});
