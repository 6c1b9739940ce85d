/** Jobs that keep postponing themselves, with a clock that only the test moves. */
import { expect, it } from "vitest";
import type { Context } from "../../../../shared/broker/base/context.ts";
import { Outlines } from "../../../../shared/broker/messages/backlog/outlines/outlines.ts";
import { enqueue } from "../../../../shared/broker/queues/append/enqueue.ts";
import { declareQueue } from "../../../../shared/broker/queues/queues.ts";
import { acquire } from "../../../../shared/broker/queues/receive/acquire.ts";
import { accept, release } from "../../../../shared/broker/queues/settle/settle.ts";
import type { Delivery } from "../../../../shared/domain/delivery.ts";
import type { Properties } from "../../../../shared/domain/message.ts";
import { defaultSettings, type QueueSettings } from "../../../../shared/domain/queue.ts";
import { CountingTable } from "../../../simulation/backlogs/table.ts";
import { numerals } from "../../../support/names.ts";
import { answered } from "../../../support/steps/branches.ts";
import { messageOf } from "../../../support/steps/messages.ts";
import { itInRelease } from "../../../support/suite/release-only.ts";

const withoutSession = { session: undefined, xid: undefined };

const start = async (settings: Partial<QueueSettings> = {}, processCount = 1) => {
  const [table, clock] = [new CountingTable(), { nowMs: Date.now(), calls: 0 }];
  const processes: Context[] = [];
  while (processes.length < processCount) {
    processes.push({ ...(await table.newProcess(new Outlines(), processCount > 1)), now: () => clock.nowMs });
  }
  const any = (): Context => processes[clock.calls % processCount] as Context;
  const { queue } = answered(await declareQueue(any(), "q", { ...defaultSettings, ...settings }));
  const leases = new Map<string, Delivery>();
  const callFor = (body: string) => ({ deliveries: [leases.get(body) as Delivery], ...withoutSession });
  return {
    table,
    pass(ms: number): void {
      clock.nowMs += ms;
    },
    async send(bodies: readonly string[], propertiesOf = (_: string): Partial<Properties> => ({})): Promise<void> {
      const messages = bodies.map((body) => messageOf(body, propertiesOf(body)));
      answered(await enqueue(any(), [{ queue, messages }], undefined, () => ({ messages: [], completed: true })));
    },
    async take(maxMessages = 1): Promise<string[]> {
      clock.calls++;
      const wanted = { queue: "q", maxMessages, waitSeconds: 0, leaseSeconds: 600, ...withoutSession };
      return answered(await acquire(any(), { ...wanted, settle: "explicit" })).map(
        ({ message, batch, index, lease }) => {
          const body = Buffer.from(message.body).toString();
          leases.set(body, { batch, index, token: lease?.token ?? "" });
          return body;
        },
      );
    },
    postpone: async (body: string, seconds = 2) =>
      answered(await release(any(), callFor(body), seconds, undefined, false)),
    finish: async (body: string) => answered(await accept(any(), callFor(body))),
  };
};

const keyed = (key: string): Partial<Properties> => ({ key, group: key });

interface Shape {
  readonly sentAtOnce?: number;
  readonly propertiesOf?: (body: string) => Partial<Properties>;
  readonly settings?: Partial<QueueSettings>;
  readonly atOnce?: number;
  readonly consumers?: number;
  readonly processes?: number;
  /** For each delivery. */
  readonly mostReads?: number;
}

const shapes: [string, Shape][] = [
  ["sent alone", {}],
  ["sent together", { sentAtOnce: 100 }],
  ["with keys", { propertiesOf: keyed }],
  ["taken in tens", { atOnce: 10 }],
  [
    "at their tenant's limit",
    {
      settings: { tenants: true, partitions: 1, maxPerTenant: 2 },
      propertiesOf: () => ({ tenant: "t" }),
      atOnce: 10,
      mostReads: 50,
    },
  ],
  ["taken by eight consumers at once", { consumers: 8, mostReads: 50 }],
  ["served by three functions", { processes: 3, mostReads: 60 }],
];

/** Each attempt takes 200 ms, and postpones its job by 2 s. The new job is sent in the middle of the second round. */
const expectTurns = async (count: number, shape: Shape): Promise<void> => {
  const { sentAtOnce = 1, propertiesOf, settings, atOnce = 1, consumers = 1, processes = 1, mostReads = 30 } = shape;
  const q = await start(settings, processes);
  const jobs = numerals(count);
  for (let at = 0; at < count; at += sentAtOnce) await q.send(jobs.slice(at, at + sentAtOnce), propertiesOf);
  const run = async (turns: number): Promise<string[]> => {
    const started: string[] = [];
    for (let calls = 0; started.length < turns && calls < 2 * turns; calls++) {
      const bodies = (await Promise.all(Array.from({ length: consumers }, () => q.take(atOnce)))).flat();
      q.pass(200 * Math.max(1, bodies.length));
      for (const body of bodies) await (body === "new" ? q.finish(body) : q.postpone(body));
      started.push(...bodies);
    }
    return started.slice(0, turns);
  };
  expect(new Set(await run(count)).size).toBe(count);
  await run(count / 2);
  await q.send(["new"], propertiesOf);
  q.table.records = 0;
  const later = await run(2 * count);
  expect(later.slice(0, count + atOnce * consumers)).toContain("new");
  expect(new Set(later).size).toBe(count + 1);
  expect(q.table.records / later.length).toBeLessThan(mostReads);
};

it.each(shapes)("each of 20 postponed jobs gets its turn, and a new one within a round: %s", (_, shape) =>
  expectTurns(20, shape),
);

it("so do 1,000, with few reads", () => expectTurns(1_000, { atOnce: 10 }));

itInRelease.each(shapes)("so do 1,000: %s", (_, shape) => expectTurns(1_000, { atOnce: 5, ...shape }));

it.each<[string, Partial<Properties>, string[]]>([
  ["without a group runs by the time at which it became due", {}, ["before", "retry", "after"]],
  ["with only a key does so, too", keyed("k"), ["before", "retry", "after"]],
  ["with a group keeps its place", { group: "g" }, ["retry", "before", "after"]],
  ["whose key is its group does so, too", { ...keyed("k"), groupNamed: true }, ["retry", "before", "after"]],
])("a retry %s", async (_, properties, order) => {
  const q = await start();
  await q.send(["retry"], () => properties);
  await q.take();
  await q.postpone("retry");
  await q.send(["before"]);
  q.pass(3_000);
  await q.send(["after"]);
  expect([...(await q.take()), ...(await q.take()), ...(await q.take())]).toEqual(order);
});

it("a job that returns without a pause keeps its place", async () => {
  const q = await start();
  await q.send(["first", "second"]);
  await q.take();
  q.pass(1_000);
  await q.postpone("first", 0);
  expect(await q.take()).toEqual(["first"]);
});

it("a retry that waits for its turn stays ahead of its key's next job, and of a lower lane", async () => {
  const q = await start({ priorities: 2 });
  const urgent = () => ({ ...keyed("k"), priority: 9 });
  await q.send(["retry"], urgent);
  await q.take();
  await q.send(["next"], urgent);
  await q.postpone("retry");
  await q.send(["usual"]);
  q.pass(3_000);
  expect([await q.take(), await q.take(5)]).toEqual([["retry"], ["usual"]]);
});

it("retries get their turns while new jobs keep the queue from ever being empty", async () => {
  const q = await start();
  await q.send(["retry", "0", "1"]);
  const started: string[] = [];
  for (let n = 2; n < 42; n++) {
    const [body = ""] = await q.take();
    q.pass(1_000);
    await (body === "retry" ? q.postpone(body) : q.finish(body).then(() => q.send([String(n)])));
    started.push(body);
  }
  expect(started.filter((body) => body === "retry").length).toBeGreaterThanOrEqual(8);
});
