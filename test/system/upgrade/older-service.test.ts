// tags: nightly
/** Today's client with the services of the releases. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { Cairn, RetryLater } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { intercept } from "../../client/shop.ts";
import { startProxy } from "../../support/http/proxy.ts";
import { usePostgres } from "../../support/postgres.ts";
import { startService } from "../../support/servers/service.ts";
import { useRelease } from "./release-code.ts";
import { type Release, releases } from "./releases.ts";

const roots = Object.fromEntries(releases.map((release) => [release, useRelease(release)])) as Record<Release, string>;
const postgres = usePostgres();
const tooOld = "this service is too old for this call: upgrade it to version 0.3 or later";

async function serve(release: Release) {
  const dataDir = mkdtempSync(join(tmpdir(), "cairn-older-"));
  const service = await startService({ root: roots[release], dataDir });
  onTestFinished(() => service.stop().then(() => rmSync(dataDir, { recursive: true })));
  return new Cairn({ url: service.baseUrl });
}

it.each(releases)("the client takes the answers of %s for Cairn's", async (release) => {
  const cairn = await serve(release);
  const [queue, exchange, schema] = [cairn.queue("work"), cairn.exchange("events"), "shop"];
  await queue.create();
  await exchange.create({ type: "direct" });
  await exchange.bind("work", "key");
  await postgres.pool.query("create schema shop; create table shop.receipts (body text)");
  onTestFinished(async () => void (await postgres.pool.query("drop schema shop cascade")));
  const errors: unknown[] = [];
  const onError = (error: unknown) => void errors.push(error);
  await using db = await withPostgres(cairn, postgres.pool, { schema, onError });
  await using outbox = await withPostgres(cairn, postgres.pool, { schema, outbox: true, onError });

  await queue.send("a");
  await exchange.publish("key", "b");
  await Promise.all(["c", "d"].map((body) => db.transaction((tx) => tx.send(queue, body))));
  await outbox.transaction((tx) => tx.send(queue, "e"));
  await outbox.flush();
  await db.recover();
  const insert = "insert into shop.receipts values ($1)";
  await using _ = db.consume(queue, ({ body }, tx) => tx.query(insert, [body]), { waitSeconds: 1, onError });

  await expect.poll(() => queue.stats()).toMatchObject({ enqueued: 5, available: 0, leased: 0, held: 0 });
  const { rows } = await postgres.pool.query("select string_agg(body, '' order by body) as bodies from shop.receipts");
  expect([rows, errors]).toEqual([[{ bodies: "abcde" }], []]);
});

it.each(releases)("ensure works with %s", async (release) => {
  const cairn = await serve(release);
  const [queue, settings] = [cairn.queue("work"), { deadLetterQueue: "failed", maxDeliveries: 3, paused: false }];
  for (const _ of ["creates", "finds"]) expect(await queue.ensure(settings)).toMatchObject({ maxDeliveries: 3 });
  expect(await cairn.queue("failed").stats()).toMatchObject({ available: 0 });

  expect(await queue.ensure({ leaseSeconds: 7 })).toMatchObject({ leaseSeconds: 7, maxDeliveries: 3 });
});

it("commit dd45688 takes the client's spellings of times, and refuses more than 500 messages whole", async () => {
  const queue = (await serve("dd45688")).queue("work");
  await queue.create();
  await queue.schedule("a", 1, { at: "2030-01-31 09:00+00" });
  await queue.send(1, { delaySeconds: -1 });

  await expect(queue.sendAll(Array(501).fill({ body: 1 }))).rejects.toThrow(tooOld);
  expect(await queue.stats()).toMatchObject({ enqueued: 1 });
});

it("commit dd45688 refuses keys with the advice to upgrade, and the outbox keeps their rows until then", async () => {
  const dataDir = mkdtempSync(join(tmpdir(), "cairn-older-"));
  let service = await startService({ root: roots.dd45688, dataDir });
  onTestFinished(() => service.stop().then(() => rmSync(dataDir, { recursive: true })));
  const proxy = await startProxy(service.baseUrl);
  const cairn = new Cairn({ url: proxy.url });
  const [queue, other, key] = [cairn.queue("work"), cairn.queue("other"), "k"];
  for (const one of [queue, other]) await one.create();
  await postgres.pool.query("create schema keyed");
  const options = { schema: "keyed", recoverEverySeconds: 0, onError() {} };
  await using db = await withPostgres(cairn, postgres.pool, options);
  await using outbox = await withPostgres(cairn, postgres.pool, { ...options, outbox: true });

  for (const call of [
    () => queue.send(1, { key }),
    () => queue.sendAll(Array(100).fill({ body: 1, key })),
    () => queue.find(key),
    () => queue.remove(key),
    () => queue.schedule("a", 1, { inSeconds: 1, key }),
    () => cairn.exchange("amq.direct").publish("", 1, { key }),
    () => cairn.transaction((tx) => tx.send(queue, 1, { key })),
    () => db.transaction((tx) => tx.send(queue, 1, { key })),
  ]) {
    await expect(call()).rejects.toMatchObject({ code: "invalid-argument", message: expect.stringContaining(tooOld) });
  }
  await Promise.allSettled([other.send(0, { key }), other.send(1)]);
  await outbox.transaction((tx) =>
    Promise.all([tx.send(queue, 1), tx.send(queue, 2, { key }), tx.send(queue, 3, { group: key }), tx.send(other, 2)]),
  );
  await expect(outbox.flush({ withinMs: 200_000 })).rejects.toThrow(`waiting: ${tooOld}`);
  expect(await outbox.outbox()).toMatchObject({ waiting: 2, setAside: 0 });
  const bodies = () =>
    Promise.all([queue, other].map(async (one) => (await Array.fromAsync(one.messages())).map(({ body }) => body)));
  expect(await bodies()).toEqual([[1], [1, 2]]);

  await service.stop();
  service = await startService({ dataDir });
  proxy.target = service.baseUrl;
  await outbox.flush({ withinMs: 200_000 });
  expect(await bodies()).toEqual([
    [1, 2, 3],
    [1, 2],
  ]);
});

it("RetryLater and an excused rollback use up no delivery, and a rollback loses only its reason", async () => {
  const cairn = await serve("36adadd");
  const queue = cairn.queue("work");
  await queue.create();
  await using db = await withPostgres(cairn, postgres.pool, { recoverEverySeconds: 0 });
  const rollbacks: unknown[] = [];
  intercept(({ path, body }) => void (path.endsWith("/rollback") && rollbacks.push(JSON.parse(body || "{}"))));
  await queue.send("a");
  const counts: number[] = [];
  await using _ = db.consume(
    queue,
    async ({ deliveryCount }, tx) => {
      counts.push(deliveryCount);
      if (counts.length === 1) throw new RetryLater(0);
      if (counts.length === 2) await tx.query("set transaction read only");
    },
    { waitSeconds: 1, onError() {} },
  );

  await expect.poll(() => counts).toEqual([1, 1, 1]);
  const excused = { delaySeconds: 1, countDelivery: false };
  expect(rollbacks).toEqual([{ ...excused, reason: expect.stringMatching(/^DatabaseError: .*read-only/) }, excused]);
});

it("timers and runs of a group are refused with the advice to upgrade, and nothing is committed", async () => {
  const cairn = await serve("36adadd");
  const queue = cairn.queue("work");
  await queue.create();
  await postgres.pool.query("create table paid (id int)");
  await using db = await withPostgres(cairn, postgres.pool, { schema: "other", recoverEverySeconds: 0 });
  const pay = () =>
    db.transaction((tx) =>
      Promise.all([tx.query("insert into paid values (1)"), tx.send(queue, 1), tx.cancel(queue, "a")]),
    );

  for (const call of [
    () => queue.schedule("a", 1, { inSeconds: 1 }),
    () => queue.cancel("a"),
    () => queue.timer("a"),
    () => queue.timers().next(),
    () => cairn.transaction((tx) => Promise.all([tx.send(queue, 1), tx.schedule(queue, "a", 1, { inSeconds: 1 })])),
    pay,
    () => queue.consumeBatch(() => {}, { onError() {} }).done,
  ]) {
    await expect(call()).rejects.toThrow(tooOld);
  }
  expect([(await postgres.pool.query("select from paid")).rowCount, (await queue.stats()).enqueued]).toEqual([0, 0]);
});

it("the client says that commit dd45688 is too old for a timer's key that is not a name", async () => {
  const cairn = await serve("dd45688");
  const queue = cairn.queue("work");
  await queue.create();
  for (const call of [
    () => queue.schedule("a/b", 1, { inSeconds: 60 }),
    () => queue.timer("a/b"),
    () => queue.cancel("a/b"),
    () => queue.timers({ prefix: "a/" }).next(),
    () => cairn.transaction((tx) => tx.schedule(queue, "a/b", 1, { inSeconds: 60 })),
    () => cairn.transaction((tx) => tx.cancel(queue, "a/b")),
  ]) {
    await expect.soft(call()).rejects.toThrow(tooOld);
  }
  await queue.schedule("plain", 1, { inSeconds: 60 });
  expect(await Array.fromAsync(queue.timers())).toMatchObject([{ key: "plain" }]);
});
