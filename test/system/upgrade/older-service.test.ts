// tags: slow
/** Today's consumers with the service of commit 36adadd. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { Cairn, RetryLater } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { intercept } from "../../client/shop.ts";
import { usePostgres } from "../../support/postgres.ts";
import { startService } from "../../support/servers/service.ts";
import { useRelease } from "./release-code.ts";

const root = useRelease("36adadd");
const postgres = usePostgres();

it("RetryLater and an excused rollback use up no delivery, and a rollback loses only its reason", async () => {
  const dataDir = mkdtempSync(join(tmpdir(), "cairn-older-"));
  const service = await startService({ root, dataDir });
  onTestFinished(() => service.stop().then(() => rmSync(dataDir, { recursive: true })));
  const cairn = new Cairn({ url: service.baseUrl });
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

it("timers are refused with the advice to upgrade, and nothing is committed", async () => {
  const dataDir = mkdtempSync(join(tmpdir(), "cairn-older-"));
  const service = await startService({ root, dataDir });
  onTestFinished(() => service.stop().then(() => rmSync(dataDir, { recursive: true })));
  const cairn = new Cairn({ url: service.baseUrl });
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
  ]) {
    await expect(call()).rejects.toThrow("this service is too old to keep timers: upgrade it");
  }
  expect([(await postgres.pool.query("select from paid")).rowCount, (await queue.stats()).enqueued]).toEqual([0, 0]);
});
