// tags: nightly
/** Messages with a key, with commit dd45688 beside today's code on one table. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { client } from "../../support/http/client.ts";
import { newXid } from "../../support/names.ts";
import { startEngines, startService } from "../../support/servers/service.ts";
import { acceptAll, bodiesOf, drain, expectOk, expectRefused, newQueue, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { today, useRelease } from "./release-code.ts";

const release = useRelease("dd45688");
const urls = { old: "", today: "" };
const [old, c] = [client(() => urls.old), client(() => urls.today)];
const started: { stop(): Promise<unknown> }[] = [];

beforeAll(async () => {
  const engines = await startEngines();
  started.push(engines);
  const CAIRN_TABLE = `cairn-keys-${process.pid}-${Date.now()}`;
  const env = { DYNAMODB_ENDPOINT: engines.dynamodbEndpoint, SQS_ENDPOINT: engines.sqsEndpoint, CAIRN_TABLE };
  for (const [name, root] of [
    ["old", release],
    ["today", today],
  ] as const) {
    const service = await startService({ root, env });
    started.push(service);
    urls[name] = service.baseUrl;
  }
});

afterAll(async () => {
  for (const one of started.toReversed()) await one.stop();
});

const job = (body: string, more: object = {}) => ({ body, key: "k", ...more });
const isAbsorbed = async (queue: string, body: string, more?: object) =>
  expectOk(await c.enqueue(queue, [job(body, more)]), 201).messages[0]?.duplicate;
const offered = async (queue: string) => expectOk(await old.acquire(queue, { maxMessages: 9 })).deliveries;

it("commit dd45688 refuses a key, and the level stays", async () => {
  const queue = await newQueue(old);
  expectRefused(await old.enqueue(queue, [job("refused")]), "invalid-argument");
  await isAbsorbed(queue, "first");
  expect(await bodiesOf(old, queue)).toEqual(["first"]);
  expect(expectOk(await c.storeStatus()).level).toBe(2);
});

it.for([
  ["a plain queue", {}, {}],
  ["priorities", { priorities: 2 }, { priority: 9 }],
  ["runs", { maxPerGroup: 3 }, {}],
] as const)(
  "with %s, it runs one message of a key at a time, and its lease ends the absorbing",
  async ([, settings, more]) => {
    const queue = await newQueue(old, [], settings as object);
    expect([await isAbsorbed(queue, "first"), await isAbsorbed(queue, "absorbed")]).toEqual([false, true]);
    const running = await take(old, queue);
    expect(await isAbsorbed(queue, "second", more)).toBe(false);
    expect(await offered(queue)).toEqual([]);
    expectOk(await old.release(idsOf(running), { delaySeconds: 600 }));
    expect(expectOk(await c.findKey(queue, "k")).messages).toMatchObject([{ state: "retrying" }, { state: "waiting" }]);
    expect(expectOk(await c.removeKey(queue, "k"))).toEqual({ removed: 2 });
    await isAbsorbed(queue, "third", more);
    await acceptAll(old, await take(old, queue));
    expect(await isAbsorbed(queue, "fourth")).toBe(false);
  },
);

it("it commits a branch with a key as a message of that group, so no trigger is lost", async () => {
  const [queue, xid] = [await newQueue(old), newXid()];
  await isAbsorbed(queue, "first");
  expectOk(await c.prepare(xid, { enqueue: [{ queue, messages: [job("second")] }] }));
  const running = await take(old, queue);
  expectOk(await old.commit(xid));
  expect(await offered(queue)).toEqual([]);
  await acceptAll(old, running);
  expect(await drain(c, queue)).toMatchObject([{ body: "second", key: "k", group: "k" }]);
});

it("its dead letter frees the key", async () => {
  const dead = await newQueue(old);
  const queue = await newQueue(old, [], { deadLetterQueue: dead });
  await isAbsorbed(queue, "first");
  expectOk(await old.reject(idsOf(await take(old, queue))));
  expect(await isAbsorbed(queue, "second")).toBe(false);
  expect(expectOk(await c.redrive(dead)).redriven).toBe(1);
  expect((await drain(c, queue)).map(({ body }) => body)).toEqual(["second", "first"]);
});
