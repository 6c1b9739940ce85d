// tags: nightly
/** Services that share a database. `test/api/two-services.test.ts` has their messages, sessions and branches. */
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { dispatcherKey } from "../../../shared/records/keys.ts";
import { putDispatcher } from "../../../shared/records/push.ts";
import { ordersAt } from "../../api/push/support.ts";
import { sqsClient } from "../../api/sqs/support.ts";
import { deferred } from "../../support/http/client.ts";
import { newXid } from "../../support/names.ts";
import {
  acceptAll,
  begin,
  bodiesOf,
  consume,
  endAndPrepare,
  expectOk,
  expectXa,
  newQueue,
  newSession,
  take,
} from "../../support/steps/moves.ts";
import { timersOn } from "../../support/steps/timers.ts";
import { allRecords } from "../../support/tables/all-records.ts";
import { tokenFileWith, tokenOf } from "../../support/token-file.ts";
import { useDatabase } from "./rig.ts";

const database = await useDatabase();

const startTwo = (table: string) => Promise.all([database.start(table), database.start(table)]);
const numbers = (length: number): string[] => Array.from({ length }, (_, i) => `${i}`.padStart(2, "0"));

test("both fire timers, and each timer fires once", async () => {
  const [a, b] = await startTwo("timers");
  const queue = await newQueue(a.client);
  const timers = timersOn(a.client, queue);
  await Promise.all(
    numbers(30).map(async (body) => expectOk(await timers.set(body, { message: { body }, inSeconds: 600 }))),
  );
  await Promise.all([a.advanceTime(601), b.advanceTime(601)]);
  await expect.poll(async () => expectOk(await timers.list()).timers).toEqual([]);
  expect((await bodiesOf(b.client, queue)).toSorted()).toEqual(numbers(30));
});

test("a pause through one holds at the other, long before its cached settings expire", async () => {
  const [a, b] = await startTwo("pause");
  const listeners = `SELECT FROM pg_stat_activity WHERE query LIKE 'LISTEN %pause%' AND state = 'idle'`;
  await expect.poll(() => database.sql(listeners)).toHaveLength(2);
  const queue = await newQueue(a.client, ["1", "2"]);
  const isDelivering = async (): Promise<boolean> => {
    const { deliveries } = expectOk(await b.client.acquire(queue));
    for (const { deliveryId } of deliveries) await b.client.release([deliveryId], { countDelivery: false });
    return deliveries.length > 0;
  };
  expect(await isDelivering()).toBe(true);
  expectOk(await a.client.changeQueue(queue, { paused: true } as object));
  await expect.poll(isDelivering, { timeout: 20_000 }).toBe(false);
});

test("the commands of a session run once and in order, whichever process stores them", async () => {
  const [a, b] = await startTwo("commands");
  const [queue, session] = [await newQueue(a.client), await newSession(a.client)];
  const clients = [session, b.client.with(session.context)];
  for (const [i, body] of numbers(12).entries())
    deferred(await (clients[i % 2] ?? session).later.enqueue(queue, [{ body }]));
  await expect.poll(() => bodiesOf(b.client, queue)).toEqual(numbers(12));
  await expect.poll(() => database.sql("SELECT FROM commands_service.commands")).toEqual([]);
});

test("an SQS client sends through one, receives through the other, and deletes through the first", async () => {
  const [a, b] = await startTwo("sqs");
  const [onA, onB] = [sqsClient(a.url), sqsClient(b.url, "query")];
  onTestFinished(() => void [onA.destroy(), onB.destroy()]);
  const { QueueUrl } = await onA.createQueue({ QueueName: "orders.fifo", Attributes: { FifoQueue: "true" } });
  const waiting = onB.receiveMessage({ QueueUrl, WaitTimeSeconds: 20 });
  const message = { QueueUrl, MessageBody: "tea", MessageGroupId: "g", MessageDeduplicationId: "1" };
  await Promise.all([onA.sendMessage(message), onB.sendMessage(message)]);
  const { Messages = [] } = await waiting;
  expect(Messages).toMatchObject([{ Body: "tea" }]);
  await onA.deleteMessage({ QueueUrl, ReceiptHandle: Messages[0]?.ReceiptHandle });
  expect(await bodiesOf(b.client, "orders.fifo")).toEqual([]);
});

test("both serve the console and the same queues, and each counts its own requests", async () => {
  const [a, b] = await startTwo("metrics");
  const queue = await newQueue(a.client, ["1", "2"]);
  const get = (path: string) => Promise.all([a, b].map(async ({ url }) => (await fetch(url + path)).text()));
  const metrics = await get("/metrics");
  for (const text of metrics) expect(text).toContain(`cairn_queue_depth{queue="${queue}"} 2\n`);
  expect(metrics.map((text) => text.includes('route="PUT /queues/{queue}"'))).toEqual([true, false]);
  // A balancer may fetch the page from one, and its script and data from the other.
  for (const [path, text] of [
    ["/console", "<script"],
    ["/console/main.js", "queues"],
    ["/queues", queue],
  ] as const) {
    const [ofA, ofB] = await get(path);
    expect(ofA).toContain(text);
    expect(ofB).toContain(text);
  }
});

test("after both have swept, the tables have only what is alive", async () => {
  const [a, b] = await startTwo("sweep");
  const queue = await newQueue(a.client);
  let days = 0;
  const work = async (): Promise<readonly string[]> => {
    const gone = await newQueue(a.client, numbers(10));
    expectOk(await b.client.deleteQueue(gone), 204);
    for (const body of ["x".repeat(500_000), "small"]) {
      expectOk(await a.client.enqueue(queue, [{ body }], { "idempotency-key": newXid() }), 201);
    }
    const [session, xid] = [await newSession(b.client), newXid()];
    await consume(await begin(session, xid), queue);
    await endAndPrepare(session, xid);
    expectXa(await a.client.commit(xid), "XA_OK");
    expectOk(await session.detach(String(session.context.session)), 204);
    await acceptAll(a.client, await take(b.client, queue, 10));
    // A read stores the runs that a process has gathered.
    for (const one of [a, b]) await one.client.runs(queue);
    for (const _ of numbers(3)) await Promise.all([a, b].map((one) => one.advanceTime(20 * 86_400)));
    days += 60;
    const { expire, store } = await database.open("sweep", database.url, () => Date.now() + days * 86_400_000);
    await expire();
    return (await allRecords(store())).map(({ pk }) => String(pk).replace(/#.*/, ""));
  };
  await work();
  // The cursor is that of the last renewal of the queue's old messages.
  expect(await work()).toEqual(["CURSOR", "LEVEL", "QUEUE", "STORE", "TAIL"]);
  expect([...a.log, ...b.log].filter((line) => !line.includes("DELETE /"))).toEqual([]);
});

test("after an hour of traffic, only records that expire have been added", async () => {
  const [a, b] = await startTwo("hour");
  const queue = await newQueue(a.client);
  const kindsAfter = async (seconds: number): Promise<readonly string[]> => {
    const { expire, store } = await database.open("hour", database.url, () => Date.now() + seconds * 1_000);
    await expire();
    return (await allRecords(store())).map(({ pk }) => String(pk).replace(/#.*/, ""));
  };
  for (const minute of numbers(60)) {
    const messages = [{ body: "x".repeat(5_000) }, { body: minute, key: "page" }];
    expectOk(await a.client.enqueue(queue, messages, { "idempotency-key": newXid() }), 201);
    const [xid, accept] = [newXid(), (await take(b.client, queue, 2)).map(({ deliveryId }) => deliveryId)];
    expectXa(await b.client.prepare(xid, { accept, enqueue: [{ queue, messages: [{ body: "receipt" }] }] }), "XA_OK");
    expectXa(await a.client.commit(xid), "XA_OK");
    await consume(a.client, queue);
    await Promise.all([a, b].map((one) => one.advanceTime(60)));
  }

  for (const one of [a, b]) await one.client.runs(queue);
  const remembered = ["IDEMPOTENCY", "OUTCOME"];
  const kinds = await kindsAfter(3_600);
  expect(kinds.filter((kind) => remembered.includes(kind))).toHaveLength(120);
  const expiring = [...remembered, "RUNS", "CHART"];
  expect(kinds).toContain("RUNS");
  // After a real minute, a service deletes the two records of the idle key.
  expect(kinds.filter((kind) => !expiring.includes(kind)).join(" ")).toMatch(/^(GROUP )?(KEY )?LEVEL QUEUE TAIL$/);
  expect(await kindsAfter(31 * 86_400)).toEqual(["LEVEL", "QUEUE", "TAIL"]);
});

describe("push", () => {
  interface Event {
    readonly Records: readonly { readonly body: string }[];
  }
  const recorder = () => {
    const bodies: string[] = [];
    return { bodies, handler: ({ Records }: Event) => void bodies.push(...Records.map(({ body }) => body)) };
  };

  test("each pushes the queues whose function it has, through whichever process they are created and filled", async () => {
    const [orders, mails] = [recorder(), recorder()];
    const a = await database.start("push", { push: { orders: orders.handler } });
    expectOk(await a.client.declare("orders"), 201);
    const b = await database.start("push", { push: { mails: mails.handler } });
    expectOk(await a.client.declare("mails"), 201);
    expectOk(await a.client.enqueue("mails", [{ body: "mail" }]), 201);
    for (const body of numbers(3)) {
      expectOk(await b.client.enqueue("orders", [{ body }]), 201);
      await ordersAt(a.url).emptied();
    }
    await expect.poll(() => mails.bodies).toEqual(["mail"]);
    expect(orders.bodies).toEqual(numbers(3));
    expect(b.log).toEqual([
      expect.stringContaining("orders is left to"),
      expect.stringContaining("mails will be pushed"),
    ]);
  });

  test("a start leaves a running dispatcher alone, and a stop hands its queue over", async () => {
    const [called, second] = [Promise.withResolvers<void>(), recorder()];
    const a = await database.start("handover", { push: { orders: () => new Promise(() => called.resolve()) } });
    await ordersAt(a.url).declare();
    await ordersAt(a.url).change({ concurrency: 1 });
    await ordersAt(a.url).send("first");
    await called.promise;
    const { store } = await database.open("handover");
    const ownerOf = async () => (await store().read(dispatcherKey("orders")))?.o;
    const owner = await ownerOf();
    const b = await database.start("handover", { push: { orders: second.handler } });
    await ordersAt(b.url).send("second");
    expect([await ownerOf(), second.bodies]).toEqual([owner, []]);
    await a.stop();
    await expect.poll(() => second.bodies, { timeout: 50_000 }).toContain("second");
  });

  test("the queue of a killed process is taken over without a new message or a tick", async () => {
    const orders = recorder();
    const { url } = await database.start("takeover", { push: { orders: orders.handler } });
    const { store } = await database.open("takeover");
    const ownUntil = (untilMs: number) =>
      store().commit([putDispatcher("orders", { untilMs, owner: "killed", failure: undefined }, Date.now(), [])]);
    await ownUntil(Date.now() + 3_600_000);
    await ordersAt(url).declare();
    await ordersAt(url).send("left");
    await ownUntil(1);
    await expect.poll(() => orders.bodies, { timeout: 50_000 }).toEqual(["left"]);
  });

  test("the token of a pushed module works at the other process, until its own has stopped", async () => {
    const tokenFile = tokenFileWith(tokenOf("root"));
    const [module, leak] = [join(dirname(tokenFile), "handler.mjs"), join(dirname(tokenFile), "issued")];
    writeFileSync(
      module,
      `(await import("node:fs")).writeFileSync(${JSON.stringify(leak)}, process.env.CAIRN_TOKEN);
      export const handler = () => {};`,
    );
    const b = await database.start("tokens", { tokenFile });
    const a = await database.start("tokens", { tokenFile, push: { orders: module } });
    const issued = readFileSync(leak, "utf8");
    const statusWith = async (token: string) =>
      (await fetch(`${b.url}/queues`, { headers: { authorization: `Bearer ${token}` } })).status;
    expect(await Promise.all([issued, tokenOf("root"), "0".repeat(64), "other"].map(statusWith))).toEqual([
      200, 200, 401, 401,
    ]);
    expect(JSON.stringify(await allRecords((await database.open("tokens")).store()))).not.toContain(issued);
    await a.stop();
    expect(await statusWith(issued)).toBe(401);
  });
});
