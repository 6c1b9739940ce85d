// tags: nightly
/** Failing and delayed messages, with commit 36adadd beside today's code on one table. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { client } from "../../support/http/client.ts";
import { startEngines, startService } from "../../support/servers/service.ts";
import { drain, expectOk, newQueue, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { runCairn } from "../cli/cairn.ts";
import { today, useRelease } from "./release-code.ts";

const release = useRelease("36adadd");
const urls = { old: "", today: "" };
const [old, c] = [client(() => urls.old), client(() => urls.today)];
const started: { stop(): Promise<unknown> }[] = [];

beforeAll(async () => {
  const engines = await startEngines();
  started.push(engines);
  const CAIRN_TABLE = `cairn-retries-${process.pid}-${Date.now()}`;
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

it("commit 36adadd delivers in order after today's code has ended and deleted delays that it had indexed", async () => {
  const queue = await newQueue(old);
  const delayed = Array.from({ length: 40 }, (_, i) => ({ body: `first ${i}`, group: `${i}`, delaySeconds: 3_600 }));
  expectOk(await old.enqueue(queue, delayed), 201);
  expectOk(
    await old.enqueue(
      queue,
      ["0", "1", "2"].map((group) => ({ body: `next ${group}`, group })),
    ),
    201,
  );
  const drained = async () => (await drain(old, queue)).map(({ body }) => body);
  expect(await drained()).toEqual([]);
  expectOk(await c.endDelays(queue, ["0"]));
  expect(await drained()).toEqual(["first 0", "next 0"]);
  expectOk(await c.purge(queue, ["1"], "delayed"));
  expect(await drained()).toEqual(["next 1"]);
});

it("commit 36adadd works on with messages that have a last failure", async () => {
  const queue = await newQueue(old, ["a"]);
  expectOk(await c.release(idsOf(await take(old, queue)), { reason: "the bank is down" }));
  expectOk(await old.release(idsOf(await take(old, queue))));
  expect(expectOk(await c.browse(queue)).messages).toMatchObject([{ lastFailure: { deliveryCount: 1 } }]);
  expect(await drain(old, queue)).toMatchObject([{ deliveryCount: 3 }]);
});

it("today's client and command say that commit 36adadd is too old, and delete nothing", async () => {
  const queue = new Cairn({ url: urls.old }).queue(await newQueue(old, ["a"]));
  const calls = [
    () => queue.counts(),
    () => queue.messages({ state: "retrying" }).next(),
    () => queue.runNow(["0"]),
    () => queue.purge(undefined, { state: "delayed" }),
  ];
  for (const call of calls) await expect(call()).rejects.toThrow("this service is too old for this call: upgrade it");
  const cairn = (...args: string[]) => runCairn(args, { CAIRN_URL: urls.old });
  expect((await cairn("messages", queue.name, "--state", "retrying")).err).toContain("too old");
  expect((await cairn("queue", queue.name)).out).toContain("1 available, 0 leased or delayed");
  expect(await queue.stats()).not.toHaveProperty("retrying");
  expect(await queue.purge()).toBe(1);
});
