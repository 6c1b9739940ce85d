// tags: nightly
/** Cancels and progress, with commit a50f4b1d beside today's code on one table. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { client } from "../../support/http/client.ts";
import { newXid } from "../../support/names.ts";
import { startEngines, startService } from "../../support/servers/service.ts";
import { bodiesOf, expectOk, expectRefused, newQueue, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { packBody, packXids } from "../../support/steps/packs.ts";
import { cancelKey, sendProgress } from "../../support/steps/running.ts";
import { today, useRelease } from "./release-code.ts";

const release = useRelease("a50f4b1d");
const urls = { old: "", today: "" };
const [old, c] = [client(() => urls.old), client(() => urls.today)];
const started: { stop(): Promise<unknown> }[] = [];

beforeAll(async () => {
  const engines = await startEngines();
  started.push(engines);
  const CAIRN_TABLE = `cairn-cancel-${process.pid}-${Date.now()}`;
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

const running = async (by = old) => {
  const dead = await newQueue(old);
  const queue = await newQueue(old, [], { deadLetterQueue: dead, maxDeliveries: 2 });
  await old.enqueue(
    queue,
    [..."kl"].map((key) => ({ body: key, key })),
  );
  const [id = "", other = ""] = idsOf(await take(by, queue, 2, 600));
  const find = async () => expectOk(await c.findKey(queue, "k")).messages[0];
  return { queue, dead, id, other, find };
};

it("the old service commits no cancelled job, keeps its key busy, and removes it when its lease ends", async () => {
  const { queue, dead, id, other, find } = await running();
  expect(expectOk(await cancelKey(c, queue))).toEqual({ removed: 1 });
  const cancelled = await find();
  expect(cancelled).not.toHaveProperty("leasedAt");
  expectRefused(await old.prepare(newXid(), { accept: [id] }), "delivery-lost");
  expectRefused(await old.prepare(packXids(2).xid, packBody([{ accept: other }, { accept: id }])), "delivery-lost");
  for (const answer of [old.accept([id]), old.extend([id], 900), old.reject([id]), old.release([id])]) {
    expect(expectOk(await answer).outcomes).toMatchObject([{ status: "lease-lost" }]);
  }
  const { job } = expectOk(await old.outcome(queue, "k"));
  await old.enqueue(queue, [{ body: "new", key: "k" }]);
  expect(await take(old, queue)).toEqual([]);
  await old.endLeases(queue, [String(cancelled?.sequence)]);
  expect([await take(old, queue, 5), await bodiesOf(old, dead)]).toMatchObject([[{ body: "new" }], []]);
  expect(expectOk(await old.outcome(queue, "k", { job }))).toMatchObject({
    state: "failed",
    reason: "it was cancelled",
  });
});

it("of a cancel and the old service's prepare, exactly one succeeds", async () => {
  for (let round = 0; round < 10; round++) {
    const { queue, id } = await running(c);
    const [cancel, prepare] = await Promise.all([cancelKey(c, queue), old.prepare(newXid(), { accept: [id] })]);
    expect(expectOk(cancel)).toEqual(prepare.status === 200 ? { removed: 0, tooLate: true } : { removed: 1 });
  }
});

it("the old service keeps the start of a delivery when it renews, and no progress when it delivers again", async () => {
  const { queue, id, find } = await running(c);
  const leasedAt = String((await find())?.leasedAt);
  expect(expectOk(await old.extend([id], 900)).outcomes).toMatchObject([{ status: "extended" }]);
  await sendProgress(c, id, "50");
  expect(await find()).toMatchObject({ leasedAt, progress: "50" });
  await c.release([id]);
  expect(await take(old, queue, 1, 600)).toHaveLength(1);
  expect(await find()).not.toHaveProperty("progress");
});

it("with the old service, cancelJob says that it is too old, and removes nothing", async () => {
  const queue = new Cairn({ url: urls.old }).queue(await newQueue(old));
  await queue.send(1, { key: "k" });
  await expect(queue.cancelJob("k")).rejects.toThrow("too old to cancel a job: upgrade it to version 0.5");
  expect(await queue.find("k")).toMatchObject({ state: "waiting" });
});

it("the old client takes a cancel for a lost lease", async () => {
  const { Cairn: OldCairn }: { Cairn: typeof Cairn } = await import(join(release, "client/src/index.ts"));
  const queue = new OldCairn({ url: urls.today }).queue(await newQueue(c));
  await queue.send(1, { key: "k" });
  const errors: unknown[] = [];
  await using _ = queue.consume(() => cancelKey(c, queue.name), {
    leaseSeconds: 600,
    onError: (error) => errors.push(error),
  });
  await expect.poll(() => errors).toMatchObject([{ code: "delivery-lost" }]);
  expect(await queue.outcome("k")).toEqual({ state: "failed", reason: "it was cancelled" });
});
