// tags: slow
/** Version 0.8 knows no `at` in a message. Where it takes part, a job gets its delay: it may be late, but is never early, refused or doubled. */
import { createRequire } from "node:module";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { outboxOf, withPostgres } from "../../../client/src/postgres.ts";
import { down, intercept } from "../../client/support/calls.ts";
import { unhurried } from "../../client/support/shop.ts";
import { type Client, client } from "../../support/http/client.ts";
import { newXid } from "../../support/names.ts";
import { usePostgres } from "../../support/postgres.ts";
import { startService } from "../../support/servers/service.ts";
import { countsOf, expectOk, expectXa, newQueue } from "../../support/steps/moves.ts";
import { packBody, packXids } from "../../support/steps/packs.ts";
import { delayedOn } from "../../support/steps/times.ts";
import { today, useRelease } from "./release-code.ts";

const release = useRelease("5e856ea7");
/** The service refuses to keep its store on a server with `fsync=off`. */
const postgres = usePostgres("fsync=on");
const HOUR_MS = 3_600_000;

const services: Awaited<ReturnType<typeof startService>>[] = [];
const urls = { older: "", newer: "" };
let older: Client;
let newer: Client;
beforeAll(async () => {
  const env = {
    DYNAMODB_ENDPOINT: undefined,
    SQS_ENDPOINT: undefined,
    CAIRN_DATABASE: postgres.url,
    CAIRN_TABLE: "times",
  };
  for (const root of [release, today]) services.push(await startService({ root, env }));
  [urls.older, urls.newer] = services.map(({ baseUrl }) => baseUrl) as [string, string];
  [older, newer] = [client(urls.older), client(urls.newer)];
});
afterAll(() => Promise.all(services.map((service) => service.stop())));

/** The queue has so many jobs, and each is late by at most the time that has passed since `at` was an hour ahead. */
async function expectDelayed(queue: string, at: number, count: number): Promise<void> {
  await expect.poll(() => countsOf(older, queue)).toEqual({ available: 0, leased: count, held: 0 });
  for (const dueAtMs of Object.values(await delayedOn(older, queue))) {
    expect(dueAtMs).toBeGreaterThanOrEqual(at);
    expect(dueAtMs).toBeLessThanOrEqual(Date.now() + HOUR_MS + 1_000);
  }
}

it("the older service commits the branches and packs of today's with their delays", async () => {
  const [queue, at] = [await newQueue(newer), Date.now() + HOUR_MS];
  const [small, large, pack] = [newXid(), newXid(), packXids(2)];
  const many = Array.from({ length: 100 }, (_, i) => ({ body: `large ${i}`, at, group: `g${i}` }));
  expectXa(await newer.prepare(small, { enqueue: [{ queue, messages: [{ body: "small", at }] }] }), "XA_OK");
  expectXa(await newer.prepare(large, { enqueue: [{ queue, messages: many }], inSteps: true }), "XA_OK");
  const parts = packBody(["a", "b"].map((body) => ({ send: [[queue, { body, at }]] })));
  expectXa(await newer.prepare(pack.xid, parts), "XA_OK");
  for (const xid of [small, large, ...pack.parts]) expectXa(await older.commit(xid), "XA_OK");
  await expectDelayed(queue, at, 103);
});

it("the older service gets no at from a client that knows only it", async () => {
  const [queue, at] = [await newQueue(newer), Date.now() + HOUR_MS];
  const bodies: string[] = [];
  intercept(({ body }) => void bodies.push(body));
  await using cairn = new Cairn({ url: urls.older });
  await cairn.queue(queue).send(1, { at });
  await cairn.transaction((tx) => tx.send(queue, 2, { at }));
  expect(bodies.join()).not.toContain('"at"');
  await expectDelayed(queue, at, 2);
});

it.each([
  ["today's server, whose answer is lost, and then an older one", ["newer, lost", "older", "older"]],
  ["an older server, whose answer is lost, and then today's", ["older", "older, lost", "newer"]],
  ["an older server although today's has answered last", ["older", "older"]],
])("a call that meets %s sends its job once", async (_, servers) => {
  const [queue, at] = [await newQueue(newer), Date.now() + HOUR_MS];
  expectOk(await newer.bind("amq.direct", { queue, bindingKey: queue }), 201);
  const { fetch } = globalThis;
  await using cairn = new Cairn({ url: urls.newer });
  await using db = await withPostgres(cairn, postgres.pool, { schema: "two_phases", recoverEverySeconds: 0 });
  let next: string[] = [];
  intercept(({ path, body, headers = {} }) => {
    if (!body.includes("delaySeconds")) return false;
    const [server, isLost] = String(next.shift()).split(", ");
    const answer = fetch(urls[server as keyof typeof urls] + path, { method: "POST", body, headers });
    return isLost ? answer.then(down) : answer;
  });
  const sends = [
    () => cairn.queue(queue).send("send", { at }),
    () => cairn.exchange("amq.direct").publish(queue, "publish", { at }),
    () => cairn.transaction((tx) => tx.send(queue, "one phase", { at })),
    () => db.transaction((tx) => tx.send(queue, "two phases", { at }), unhurried),
  ];
  for (const send of sends) {
    await cairn.queue(queue).stats();
    next = [...servers];
    await send();
    expect(next).toEqual([]);
  }
  await expectDelayed(queue, at, sends.length);
});

it("the older client hands over a row of today's with its delay", async () => {
  // Node loads it, because vitest transforms only files that have a tsconfig.json.
  const load = createRequire(`${release}/client/src/`);
  const old = { ...load("./index.ts"), ...load("./postgres.ts") };
  const [queue, at] = [await newQueue(newer), Date.now() + HOUR_MS];
  const options = { schema: "older_relay", outbox: true, recoverEverySeconds: 0 };
  await using db = await old.withPostgres(new old.Cairn({ url: urls.older }), postgres.pool, options);
  const connection = await postgres.pool.connect();
  onTestFinished(() => connection.release());
  await connection.query("begin");
  const outbox = outboxOf(postgres.pool, { schema: options.schema }).within(connection);
  await outbox.send(queue, "plain", { at });
  await outbox.send(queue, "with a key", { at, key: "k", ttlSeconds: 60 });
  await connection.query("commit");
  await db.flush();
  expect(await db.outbox()).toMatchObject({ waiting: 0, setAside: 0 });
  await expectDelayed(queue, at, 2);
});
