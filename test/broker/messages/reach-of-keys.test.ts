/** A key leads to each of its jobs, however many it has and however long they stay. Groups and slots last as long. */
import { beforeEach, describe, expect, it } from "vitest";
import { POINTERS_PER_KEY, RENEWAL } from "../../../shared/domain/limits.ts";
import { keyOf } from "../../../shared/records/keys.ts";
import { remove } from "../../../shared/records/write.ts";
import type { Client } from "../../support/http/client.ts";
import { type InProcess, useInProcessService } from "../../support/in-process.ts";
import { newXid } from "../../support/names.ts";
import { bodiesOf, consume, expectOk, expectRefused, newQueue, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { cancelKey } from "../../support/steps/running.ts";
import { allRecords } from "../../support/tables/all-records.ts";

const service = useInProcessService();
let one: InProcess;
let c: Client;

beforeEach(async () => {
  const table = await service.newTable();
  one = await service.process(table);
  c = one.client;
});

const job = (more: object = {}) => ({ body: "job", key: "k", ...more });
const send = async (queue: string, more?: object) => expectOk(await c.enqueue(queue, [job(more)]), 201).messages[0];
const commit = async (queue: string, more?: object) =>
  expectOk(await c.commit(newXid(), { onePhase: true, enqueue: [{ queue, messages: [job(more)] }] }));
const statesOf = async (queue: string, key = "k") =>
  expectOk(await c.findKey(queue, key)).messages.map(({ state }) => state);
const records = async (kind: RegExp) => (await allRecords(service.store())).filter((item) => kind.test(keyOf(item).pk));

describe.for([
  ["a send", send],
  ["a commit", commit],
] as const)("when %s finds the key's record full", ([, add]) => {
  const addExpiring = async (queue: string, count: number): Promise<void> => {
    for (let i = 0; i < count; i++) {
      await add(queue, { ttlSeconds: 60 });
      service.wait(61_000);
    }
  };

  it("a cancel reaches the job that runs before the expired ones", async () => {
    const queue = await newQueue(c);
    await send(queue);
    const accept = idsOf(await take(c, queue, 1, 3_600));
    await addExpiring(queue, POINTERS_PER_KEY + 2);
    expect(await statesOf(queue)).toEqual(["running"]);
    expectOk(await cancelKey(c, queue));
    expectRefused(await c.prepare(newXid(), { accept }), "delivery-lost");
  });

  it("a cancel reaches the jobs of all groups", async () => {
    const queue = await newQueue(c);
    const count = POINTERS_PER_KEY + 3;
    for (let i = 0; i < count; i++) {
      await add(queue, { group: `g${i}` });
      expectOk(await c.release(idsOf(await take(c, queue)), { delaySeconds: 3_600 }));
    }
    expect(await statesOf(queue)).toEqual(Array(count).fill("retrying"));
    expect(expectOk(await cancelKey(c, queue))).toEqual({ removed: count });
    service.wait(3_601_000);
    expect(await bodiesOf(c, queue)).toEqual([]);
  });

  it("expired messages become dead letters, and gather no records", async () => {
    const deadLetterQueue = await newQueue(c);
    await addExpiring(await newQueue(c, [], { deadLetterQueue }), POINTERS_PER_KEY + 3);
    expect(await records(/^KEY#/)).toHaveLength(1);
    expect(await c.stats(deadLetterQueue)).toMatchObject({ available: "3" });
  });
});

const expire = async (): Promise<void> => {
  const expired = (await allRecords(service.store())).filter(({ ttl }) => Number(ttl) * 1_000 <= service.now());
  for (const item of expired) await service.store().commit([remove(keyOf(item))]);
};

/** The table deletes each record as soon as it may. `often` runs twice a day. */
const passDays = async (days: number, often?: () => Promise<unknown>): Promise<void> => {
  for (let half = 1; half <= 2 * days; half++) {
    service.wait(43_000_000);
    await often?.();
    if (half % 8 !== 0) continue;
    await expire();
    await one.runSchedule();
  }
};

describe("after seven weeks", () => {
  it("a cancel reaches a job that has been retrying", async () => {
    const queue = await newQueue(c);
    await send(queue);
    await passDays(48, async () => expectOk(await c.release(idsOf(await take(c, queue)), { delaySeconds: 300 })));
    expect(await statesOf(queue)).toEqual(["retrying"]);
    expect(expectOk(await cancelKey(c, queue))).toEqual({ removed: 1 });
  });

  it.for([
    ["a small job", {}],
    ["a large job of another group", { body: "x".repeat(5_000), group: "g" }],
  ] as const)("%s on a paused queue still absorbs a send, and has an outcome", async ([, more]) => {
    const queue = await newQueue(c, [], { paused: true } as object);
    await send(queue, more);
    await passDays(48);
    expect(await send(queue)).toMatchObject({ duplicate: true });
    expect(expectOk(await c.outcome(queue, "k")).state).toBe("pending");
  });

  it("a cancel reaches all redriven jobs", async () => {
    const deadLetterQueue = await newQueue(c);
    const queue = await newQueue(c, [], { deadLetterQueue });
    for (let i = 0; i < 3; i++) {
      await send(queue);
      await c.reject(idsOf(await take(c, queue)));
    }
    await c.redrive(deadLetterQueue);
    await passDays(48);
    expect(expectOk(await cancelKey(c, queue))).toEqual({ removed: 3 });
  });

  const keepers = [
    ["a renewed lease", (ids: readonly string[]) => passDays(48, () => c.extend(ids, 43_200))],
    ["a prepared branch", (accept: readonly string[]) => c.prepare(newXid(), { accept }).then(() => passDays(48))],
  ] as const;

  it.for(keepers)("%s still holds back its key's job in a higher lane", async ([, keep]) => {
    const queue = await newQueue(c, [], { priorities: 2 } as object);
    await send(queue);
    await keep(idsOf(await take(c, queue, 1, 43_200)));
    await send(queue, { priority: 9 });
    expect(await take(c, queue)).toEqual([]);
    expect(await statesOf(queue)).toEqual(["running", "waiting"]);
  });

  it.for(keepers)("%s still has its tenant's slot", async ([, keep]) => {
    const queue = await newQueue(c, [], { tenants: true, maxPerTenant: 1 } as object);
    const message = { body: "job", tenant: "acme" };
    await c.enqueue(queue, [message, message]);
    await keep(idsOf(await take(c, queue, 1, 43_200)));
    expect(await take(c, queue)).toEqual([]);
  });

  it("the records of jobs that have ended are gone", async () => {
    const queue = await newQueue(c, [], { tenants: true, maxPerTenant: 1 } as object);
    await send(queue, { tenant: "acme" });
    await passDays(16);
    await consume(c, queue);
    expect(await records(/^(KEY|GROUP|SLOTS)#/)).toHaveLength(3);
    await passDays(48);
    expect(await records(/^(KEY|GROUP|SLOTS)#/)).toEqual([]);
  });

  it("the first run of the recovery job restores a key that has expired while the service was off", async () => {
    const queue = await newQueue(c);
    await send(queue);
    service.wait(48 * 86_400_000);
    await expire();
    await one.runSchedule();
    expect(expectOk(await c.outcome(queue, "k")).state).toBe("pending");
    expect(await send(queue)).toMatchObject({ duplicate: true });
    expect(expectOk(await cancelKey(c, queue))).toEqual({ removed: 1 });
  });
});

it("a round of renewals continues in the next run, and then rests", async () => {
  const queue = await newQueue(c);
  const count = RENEWAL.batchesPerRun + 50;
  for (let at = 0; at < count; at += 350) {
    const jobs = Array.from({ length: 350 }, (_, i) => job({ key: `k${at + i}` }));
    expectOk(await c.enqueue(queue, jobs), 201);
  }
  service.wait(11 * 86_400_000);
  const renewedByRun = async (): Promise<number> => {
    service.wait(60_000);
    const sinceMs = service.now();
    await one.runSchedule();
    return (await records(/^KEY#/)).filter(({ ttl }) => Number(ttl) * 1_000 >= sinceMs + 30 * 86_400_000).length;
  };
  expect([await renewedByRun(), await renewedByRun(), await renewedByRun()]).toEqual([RENEWAL.batchesPerRun, 50, 0]);
});
