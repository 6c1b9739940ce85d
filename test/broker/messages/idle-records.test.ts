// tags: nightly-on-postgres-store
/** The records of idle keys, idle groups and abandoned sessions go, and nothing that is still needed goes with them. */

import { beforeEach, describe, expect, it } from "vitest";
import { FIRST_GROUP, sweepKeys } from "../../../shared/broker/messages/upkeep/sweep-keys.ts";
import { keyOf } from "../../../shared/records/keys.ts";
import { type Key, remove } from "../../../shared/records/write.ts";
import type { Store } from "../../../shared/store/port.ts";
import type { Client } from "../../support/http/client.ts";
import { type InProcess, useInProcessService } from "../../support/in-process.ts";
import { newXid } from "../../support/names.ts";
import {
  acceptAll,
  begin,
  bodiesOf,
  consume,
  endAndPrepare,
  expectOk,
  expectRefused,
  newQueue,
  take,
} from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { acceptWith } from "../../support/steps/results.ts";
import { allRecords } from "../../support/tables/all-records.ts";

const service = useInProcessService("files");
let one: InProcess;
let c: Client;

beforeEach(async () => {
  const table = await service.newTable();
  one = await service.process(table);
  c = one.client;
});

/** A whole round, one page at a time. `beforeDeleting` runs before its first write. Returns the number of pages. */
const sweep = async (beforeDeleting?: () => Promise<unknown>): Promise<number> => {
  const table = service.store();
  let before: Promise<unknown> | undefined;
  const commit: Store["commit"] = async (writes) => {
    before ??= beforeDeleting?.();
    await before;
    return table.commit(writes);
  };
  const context = { store: Object.assign(service.store(), { commit }), now: service.now, stopAtMs: 0 };
  let pages = 0;
  for (let at: Key | undefined = FIRST_GROUP; at !== undefined; pages++) at = await sweepKeys(context, table, at);
  return pages;
};

/** Such as `KEY k`. */
const records = async (): Promise<readonly string[]> =>
  (await allRecords(service.store()))
    .map(keyOf)
    .filter(({ pk }) => /^(KEY|GROUP)#/.test(pk))
    .map(({ pk, sk }) => `${sk.split("#")[0]} ${pk.split("#").slice(3).join("#")}`)
    .toSorted();

const send = async (queue: string, key: string, more: object = {}) =>
  expectOk(await c.enqueue(queue, [{ body: key, key, ...more }]), 201).messages[0];

const statesOf = async (queue: string, key: string) =>
  expectOk(await c.findKey(queue, key)).messages.map(({ state }) => state);

describe("the sweep of keys", () => {
  it("deletes the records whose messages are gone, and keeps all others", async () => {
    const queue = await newQueue(c, [], { deadLetterQueue: await newQueue(c), leaseSeconds: 3_600 });
    const started = (key: string) => send(queue, key).then(() => take(c, queue));
    await acceptAll(c, await started("done#1"));
    await c.reject(idsOf(await started("dead")));
    await c.release(idsOf(await started("retrying")), { delaySeconds: 3_600 });
    await started("running");
    const xid = newXid();
    expectOk(await c.prepare(xid, { accept: idsOf(await started("held")) }));
    await c.enqueue(queue, [
      { body: "1", group: "g" },
      { body: "2", group: "g" },
    ]);
    await consume(c, queue);
    await send(queue, "removed", { delaySeconds: 365 * 86_400 });
    await c.removeKey(queue, "removed");
    await send(queue, "waiting");
    const deleted = await newQueue(c);
    await send(deleted, "deleted");
    await c.deleteQueue(deleted);

    await sweep();
    const out = ["held", "retrying", "running"];
    expect(await records()).toEqual([
      ...out.map((key) => `GROUP ${key}`),
      ...["dead", ...out, "waiting"].map((key) => `KEY ${key}`),
    ]);
    expectOk(await c.commit(xid));
    expect([await send(queue, "waiting"), await send(queue, "done#1")]).toMatchObject([
      { duplicate: true },
      { duplicate: false },
    ]);
    expect((await take(c, queue, 9)).map(({ body }) => body)).toEqual(["2", "waiting", "done#1"]);
  });

  it("continues over several pages", async () => {
    const queue = await newQueue(c);
    const keys = Array.from({ length: 1_200 }, (_, i) => i + "😀".repeat(220));
    for (let at = 0; at < keys.length; at += 500) {
      expectOk(
        await c.enqueue(
          queue,
          keys.slice(at, at + 500).map((key) => ({ body: "", key })),
        ),
        201,
      );
    }
    while (expectOk(await c.purge(queue)).more);

    expect(await sweep()).toBeGreaterThan(2);
    expect(await records()).toEqual([]);
  });

  it("keeps a key while any of its redriven messages waits", async () => {
    const dead = await newQueue(c);
    const queue = await newQueue(c, [], { deadLetterQueue: dead });
    for (const _ of [1, 2]) {
      await send(queue, "k");
      await c.reject(idsOf(await take(c, queue)));
    }
    await c.redrive(dead);
    const [, last] = expectOk(await c.findKey(queue, "k")).messages;
    await c.purge(queue, [String(last?.sequence)]);
    // Until then, the key stays anyway, because it tells that its jobs have failed.
    service.wait(86_401_000);
    await sweep();
    expect(await statesOf(queue, "k")).toEqual(["waiting"]);

    await consume(c, queue);
    service.wait(62_000);
    expect(await statesOf(queue, "k")).toEqual([]);
    expect(await records()).toEqual(["GROUP k", "KEY k"]);
    await sweep();
    expect(await records()).toEqual([]);
  });

  it("keeps the records of a key that is used again during the sweep", async () => {
    const queue = await newQueue(c);
    await send(queue, "k");
    await consume(c, queue);
    await sweep(() => send(queue, "k").then(() => take(c, queue)));
    expect(await records()).toEqual(["GROUP k", "KEY k"]);
  });

  it("keeps the record of a key that is sent again after the sweep has read it", async () => {
    const queue = await newQueue(c);
    await send(queue, "k");
    await c.removeKey(queue, "k");
    await sweep(() => send(queue, "k"));
    expect(await statesOf(queue, "k")).toEqual(["waiting"]);
  });

  it("lets no acquire that has read a deleted record of a group run beside another", async () => {
    const queue = await newQueue(c, [], { priorities: 2 } as object);
    const other = (await service.process(`${queue}-other`)).client;
    await c.enqueue(
      queue,
      ["done", "low"].map((body) => ({ body, group: "g" })),
    );
    await consume(c, queue);
    one.onCall = async ({ operation }, next) => {
      if (operation === "TransactWriteItems") {
        one.onCall = undefined;
        await sweep();
        await other.enqueue(queue, [{ body: "high", key: "g", priority: 9 }]);
        expect(await take(other, queue)).toMatchObject([{ body: "high" }]);
      }
      return next();
    };
    expect(expectOk(await c.acquire(queue)).deliveries).toEqual([]);
    expect(one.onCall).toBeUndefined();
  });
});

describe("a session that is abandoned while attached", () => {
  const afterDays = async (days: number): Promise<void> => {
    service.wait(days * 86_400_000);
    const store = service.store();
    const expired = (await allRecords(store)).filter(({ ttl }) => Number(ttl) * 1_000 <= service.now());
    for (const item of expired) await store.commit([remove(keyOf(item))]);
  };

  it("is forgotten after a week, and its prepared branch can still commit", async () => {
    const [from, to] = [await newQueue(c, ["old"]), await newQueue(c)];
    const [session, xid] = [await c.attached("worker"), newXid()];
    const within = await begin(session, xid);
    await consume(within, from);
    await within.enqueue(to, [{ body: "new" }]);
    await endAndPrepare(session, xid);
    await afterDays(6);
    expect(expectOk(await c.getSession("worker"))).toMatchObject({ state: "expired" });
    await afterDays(2);
    expectRefused(await c.getSession("worker"), "not-found");

    await one.runSchedule();
    expect(expectOk(await c.acquire(from)).deliveries).toEqual([]);
    expect((await c.attach("worker")).body).toMatchObject({ epoch: 1, recovery: { inDoubt: [{ xid }] } });
    expectOk(await c.commit(xid));
    expect([await bodiesOf(c, from), await bodiesOf(c, to)]).toEqual([[], ["new"]]);
  });

  it("still has its stored commands executed", async () => {
    const queue = await newQueue(c);
    await (await c.attached("worker")).later.enqueue(queue, [{ body: "stored" }]);
    await afterDays(8);
    await one.runWorker();
    expect(await bodiesOf(c, queue)).toEqual(["stored"]);
  });

  it("stays if it counts the turns of a database", async () => {
    await c.attach("db-0123456789abcdef", 1);
    await afterDays(400);
    expect(expectOk(await c.getSession("db-0123456789abcdef"))).toMatchObject({ epoch: 1 });
  });
});

it("the record of an idle key stays for the 24 hours in which its outcome can be read", async () => {
  const deadLetterQueue = await newQueue(c);
  const queue = await newQueue(c, [], { deadLetterQueue });
  const keys = ["done", "failed", "plain"];
  await c.enqueue(
    queue,
    keys.map((key) => ({ body: key, key })),
  );
  const [done, failed, plain] = idsOf(await take(c, queue, 3)) as [string, string, string];
  await acceptWith(c, done, 1);
  await c.reject([failed]);
  await c.accept([plain]);
  await c.purge(deadLetterQueue);
  const statesAfter = async (hours: number) => {
    service.wait(hours * 3_600_000);
    await sweep();
    return Promise.all(keys.map(async (key) => expectOk(await c.outcome(queue, key)).state));
  };
  expect(await statesAfter(23)).toEqual(["done", "failed", "unknown"]);
  expect(await statesAfter(2)).toEqual(["unknown", "unknown", "unknown"]);
});
