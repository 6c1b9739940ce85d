// tags: slow nightly-on-mariadb
/** `cairn.stop()`. `stopping.test.ts` shows that the process ends afterwards. */
import { setImmediate } from "node:timers/promises";
import { expect, it, vi } from "vitest";
import { Cairn } from "../../client/src/index.ts";
import { insert, useShops } from "./support/shop.ts";

const newShop = useShops();

/** The shop's own client stays usable, to see what is left. */
const open = async (options = {}) => {
  const shop = await newShop();
  const cairn = new Cairn({ url: shop.url });
  return { shop, cairn, queue: cairn.queue(shop.name), db: await shop.open(options, undefined, cairn) };
};

const gate = () => {
  const [reached, opened] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const pass = () => {
    reached.resolve();
    return opened.promise;
  };
  return { reached: reached.promise, open: opened.resolve, pass };
};

it.each([false, true])("finishes handlers, then transactions, then the db, with outbox: %s", async (outbox) => {
  const { shop, cairn, queue, db } = await open({ outbox });
  const next = shop.cairn.queue(`${shop.name}-next`);
  await next.declare();
  await queue.send("job");
  const [inHandler, inTransaction] = [gate(), gate()];
  const consumer = queue.consume(async () => {
    await inHandler.pass();
    await db.transaction((tx) => tx.send(next, "of the handler"));
  });
  const running = db.transaction(async (tx) => {
    await inTransaction.pass();
    await tx.query(insert, ["tea"]);
    await tx.send(next, "of the transaction");
  });
  await Promise.all([inHandler.reached, inTransaction.reached]);

  const stopped = cairn.stop();
  inHandler.open();
  await consumer.done;
  await setImmediate();
  await expect(db.transaction((tx) => tx.query(insert, ["late"]))).rejects.toThrow("was stopped");
  inTransaction.open();
  await stopped;

  expect(await shop.bodiesOn(next.name)).toEqual(["of the handler", "of the transaction"]);
  expect([await shop.items(), shop.errors]).toEqual([["tea"], []]);
  expect(await shop.queue.stats()).toMatchObject({ available: 0, leased: 0, held: 0 });
  await running;
});

it.each([false, true])("stops a db with serverless: %s, and only once", async (serverless) => {
  const { cairn, db } = await open({ serverless });
  const stop = vi.spyOn(db, "stop");
  await cairn.stop();
  await cairn.stop();
  expect(stop).toHaveBeenCalledOnce();
});

it("waits for sends that no one awaits", async () => {
  const { shop, cairn, queue } = await open();
  void queue.send(1);
  await setImmediate();
  void queue.send(2);
  void cairn.transaction((tx) => setImmediate().then(() => tx.send(queue, 3)));
  await cairn.stop();
  expect((await shop.bodies()).sort()).toEqual([1, 2, 3]);
});

it("at its deadline, returns the jobs of handlers and loops without counting an attempt", async () => {
  const { shop, cairn, queue, db } = await open();
  await queue.sendAll([{ body: 1 }, { body: 2 }]);
  const hanging = gate();
  db.consume(
    queue,
    async (_, tx) => {
      await tx.query(insert, ["tea"]);
      await hanging.pass();
    },
    shop.quick,
  );
  await hanging.reached;
  await queue.deliveries().next();
  await cairn.stop({ withinMs: 0 });

  await expect
    .poll(() => Array.fromAsync(shop.queue.messages()))
    .toMatchObject([{ deliveryCount: 0 }, { deliveryCount: 0 }]);
  hanging.open();
  expect(await shop.items()).toEqual([]);
});

it("a transaction that outlasts the deadline keeps its row and its message together", async () => {
  const { shop, cairn, db } = await open();
  const late = gate();
  const running = db.transaction(async (tx) => {
    await tx.query(insert, ["tea"]);
    await shop.sendInTwoPhases(tx, "tea");
    await late.pass();
  });
  await late.reached;
  await cairn.stop({ withinMs: 0 });
  late.open();

  await expect(running).rejects.toThrow("was stopped");
  expect([await shop.items(), await shop.sentInTwoPhases()]).toEqual([[], []]);
});

it.each(["accept()", "a transaction", "a transaction with a database", "a transaction with a copy"])(
  "ends a loop that waits, after the body of one that works, and can be awaited in that body after %s",
  async (way) => {
    const { shop, cairn, queue, db } = await open();
    await queue.send("job");
    const seen = [];
    for await (const delivery of queue.deliveries()) {
      const waiting = Array.fromAsync(queue.deliveries({ waitSeconds: 20 }));
      const stopped = cairn.stop({ withinMs: 600_000 });
      expect(await waiting).toEqual([]);
      if (way === "accept()") await delivery.accept();
      else if (way === "a transaction") await cairn.transaction((tx) => tx.accept(delivery));
      else if (way === "a transaction with a copy") await db.transaction(async (tx) => tx.accept({ ...delivery }));
      else await db.transaction(async (tx) => tx.accept(delivery));
      await stopped;
      seen.push(delivery.body);
    }
    expect(seen).toEqual(["job"]);
    await shop.expectEmpty();
  },
);

it("afterwards, calls fail at once, consumers take nothing, and another stop does nothing", async () => {
  const { shop, cairn, queue, db } = await open();
  await queue.send("kept");
  await cairn[Symbol.asyncDispose]();

  const stopped = { name: "CairnError", code: "unavailable", retryable: false };
  for (const call of [
    () => queue.send(1),
    () => queue.stats(),
    () => db.transaction((tx) => tx.query(insert, ["tea"])),
  ]) {
    await expect(call()).rejects.toMatchObject(stopped);
  }
  await queue.consume(() => {}).done;
  expect(await Array.fromAsync(queue.deliveries())).toEqual([]);
  await cairn.stop();
  expect(await shop.both()).toEqual([[], ["kept"]]);
});

it("a call that may have reached the service doesn't say that it did nothing", async () => {
  const cairn = new Cairn({ url: (await newShop()).url });
  const attempted = Promise.withResolvers<void>();
  cairn.connection.inProcess = async () => {
    attempted.resolve();
    throw new Error("the answer was lost");
  };
  const sending = cairn.queue("jobs").send(1);
  await attempted.promise;
  await cairn.stop({ withinMs: 0 });
  await expect(sending).rejects.toMatchObject({
    retryable: true,
    message: expect.stringContaining("the answer was lost"),
  });
});
