// tags: nightly
/** The history, with commit a50f4b1d beside today's code on one table. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { historyByMode } from "../../../shared/domain/history.ts";
import { client } from "../../support/http/client.ts";
import { newXid } from "../../support/names.ts";
import { startEngines, startService } from "../../support/servers/service.ts";
import { linesOf, queueWithHistory, runsOf, takeAs } from "../../support/steps/history.ts";
import { countsOf, expectOk, newQueue, newSession } from "../../support/steps/moves.ts";
import { today, useRelease } from "./release-code.ts";

const release = useRelease("a50f4b1d");
const urls = { old: "", today: "" };
const [old, c] = [client(() => urls.old), client(() => urls.today)];
const started: { stop(): Promise<unknown> }[] = [];

beforeAll(async () => {
  const engines = await startEngines();
  started.push(engines);
  const CAIRN_TABLE = `cairn-history-${process.pid}-${Date.now()}`;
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

it("the old service settles named leases and their holds, and the history only lacks those runs", async () => {
  const [queue, session, xid] = [await queueWithHistory(c, ["a", "b", "c", "d"]), await newSession(c), newXid()];
  const [a = "", b = ""] = await takeAs(c, "plain", queue, { maxMessages: 2 });
  const [third = "", d = ""] = await takeAs(session, "in a session", queue);
  const { leases } = expectOk(await old.leases(queue));
  expect(leases.map((lease) => lease.session === session.context.session)).toEqual([false, false, true, true]);
  expectOk(await c.prepare(xid, { accept: [b] }));
  expectOk(await old.commit(xid));
  expectOk(await c.commit(xid));
  expectOk(await old.accept([a, third]));
  expectOk(await c.accept([a, d]));
  expect(await countsOf(old, queue)).toEqual({ available: 0, leased: 0, held: 0 });
  expect(await linesOf(c, queue)).toEqual(["d 1 done"]);
});

it("a run that the old service has renewed lacks its consumer, and one that it has leased or held its start too", async () => {
  const [queue, xid] = [await queueWithHistory(c, ["renewed", "held", "leased"]), newXid()];
  const [renewed = "", held = ""] = await takeAs(c, "new", queue, { maxMessages: 2 });
  const leased = await takeAs(old, "old", queue);
  expectOk(await old.extend([renewed], 900));
  expectOk(await old.prepare(xid, { accept: [held] }));
  expectOk(await c.commit(xid));
  expectOk(await c.accept([renewed, ...leased]));
  expect(
    (await runsOf(c, queue)).map((run) => [run.messageId, run.outcome, "startedAt" in run, run.consumer]).sort(),
  ).toEqual([
    ["held", "done", false, undefined],
    ["leased", "done", false, undefined],
    ["renewed", "done", true, undefined],
  ]);
});

it("the setting and the runs survive the old service's changes and its recovery", async () => {
  const queue = await queueWithHistory(c, ["a"], { history: historyByMode.failures });
  await c.release(await takeAs(c, "w", queue));
  expectOk(await old.changeQueue(queue, { leaseSeconds: 77, partitions: 8 }));
  expectOk(await old.recovery());
  expect(expectOk(await c.runs(queue))).toMatchObject({
    history: historyByMode.failures,
    runs: [{ outcome: "failed" }],
  });
});

it("today's client consumes from the old service, and says that it is too old for the history", async () => {
  const queue = new Cairn({ url: urls.old }).queue(await newQueue(old, ["a"]));
  const deliveries = queue.deliveries({ name: "named" });
  expect((await deliveries.next()).value).toMatchObject({ body: "a" });
  await deliveries.return(undefined);
  const tooOld = "too old to keep a history: upgrade it to version 0.5";
  await expect(queue.runs().next()).rejects.toThrow(tooOld);
  await expect(queue.ensure({ history: historyByMode.all })).rejects.toThrow(tooOld);
});
