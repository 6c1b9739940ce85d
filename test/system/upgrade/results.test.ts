// tags: nightly
/** Results, with commit 7dbf3cb1 beside today's code on one table. */
import { afterAll, beforeAll, expect, it, vi } from "vitest";
import { Reject } from "../../../client/src/index.ts";
import { useShops } from "../../client/shop.ts";
import { client } from "../../support/http/client.ts";
import { newXid } from "../../support/names.ts";
import { startEngines, startService } from "../../support/servers/service.ts";
import { expectOk, newQueue, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { packBody, packXids } from "../../support/steps/packs.ts";
import { withValues } from "../../support/steps/results.ts";
import { today, useRelease } from "./release-code.ts";

const release = useRelease("7dbf3cb1");
const urls = { old: "", today: "" };
const [old, c] = [client(() => urls.old), client(() => urls.today)];
const newShop = useShops({
  get baseUrl() {
    return urls.old;
  },
});
const started: { stop(): Promise<unknown> }[] = [];

beforeAll(async () => {
  const engines = await startEngines();
  started.push(engines);
  const CAIRN_TABLE = `cairn-results-${process.pid}-${Date.now()}`;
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

it("the old service commits, unpacks and rolls back branches with results, and only the committed ones count", async () => {
  const queue = await newQueue(old);
  const keys = ["alone", "part", "undone"];
  await old.enqueue(
    queue,
    keys.map((key) => ({ body: key, key })),
  );
  const [alone = "", ...packed] = idsOf(await take(old, queue, 3));
  const [xid, pack] = [newXid(), packXids(2)];
  expectOk(await c.prepare(xid, withValues([alone], [1])));
  expectOk(
    await c.prepare(pack.xid, { ...packBody(packed.map((accept) => ({ accept }))), ...withValues(packed, [2, 3]) }),
  );
  // A client repeats its prepare without results if the old service refuses them.
  expect(expectOk(await old.prepare(xid, { accept: [alone] }))).toMatchObject({ remembered: true });
  expectOk(await old.commit(xid));
  expectOk(await old.rollback(String(pack.parts[1])));
  expectOk(await old.commit(String(pack.parts[0])));
  await old.accept(idsOf(await take(old, queue)));
  const outcomes = await Promise.all(keys.map(async (key) => expectOk(await c.outcome(queue, key))));
  expect(outcomes.map(({ state, value }) => value ?? state)).toEqual(["1", "2", "gone"]);
});

it("the old service still finds, redrives and absorbs by a key whose record names its failure", async () => {
  const deadLetterQueue = await newQueue(old);
  const queue = await newQueue(old, [], { deadLetterQueue });
  await old.enqueue(queue, [{ body: "job", key: "k" }]);
  await c.reject(idsOf(await take(old, queue)), "no use");
  const { job } = expectOk(await c.outcome(queue, "k"));
  expect(expectOk(await old.findKey(queue, "k")).messages).toMatchObject([{ state: "dead" }]);
  await old.redrive(deadLetterQueue);
  expect(expectOk(await old.enqueue(queue, [{ body: "again", key: "k" }]), 201).messages).toMatchObject([
    { duplicate: true },
  ]);
  expect(expectOk(await c.outcome(queue, "k", { job }))).toMatchObject({ state: "failed", reason: "no use" });
});

it("with the old service, a wait says that it is too old, and keepResults warns and repeats no job", async () => {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  const { cairn, open } = await newShop();
  const db = await open();
  for (const kind of ["queue", "db"]) {
    const queue = cairn.queue<string>(await newQueue(old));
    await queue.sendAll(["a", "b", "rejected"].map((key) => ({ body: key, key })));
    await expect(queue.outcome("a")).rejects.toThrow("too old to wait for a job: upgrade it to version 0.4");
    const ran: string[] = [];
    const handle = ({ body }: { body: string }) =>
      ran.push(body) && body === "rejected" ? Promise.reject(new Reject("no")) : 1;
    const options = { keepResults: true, concurrency: 3, waitSeconds: 1, onError() {} };
    await using _ = kind === "db" ? db.consume(queue, handle, options) : queue.consume(handle, options);
    await expect.poll(() => queue.stats()).toMatchObject({ available: 0, leased: 0, held: 0 });
    expect(ran.toSorted()).toEqual(["a", "b", "rejected"]);
  }
  expect(warn).toHaveBeenCalledWith(
    expect.stringContaining("too old for keepResults"),
    expect.objectContaining({ code: "CAIRN_RESULTS_NOT_KEPT" }),
  );
});
