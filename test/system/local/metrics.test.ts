// tags: slow
import { expect, onTestFinished, test } from "vitest";
import { Family } from "../../../local/metrics/exposition.ts";
import { QueueTotals } from "../../../local/metrics/queue-totals.ts";
import { runService } from "../../../local/service.ts";
import { fileSources } from "../../../local/triggers/file-source.ts";
import { onSqlite } from "../../../shared/runtime/sqlite.ts";
import { client } from "../../support/http/client.ts";
import { enqueueBodies, expectOk, newQueue, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { emptyService, stuckService, xid } from "../console/support.ts";

/** The values by series, without the prefix of their names. */
async function scrape(url: string): Promise<Record<string, number>> {
  const response = await fetch(`${url}/metrics`);
  expect(response.headers.get("content-type")).toBe("text/plain; version=0.0.4; charset=utf-8");
  const samples = (await response.text()).matchAll(/^cairn_(.+) (\S+)$/gm);
  return Object.fromEntries([...samples].map(([, series, value]) => [series, Number(value)]));
}

test("a scrape shows what is stuck at that moment", async () => {
  const { url, c } = await stuckService();
  const stuck = await scrape(url);
  expect(stuck).toMatchObject({
    'queue_depth{queue="stock"}': 2,
    'queue_depth{queue="bills"}': 0,
    dead_letters: 2,
    in_doubt_branches: 1,
    unrecovered_records: 0,
    errors_total: 0,
    scrape_complete: 1,
  });
  for (const age of ["in_doubt_seconds", "oldest_message_seconds", 'queue_oldest_message_seconds{queue="stock"}']) {
    expect(stuck[age], age).toBeGreaterThanOrEqual(600);
  }
  expect(stuck.table_write_units_total).toBeGreaterThan(0);

  expectOk(await c.call("POST", `/dtx/${xid}/heuristic`, { body: { outcome: "commit", reason: "test" } }));
  await c.call("DELETE", "/queues/stock");
  const repaired = await scrape(url);
  expect(repaired).toMatchObject({ in_doubt_branches: 0, in_doubt_seconds: 0, 'queue_depth{queue="bills"}': 1 });
  expect(Object.keys(repaired).join()).not.toContain("stock");
});

test("queues with a stuck message are counted, and are no errors", async () => {
  const { url, c } = await emptyService();
  const queue = await newQueue(c, ["a", "b", "c"], { maxDeliveries: 1 });
  expect(await scrape(url)).toMatchObject({ stuck_queues: 0 });
  await c.release(idsOf(await take(c, queue, 2)));
  expect(await scrape(url)).toMatchObject({ stuck_queues: 1, errors_total: 0 });
});

test("messages are counted by queue, and a new queue of the same name begins at 0", async () => {
  const { url, c } = await emptyService();
  const queue = await newQueue(c, ["a", "b", "c", "d"], { deadLetterQueue: await newQueue(c, [], { maxMessages: 1 }) });
  const ids = idsOf(await take(c, queue, 3));
  await c.accept(ids.slice(0, 1));
  await c.reject(ids.slice(1));
  const totals = async () => {
    const all = await scrape(url);
    return ["enqueued", "settled", "dead_lettered", "dropped"].map(
      (name) => all[`queue_${name}_total{queue="${queue}"}`],
    );
  };
  expect(await totals()).toEqual([4, 1, 1, 0]);
  await c.deleteQueue(queue);
  await c.declare(queue);
  expect(await totals()).toEqual([0, 0, 0, 0]);
});

test("the total of a queue doesn't go back when its counter is corrected", () => {
  const totals = new QueueTotals();
  const queue = { name: "q", generation: "g", depth: 0, oldestAgeSeconds: 0, settled: 0, deadLettered: 0, dropped: 0 };
  for (const enqueued of [5, 3]) {
    const text = totals.families([{ ...queue, enqueued }]).join("");
    expect(text).toContain('cairn_queue_enqueued_total{queue="q"} 5\n');
  }
});

test("requests are counted by the pattern of their route, whatever callers send", async () => {
  const { url, c } = await emptyService();
  expectOk(await c.declare("a"), 201);
  for (const path of ["/queues/a", "/queues/b", "/queues/c", "/x", "/y"]) await (await fetch(url + path)).text();
  const metrics = await scrape(url);
  const route = 'route="GET /queues/{queue}"';
  expect(Object.entries(metrics).filter(([series]) => series.startsWith("requests_total"))).toEqual([
    ['requests_total{route="PUT /queues/{queue}",status="201"}', 1],
    [`requests_total{${route},status="200"}`, 1],
    [`requests_total{${route},status="404"}`, 2],
    ['requests_total{route="unknown",status="404"}', 2],
  ]);
  expect(metrics[`request_duration_seconds_bucket{${route},le="+Inf"}`]).toBe(3);
  expect(metrics[`request_duration_seconds_count{${route}}`]).toBe(3);
  expect(metrics[`request_duration_seconds_sum{${route}}`]).toBeGreaterThan(0);
});

test("an overdue timer shows until it has fired", async () => {
  const { url, c, advanceTime } = await emptyService();
  expectOk(await c.declare("full", { maxMessages: 1 }), 201);
  await enqueueBodies(c, "full", ["a"]);
  const set = await c.call("PUT", "/queues/full/timers/t", { body: { inSeconds: 60, message: { body: "b" } } });
  expect(set.status, JSON.stringify(set.body)).toBeLessThan(300);
  await advanceTime(600);
  await expect.poll(async () => (await scrape(url)).overdue_timer_seconds).toBeGreaterThanOrEqual(540);
  await c.call("POST", "/queues/full/purge");
  await advanceTime(600);
  await expect.poll(async () => (await scrape(url)).overdue_timer_seconds).toBe(0);
});

test("when the table fails, a scrape says so and still has the errors", async () => {
  const memory = onSqlite(":memory:");
  const options = { log: () => {}, scheduleSeconds: 0, shutdownMs: 0 };
  const service = await runService({ ...memory, sources: fileSources(memory.queues) }, options);
  onTestFinished(service.stop);
  memory.close();
  const { status } = await client(service.url).declare("a");
  expect(status).toBeGreaterThanOrEqual(500);
  const metrics = await scrape(service.url);
  expect(metrics).toMatchObject({
    scrape_complete: 0,
    [`requests_total{route="PUT /queues/{queue}",status="${status}"}`]: 1,
  });
  expect(metrics.errors_total).toBeGreaterThan(0);
  expect(metrics).not.toHaveProperty("dead_letters");
});

test("the value of a label stays text", () => {
  const family = new Family("depth", "gauge", "Help.").set(1, { queue: 'a"} 2\n\\' });
  expect(String(family).split("\n")[2]).toBe('cairn_depth{queue="a\\"} 2\\n\\\\"} 1');
});
