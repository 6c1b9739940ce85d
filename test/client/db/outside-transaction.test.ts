/** A call that would commit on its own is refused while a transaction's function runs, and nowhere else. */
import { AsyncLocalStorage } from "node:async_hooks";
import { EventEmitter, once } from "node:events";
import { Agent, createServer, get } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { expect, it, onTestFinished } from "vitest";
import { type Outgoing, outsideTransaction } from "../../../client/src/index.ts";
import { outboxOf } from "../../../client/src/postgres.ts";
import { useShops } from "../support/shop.ts";

const newShop = useShops();
const REFUSAL = /was called inside a transaction.*outsideTransaction/;

it("each call that a transaction could do is refused in its function, and stores nothing", async () => {
  const { name, cairn, queue, open, newPool } = await newShop();
  const db = await open({ outbox: true });
  await queue.schedule("kept", 1, { inSeconds: 3_600 });
  const { value: delivery } = await queue.send("taken").then(() => queue.deliveries().next());
  const outbox = outboxOf(newPool(), { schema: name });
  const calls = [
    () => queue.send(1),
    () => queue.sendAll([{ body: 1 }]),
    () => queue.sendOrJoin(1, { key: "a" }),
    () => queue.schedule("new", 1, { inSeconds: 60 }),
    () => queue.cancelTimer("kept"),
    () => cairn.exchange("amq.direct").publish(name, 1),
    () => outbox.send(name, 1),
    () => delivery.accept(),
    () => db.transaction((tx) => tx.send(name, 1)),
    () => cairn.transaction((tx) => tx.send(name, 1)),
  ];
  const tryAll = async (): Promise<void> => {
    for (const call of calls) await expect.soft(call()).rejects.toThrow(REFUSAL);
  };
  await db.transaction(tryAll);
  await cairn.transaction(tryAll);

  await db.flush();
  expect(await queue.stats()).toMatchObject({ enqueued: 1, settled: 0 });
  expect(await Array.fromAsync(queue.timers())).toMatchObject([{ key: "kept" }]);
  await delivery.accept();
});

it("a handler is refused where it has a transaction, and a long job only in its last step", async () => {
  const { cairn, name, queue, open, quick } = await newShop();
  const [db, other, seen] = [await open(), await cairn.queue(`${name}-other`).declare(), [] as string[]];
  const note = async (where: string): Promise<void> =>
    void seen.push(
      await other.send(1).then(
        () => `${where} sends`,
        () => `${where} is refused`,
      ),
    );
  const consumers = [
    () => db.consume(queue, () => note("db.consume"), quick),
    () => queue.consume(() => note("queue.consume"), quick),
    () => db.consumeLong(queue, () => note("a long job").then(() => () => note("its step")), quick),
  ];
  for (const [index, consume] of consumers.entries()) {
    await queue.send(1);
    await using _ = consume();
    await expect.poll(() => queue.stats()).toMatchObject({ settled: index + 1 });
  }
  expect(seen).toEqual(["db.consume is refused", "queue.consume sends", "a long job sends", "its step is refused"]);
});

it("outsideTransaction allows only its own work, which stays after a rollback", async () => {
  const { queue, open, bodies } = await newShop();
  const db = await open();
  const failing = db.transaction(async (tx) => {
    await tx.send(queue, "rolled back");
    await outsideTransaction(() => queue.send("sent"));
    await outsideTransaction(() =>
      db.transaction(async (inner) => {
        await expect(queue.send("refused")).rejects.toThrow(REFUSAL);
        await inner.send(queue, "committed");
      }),
    );
    await queue.send("refused");
  });
  await expect(failing).rejects.toThrow(REFUSAL);
  await expect.poll(bodies).toEqual(["sent", "committed"]);
});

it.each(["commit", "rollback"])("work that has only begun in a transaction may send after its %s", async (end) => {
  const { queue, open, bodies } = await newShop();
  const [db, ended] = [await open(), Promise.withResolvers<void>()];
  let later: Promise<unknown> | undefined;
  const work = (): void => {
    later = ended.promise.then(() => queue.send("later"));
    if (end === "rollback") throw new Error("out of stock");
  };
  await db.transaction(work).catch(() => {});
  ended.resolve();
  await later;
  expect(await bodies()).toEqual(["later"]);
});

it("a consumer that a transaction has started may send while that is open, and so may its onError", async () => {
  const { cairn, name, queue, open, bodiesOn } = await newShop();
  const [db, other] = [await open(), await cairn.queue(`${name}-other`).declare()];
  await queue.send(1);
  await db.transaction(async () => {
    const fail = () => other.send("handler").then(() => Promise.reject(new Error("declined")));
    const onError = () => other.send("onError");
    await using _ = queue.consume(fail, { waitSeconds: 1, retryDelaySeconds: 3_600, onError });
    await expect.poll(() => bodiesOn(other.name)).toEqual(["handler", "onError"]);
  });
});

it("a server's other requests may send while a transaction is open, whatever they share with it", async () => {
  const { queue, open, newPool, bodies } = await newShop();
  const [db, requests, events] = [await open(), new AsyncLocalStorage<string | undefined>(), new EventEmitter()];
  const sockets = new Set<unknown>();
  let pool: ReturnType<typeof newPool> | undefined;
  const hold = async (tx: Outgoing, answer: () => void): Promise<void> => {
    pool = newPool({ max: 1 });
    await pool.query("select");
    events.on("order", (resolve) => resolve(queue.send(`listener of ${requests.getStore()}`)));
    await tx.send(queue, `tx of ${requests.getStore()}`);
    answer();
    await once(events, "commit");
  };
  const sell = async (): Promise<string> => {
    await pool?.query("select");
    await new Promise((resolve) => events.emit("order", resolve));
    await db.transaction((tx) => tx.send(queue, `tx of ${requests.getStore()}`));
    return "sold";
  };
  let holding: Promise<void> | undefined;
  const server = createServer((request, response) =>
    requests.run(request.url, async () => {
      sockets.add(request.socket);
      if (request.url === "/hold") holding = db.transaction((tx) => hold(tx, () => response.end("held")));
      else response.end(await sell().catch(String));
    }),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  onTestFinished(() => void server.close().closeAllConnections());
  const { port } = server.address() as AddressInfo;
  const ask = (path: string): Promise<string> =>
    new Promise((resolve) => get({ host: "127.0.0.1", port, path, agent }, (answer) => resolve(text(answer))));

  expect(await Promise.all(["/hold", "/a", "/b"].map(ask))).toEqual(["held", "sold", "sold"]);
  events.emit("commit");
  await holding;
  expect(sockets.size).toBe(1);
  await expect
    .poll(async () => (await bodies()).toSorted())
    .toEqual(["listener of /a", "listener of /b", "tx of /a", "tx of /b", "tx of /hold"]);
});
