// tags: nightly
/** A receive gets a job whenever one may run, behind any backlog of tenants at their limit. And the jobs of a key keep their order. */
import { afterEach, beforeAll, expect, it } from "vitest";
import { KEY_RECHECK_MS } from "../../../../shared/domain/limits.ts";
import { Chance } from "../../../simulation/history/random.ts";
import type { Client } from "../../../support/http/client.ts";
import type { Delivery, MessageInput } from "../../../support/http/shapes.ts";
import { type InProcess, useInProcessService } from "../../../support/in-process.ts";
import { expectOk, newQueue, take } from "../../../support/steps/moves.ts";
import { withTenants } from "../../../support/steps/tenants.ts";

const service = useInProcessService();
const LEASE_SECONDS = 40_000;
let one: InProcess;
let c: Client;

beforeAll(async () => {
  one = await service.process("one");
  c = one.client;
});

afterEach(() => {
  one.aheadMs = 0;
});

let keys = 0;
const send = async (queue: string, messages: readonly MessageInput[]) =>
  expectOk(await c.enqueue(queue, messages), 201).messages;

interface Job {
  readonly body: string;
  readonly tenant: string;
  readonly key: string;
  dueMs: number;
  /** It may be overlooked until then. */
  lateUntilMs: number;
  hasStarted?: boolean;
  running?: Delivery | undefined;
}

const seeds = Array.from({ length: Number(process.env.MODEL_RUNS ?? 2) }, (_, i) => i + 1);

it.each(seeds)("delivers just the jobs that may run, in random history %i", async (seed) => {
  const chance = new Chance(seed);
  const pick = <T>(all: readonly T[]): T | undefined => all[chance.whole(0, all.length - 1)];
  const settings = { partitions: 3, leaseSeconds: LEASE_SECONDS, ...(seed % 2 === 0 && { priorities: 2 }) };
  const queue = await newQueue(c, [], withTenants(settings));
  const limitOf = (tenant: string): number => 1 + (Number(tenant) % 3);
  let all: Job[] = [];
  const add = async (wanted: readonly { tenant: string; key: string; delaySeconds?: number }[]) => {
    const drawn = chance.whole(0, 9);
    const priority = "priorities" in settings ? drawn : 4;
    const given = wanted.map((job) => ({ ...job, body: `${keys++}`, priority, maxPerTenant: limitOf(job.tenant) }));
    for (const [i, { duplicate }] of (await send(queue, given)).entries()) {
      const { delaySeconds = 0, ...job } = given[i] as (typeof given)[number];
      if (!duplicate) all.push({ ...job, dueMs: one.aheadMs + delaySeconds * 1000, lateUntilMs: 0 });
    }
  };
  const mayRun = (job: Job): boolean =>
    !job.running &&
    job.dueMs <= one.aheadMs &&
    all.find(({ key }) => key === job.key) === job &&
    all.filter(({ running, tenant }) => running && tenant === job.tenant).length < limitOf(job.tenant);
  for (let step = 0; step < 150; step++) {
    const dice = chance.next();
    const job = pick(all.filter(({ running }) => running));
    if (dice < 0.12) {
      const tenants = [chance.whole(1, 6), chance.whole(1, 6)];
      const delay = () => (chance.next() < 0.05 ? { delaySeconds: 3_000 } : {});
      await add(Array.from({ length: 40 }, () => ({ tenant: `${pick(tenants)}`, key: `k${keys++}`, ...delay() })));
    } else if (dice < 0.3) {
      await add([{ tenant: `${chance.whole(1, 40)}`, key: `k${keys++}` }]);
    } else if (dice < 0.42) {
      const key = pick(all.filter(({ hasStarted }) => hasStarted))?.key ?? "k";
      await add([{ tenant: `${chance.whole(1, 40)}`, key }]);
    } else if (dice < 0.72 && job?.running) {
      await c.accept([job.running.deliveryId]);
      all = all.filter((other) => other !== job);
    } else if (dice < 0.85 && job?.running) {
      await c.release([job.running.deliveryId], { delaySeconds: 3_000 });
      [job.running, job.dueMs] = [undefined, one.aheadMs + 3_000_000];
    } else if (dice < 0.9) {
      const delayed = pick(all.filter(({ dueMs }) => dueMs > one.aheadMs));
      if (delayed === undefined) continue;
      const { messages } = expectOk(await c.findKey(queue, delayed.key));
      await c.endDelays(queue, [messages.find(({ body }) => body === delayed.body)?.sequence ?? ""]);
      delayed.dueMs = 0;
      for (const next of all)
        if (next.key === delayed.key && next !== delayed) next.lateUntilMs = one.aheadMs + KEY_RECHECK_MS;
    } else {
      // Far from every delay's end, so that the test's own duration doesn't matter.
      one.aheadMs += 1_100_000;
    }
    for (;;) {
      const expected = all.filter((job) => mayRun(job) && job.lateUntilMs <= one.aheadMs);
      const got = await take(c, queue, chance.whole(1, 3));
      if (got.length === 0) expect(expected, `step ${step}`).toEqual([]);
      if (got.length === 0) break;
      for (const delivery of got) {
        const started = all.find(({ body }) => body === delivery.body) as Job;
        expect(mayRun(started), `step ${step}: ${delivery.body}`).toBe(true);
        [started.running, started.hasStarted] = [delivery, true];
      }
    }
  }
});
