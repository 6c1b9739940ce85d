// tags: nightly not-on-postgres-store
/** The circuit breakers of a queue with tenants. All times are simulated. */
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { UnusableTarget } from "../../../shared/edge/push/unusable.ts";
import { failing, idsOf, type Pushed, pushing } from "./simulated.ts";

const tenants = true;
const jobsOf = (tenant: string, count: number) => Array.from({ length: count }, () => ({ body: tenant, tenant }));
const named = (count: number) => Array.from({ length: count }, (_, i) => `bad-${i}`);

/** Answers 500 to the tenants whose names begin with "bad", until it is repaired. */
const webhook = (failsAfterMs = 20) => {
  const hook = {
    isRepaired: false,
    failed: 0,
    taken: 0,
    running: 0,
    mostRunning: 0,
    post: async (body: string) => {
      const fails = body.includes("bad") && !hook.isRepaired;
      hook.mostRunning = Math.max(hook.mostRunning, ++hook.running);
      await sleep(fails ? failsAfterMs : 200);
      hook.running--;
      hook[fails ? "failed" : "taken"]++;
      return new Response(null, { status: fails ? 500 : 200 });
    },
  };
  return hook;
};

describe("a quiet tenant's job starts at once", () => {
  test.each([
    [1, {}],
    [1, { maxPerTenant: 1, maxDeliveries: 10 }],
    [6, { maxPerTenant: 3 }],
    [20, {}],
  ])("after the failures of %i tenants, with %o", async (count, settings) => {
    const hook = webhook();
    await pushing(hook, { tenants, ...settings }, async ({ send, until }) => {
      for (const tenant of named(count)) await send(jobsOf(tenant, 100));
      for (const quiet of [1, 2, 3]) {
        await sleep(40_000);
        await send(jobsOf(`quiet-${quiet}`, 1));
        expect(await until(() => hook.taken === quiet)).toBeLessThan(3);
      }
      // The successes of others don't close a tenant's breaker.
      expect(hook.failed / count).toBeLessThan("maxDeliveries" in settings ? 50 : 18);
    });
  });

  test("behind the floods of paused tenants that have no limit", async () => {
    const hook = webhook();
    await pushing(hook, { tenants, partitions: 3 }, async ({ send, until }) => {
      for (const tenant of named(2))
        await send(jobsOf(tenant, 200).map((job, i) => ({ ...job, key: `${tenant} ${i}` })));
      await sleep(40_000);
      await send(jobsOf("quiet", 1));
      expect(await until(() => hook.taken === 1)).toBeLessThan(3);
    });
  });

  test("while the calls of six failing tenants hang", async () => {
    const hook = webhook(25_000);
    await pushing(hook, { tenants, maxPerTenant: 1, concurrency: 10 }, async ({ send, until }) => {
      for (const tenant of named(6)) await send(jobsOf(tenant, 20));
      await sleep(60_000);
      await send(jobsOf("quiet", 1));
      expect(await until(() => hook.taken === 1)).toBeLessThan(3);
    });
  });

  test("while a function reports the jobs of another tenant as blocked", async () => {
    let isTaken = false;
    const invoke = async (records: readonly Pushed[]) => {
      const bad = records.filter(({ body }) => body === "bad");
      isTaken ||= bad.length < records.length;
      return failing(bad, { blocked: idsOf(bad) });
    };
    await pushing({ invoke }, { tenants, batchSize: 1 }, async ({ send, until }) => {
      await send(jobsOf("bad", 100));
      await sleep(40_000);
      await send(jobsOf("quiet", 1));
      expect(await until(() => isTaken)).toBeLessThan(3);
    });
  });
});

describe("a target that is down", () => {
  test.each([
    { tenants, count: 1, each: 300, most: 20 },
    { tenants, count: 10, each: 40, most: 130 },
    { tenants, count: 300, each: 1, most: 60 },
    { tenants: false, count: 300, each: 1, most: 20 },
  ])("gets few calls, and all the rest after its repair: %o", async ({ count, each, most, ...settings }) => {
    const hook = webhook();
    await pushing(hook, settings, async ({ send, until }) => {
      for (const tenant of named(count)) await send(jobsOf(tenant, each));
      await sleep(180_000);
      expect(hook.failed).toBeLessThan(most);

      Object.assign(hook, { isRepaired: true, mostRunning: 0 });
      await until(() => hook.taken + hook.failed === count * each, 100);
      expect(hook.mostRunning).toBe(5);
    });
  });

  test("gets no more calls for many tenants than for one if it refuses them", async () => {
    let calls = 0;
    const invoke = () => Promise.reject(new UnusableTarget(`call ${++calls} is throttled`));
    await pushing({ invoke }, { tenants, batchSize: 1 }, async ({ send }) => {
      for (const tenant of named(30)) await send(jobsOf(tenant, 5));
      await sleep(180_000);
      expect(calls).toBeLessThan(20);
    });
  });
});
