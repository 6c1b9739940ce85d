// tags: slow nightly-on-newest-postgres
/** No answer depends on a record that the synchronous standby may lack. */
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import { put, remove, type Write } from "../../../shared/records/write.ts";
import { sqsClient } from "../../api/sqs/support.ts";
import { newXid } from "../../support/names.ts";
import { startStandby, urlOf } from "../../support/servers/postgres.ts";
import { bodiesOf, expectOk, newQueue, newSession } from "../../support/steps/moves.ts";
import { makeRepeatableCalls, WITH_EARLY_SEARCH } from "./repeatable-calls.ts";
import { makeSynchronous, sqlAt, startWire, useDatabase } from "./rig.ts";

// The service must not depend on the default.
const database = await useDatabase("client_min_messages=error");
const link = await startWire(database.server, (end) => afterAll(end as () => void));
const standby = await startStandby(link.server);
afterAll(standby.stop);
await makeSynchronous(database.server);

const WAITING = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";

/** Makes a call while the standby gets nothing, until the call has ended or a commit waits. `then` runs before the standby returns. */
async function withoutStandby<T>(
  call: () => Promise<T>,
  then?: () => unknown,
): Promise<{ hasWaited: boolean; answer: T }> {
  link.pause();
  let hasEnded = false;
  const answer = call().finally(() => {
    hasEnded = true;
  });
  await expect
    .poll(async () => hasEnded || (await database.sql(`SELECT ${WAITING}`)).length > 0, { interval: 5 })
    .toBe(true);
  const hasWaited = !hasEnded;
  await then?.();
  link.resume();
  return { hasWaited, answer: await answer };
}

/** A service, and a function that says whether a call has cost a write just to confirm it. */
async function startCounting(table: string) {
  const service = await database.start(table);
  // A send that has taken seconds ends with a read, and so would pay.
  const clock = vi.spyOn(Date, "now").mockReturnValue(Date.now());
  onTestFinished(() => clock.mockRestore());
  const lastProbe = async () => (await database.sql(`SELECT xmin::text FROM ${table}_service.store`))[0]?.xmin;
  const hasPaid = async (call: () => Promise<unknown>): Promise<boolean> => {
    const before = await lastProbe();
    await call();
    return before !== (await lastProbe());
  };
  return { ...service, hasPaid };
}

test("each repeated call waits for the standby, and no first call pays for that", async () => {
  const { client, hasPaid } = await startCounting("repeated");
  const [paid, unconfirmed]: [string[], string[]] = [[], []];
  await makeRepeatableCalls(client, async (name, call) => {
    // That search reads beside the accept's write. If it ends later and leases nothing, its reads cost a confirmation.
    if ((await hasPaid(call)) && name !== WITH_EARLY_SEARCH) paid.push(name);
    const { hasWaited, answer } = await withoutStandby(call);
    if (!hasWaited) unconfirmed.push(name);
    return answer;
  });
  expect({ paid, unconfirmed }).toEqual({ paid: [], unconfirmed: [] });
});

test("so do the repeated calls of an SQS client", async () => {
  const { url, hasPaid } = await startCounting("sqs");
  const sqs = sqsClient(url);
  onTestFinished(() => sqs.destroy());
  const { QueueUrl } = await sqs.createQueue({ QueueName: "orders.fifo", Attributes: { FifoQueue: "true" } });
  const send = () =>
    sqs.sendMessage({ QueueUrl, MessageBody: "tea", MessageGroupId: "g", MessageDeduplicationId: "1" });
  expect([await hasPaid(send), (await withoutStandby(send)).hasWaited]).toEqual([false, true]);
  const { Messages = [] } = await sqs.receiveMessage({ QueueUrl });
  const remove = () => sqs.deleteMessage({ QueueUrl, ReceiptHandle: Messages[0]?.ReceiptHandle });
  expect([await hasPaid(remove), (await withoutStandby(remove)).hasWaited]).toEqual([false, true]);
  expect(await hasPaid(() => sqs.receiveMessage({ QueueUrl }))).toBe(false);
  expect(await hasPaid(() => sqs.getQueueAttributes({ QueueUrl }))).toBe(false);
});

test("a read waits only if clients take it for an outcome, and a refusal waits too", async () => {
  const { client } = await database.start("reads");
  const [queue, session, xid] = [await newQueue(client), await newSession(client), newXid()];
  expectOk(await client.prepare(xid, { enqueue: [{ queue, messages: [{ body: "tea" }] }] }));
  const waiting: string[] = [];
  for (const [name, call] of Object.entries<() => Promise<unknown>>({
    branch: () => client.getBranch(xid),
    branches: () => client.recoverPage(),
    completions: () => client.completions(String(session.context.session)),
    refusal: () => client.commit(newXid()),
    queue: () => client.getQueue(queue),
    messages: () => client.browse(queue),
    acquire: () => client.acquire(queue),
  })) {
    if ((await withoutStandby(call)).hasWaited) waiting.push(name);
  }
  expect(waiting).toEqual(["branch", "branches", "completions", "refusal"]);
});

test("a commit whose wait is cancelled is no success, although the server reports one", async () => {
  const { client } = await database.start("cancelled");
  const [queue, xid] = [await newQueue(client), newXid()];
  expectOk(await client.prepare(xid, { enqueue: [{ queue, messages: [{ body: "tea" }] }] }));
  const { store } = await database.open("cancelled");
  const cancel = () =>
    database
      .sql(`SELECT pg_cancel_backend(pid) ${WAITING}`)
      .then(() => expect.poll(() => database.sql(`SELECT ${WAITING} AND query LIKE '%write_records%'`)).toEqual([]));
  const key = { pk: "P", sk: "a" };
  const { answer } = await withoutStandby(
    () =>
      store()
        .commit([put(key, {})])
        .catch(String),
    cancel,
  );
  expect([answer, await store().read(key)]).toEqual([expect.stringContaining("unavailable"), expect.anything()]);

  expect((await withoutStandby(() => client.commit(xid), cancel)).answer.status).toBe(503);
  expectOk(await client.commit(xid));
  expect(await bodiesOf(client, queue)).toEqual(["tea"]);
});

test("a later write of the process confirms a read, and a transaction that writes nothing doesn't", async () => {
  const { store } = await database.open("others");
  const key = { pk: "P", sk: "a" };
  const waitsAfter = async (other: Write): Promise<boolean> => {
    const call = store();
    await call.read(key);
    await store().commit([other]);
    return (await withoutStandby(async () => call.confirmReads?.())).hasWaited;
  };
  expect([await waitsAfter(remove(key)), await waitsAfter(put(key, {}))]).toEqual([true, false]);
});

test("a write on a new primary confirms nothing that was read on the old one", async () => {
  const wire = await startWire(database.server);
  const { store } = await database.open("moved", wire.url);
  const other = await startStandby(database.server, "synchronous_standby_names=");
  onTestFinished(other.stop);
  await sqlAt(urlOf(other), "SELECT pg_promote()");
  const key = { pk: "P", sk: "a" };
  await store().commit([put(key, {})]);
  const call = store();
  expect(await call.read(key)).toBeDefined();
  wire.cut();
  wire.leadTo(other);
  wire.mend();
  await expect.poll(() => store().read(key).catch(String)).toBeUndefined();
  await expect(call.confirmReads?.()).rejects.toThrow("failed over");
});
