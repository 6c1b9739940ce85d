// tags: nightly
/** Work that needs more than one transaction of the table, beside commit 36adadd. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { QueueCache } from "../../../shared/broker/core/context.ts";
import { SqliteStore, SqliteTable } from "../../../shared/store/sqlite.ts";
import { SqliteFile } from "../../../shared/store/sqlite-file.ts";
import { client } from "../../support/http/client.ts";
import { usePostgres } from "../../support/postgres.ts";
import { startService } from "../../support/servers/service.ts";
import { markCollided } from "../../support/steps/crowd.ts";
import { countsOf, drain, enqueueBodies, expectOk, expectXa, take } from "../../support/steps/moves.ts";
import { today, useRelease } from "./release-code.ts";

const old = useRelease("36adadd");
const postgres = usePostgres();

/** Services on one SQLite file, one after the other. */
function onOneFile() {
  const dataDir = mkdtempSync(join(tmpdir(), "cairn-steps-"));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  const env = {
    DYNAMODB_ENDPOINT: undefined,
    SQS_ENDPOINT: undefined,
    CAIRN_TABLE: undefined,
    CAIRN_SCHEDULE_SECONDS: "0",
  };
  const start = async (root: string) => {
    const service = await startService({ root, dataDir, env });
    onTestFinished(async () => void (await service.stop()));
    return { service, c: client(service.baseUrl) };
  };
  return { dataDir, start };
}

const ids = (prefix: string, length: number) =>
  Array.from({ length }, (_, n) => ({ body: `${prefix}${n}`, deduplicationId: `${prefix}${n}` }));

it("commit 36adadd lists, commits and rolls back branches that were prepared in steps", async () => {
  const { dataDir, start } = onOneFile();
  await (await start(old)).service.stop();
  const first = await start(today);
  expectOk(await first.c.declare("from"), 201);
  expectOk(await first.c.declare("to", { maxMessages: 1_200 }), 201);
  await enqueueBodies(first.c, "from", ["committed", "rolled back"]);
  const messagesOf = (xid: string) => [ids(xid, 300), ids(`${xid}g`, 300).map(({ body }) => ({ body, group: body }))];
  for (const [i, { deliveryId }] of (await take(first.c, "from", 2)).entries()) {
    const enqueue = messagesOf(`${i}`).map((messages) => ({ queue: "to", messages }));
    expectXa(await first.c.prepare(`1.0${i}.`, { accept: [deliveryId], enqueue, inSteps: true }), "XA_OK");
  }
  await first.service.stop();

  const { c, service } = await start(old);
  expect(expectOk(await c.recovery()).unreadable).toEqual([]);
  expect((await c.recover()).map(({ xid }) => xid).toSorted()).toEqual(["1.00.", "1.01."]);
  expect([await countsOf(c, "from"), await countsOf(c, "to")]).toMatchObject([{ held: 2 }, { available: 0 }]);
  expectXa(await c.commit("1.00."), "XA_OK");
  expectXa(await c.rollback("1.01."), "XA_OK");
  // The rollback has freed its capacity.
  for (const _ of [1, 2]) await enqueueBodies(c, "to", Array(300).fill("later"));

  expect((await drain(c, "from")).map(({ body }) => body)).toEqual(["rolled back"]);
  const bodies = (await drain(c, "to")).map(({ body }) => body).filter((body) => body !== "later");
  expect(bodies).toEqual(messagesOf("0").flatMap((messages) => messages.map(({ body }) => body)));
  await service.stop();
  using file = new DatabaseSync(join(dataDir, "cairn.sqlite"));
  expect(file.prepare("select sk from records where sk like 'OPS#%'").all()).toEqual([]);
});

it("commit 36adadd commits a branch with small records, and uses and changes their marked queue", async () => {
  const { dataDir, start } = onOneFile();
  const first = await start(old);
  expectOk(await first.c.declare("to"), 201);
  await first.service.stop();
  const file = new SqliteFile(join(dataDir, "cairn.sqlite"));
  await markCollided({ store: new SqliteStore(new SqliteTable(file)), queues: new QueueCache(), now: Date.now }, "to");
  file.close();
  const bodies = Array.from({ length: 100 }, (_, n) => `${n}`);
  const second = await start(today);
  const enqueue = [{ queue: "to", messages: bodies.map((body) => ({ body })) }];
  expectXa(await second.c.prepare("1.00.", { enqueue }), "XA_OK");
  await second.service.stop();

  const { c } = await start(old);
  expect(expectOk(await c.getBranch("1.00."))).toHaveProperty("operations.length", 90);
  expectXa(await c.commit("1.00."), "XA_OK");
  expectOk(await c.call("PATCH", "/queues/to", { body: { leaseSeconds: 60 } }));
  await enqueueBodies(c, "to", ["later"]);
  expect((await drain(c, "to")).map(({ body }) => body)).toEqual([...bodies, "later"]);
});

it("the service of commit 36adadd takes many plain messages, and the client explains its refusal of others", async () => {
  const { service } = await onOneFile().start(old);
  const cairn = new Cairn({ url: service.baseUrl });
  const queue = cairn.queue("to");
  await queue.create();
  await using db = await withPostgres(cairn, postgres.pool, { schema: "cairn" });
  const send = (count: number, hasGroups: boolean) =>
    db.transaction(async (tx) => {
      for (let n = 0; n < count; n++) await tx.send(queue, n, hasGroups ? { group: `${n}` } : {});
    });
  const refusal = { code: "invalid-argument", message: expect.stringContaining("upgrade it") };
  await expect(send(100, true)).rejects.toMatchObject(refusal);
  await expect(queue.sendAll(ids("d", 91))).rejects.toMatchObject(refusal);
  await send(5_000, false);

  await expect.poll(async () => (await queue.stats()).available).toBe(5_000);
});
