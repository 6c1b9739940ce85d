// tags: slow needs-python needs-pythons
/** What only the Python worker has: its command, its threads and its costs. The scenes test the protocol. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import type { startCairn } from "../../../local/index.ts";
import { itInRelease } from "../../support/suite/release-only.ts";
import { isFull } from "../../support/suite/size.ts";
import { gateTo, LONG, untilSaid, useDatabase } from "../cli/relay.ts";
import { useRelease } from "../upgrade/release-code.ts";
import { newStage, refusal } from "./stage.ts";

const newDatabase = useDatabase("postgres");
const newMariadb = useDatabase("mariadb");
const itemsOf = (count: number, word: string): string[] => Array.from({ length: count }, (_, i) => `${word} ${i}`);
const asJobs = (bodies: readonly string[]) => bodies.map((body) => ({ body }));

it.each(isFull ? (["django", "sqlalchemy", "psycopg-url"] as const) : (["django"] as const))(
  "in a backlog, a job of %s costs two calls and seven statements, on kept connections",
  async (library) => {
    const database = await newDatabase();
    const { orders, worker, proxy, calls, callsOf, expectHandled } = await newStage(database, { library });
    proxy.headers = () => ({ connection: "keep-alive" });
    const gate = await gateTo(database.url);
    const items = itemsOf(20, "tea");
    await orders.sendAll(asJobs(items));

    worker({ env: { DATABASE_URL: gate.url }, handler: { lease_seconds: 600 } });

    await expectHandled(...items);
    // A slow machine adds checks for a copy, before each of which a job is committed without the next receive.
    expect(callsOf("prepare")).toHaveLength(20);
    expect(callsOf("next").length + callsOf("commit").length).toBe(20);
    expect(callsOf("commit").length).toBeLessThan(callsOf("session").length);
    expect(new Set(calls.map(({ request }) => request.socket)).size).toBeLessThan(10);
    const starts = gate.requests.flatMap(({ text }, i) => (text.includes("release savepoint cairn") ? i : []));
    expect(Math.min(...starts.slice(1).map((at, i) => at - (starts[i] ?? 0)))).toBe(7);
  },
);

it("an idle worker asks Lambda once a second without waiting, and waits again after a job", async () => {
  const { orders, worker, proxy, intercept, sent, expectHandled } = await newStage(await newDatabase());
  const empty = (features: string) => ({
    status: 200,
    text: '{"deliveries":[]}',
    headers: { "cairn-features": features },
  });
  const waits = () => sent("deliveries").map(({ waitSeconds }) => waitSeconds);
  const answers = [empty("waits"), empty("billed-waits"), empty("billed-waits")];
  proxy.headers = () => ({ "cairn-features": "billed-waits" });
  intercept(({ step }) => step === "deliveries" && answers.shift());
  await orders.send("tea");

  worker();

  await expectHandled("tea");
  await expect.poll(() => waits().slice(0, 5), LONG).toEqual([5, 5, 0, 0, 5]);
});

it("after its drain, a worker gives back a job that still runs, which keeps its only attempt", async () => {
  const { orders, worker, folder, expectHandled, rows } = await newStage(await newDatabase());
  const options = { queue: { max_deliveries: 1 }, handler: { lease_seconds: 600 }, args: ["--drain-seconds", "0.1"] };
  await orders.send("hang");
  const first = worker(options);
  await untilSaid(first, "hanging");

  expect(await first.kill("SIGTERM")).toBe(0);

  expect(await rows()).toEqual([]);
  writeFileSync(join(folder, "hang"), "");
  await untilSaid(worker(options), "attempt 1 at hang");
  await expectHandled("hang");
});

it("a body that can't be read stays in a queue without a dead-letter queue, even after its last delivery", async () => {
  const { orders, worker, rows } = await newStage(await newDatabase());
  await orders.delete();
  await orders.create({ maxDeliveries: 1 });
  await orders.sendAll([{ body: 17 }, { body: "tea" }]);

  worker({ queue: { declare: false } });

  await expect.poll(rows, LONG).toEqual(["tea"]);
  expect(await orders.stats()).toMatchObject({ delayed: 1 });
});

it("with a connection string, psycopg prepares no statement, which PgBouncer might give to another client", async () => {
  const { orders, worker } = await newStage(await newDatabase(), { library: "psycopg-url" });
  await orders.send("repeat", { key: "a" });

  worker({ handler: { keep_results: true } });

  await expect.poll(() => orders.outcome("a"), LONG).toMatchObject({ state: "done" });
  expect(await orders.outcome("a")).toMatchObject({ value: 0 });
});

it("consume outlasts a logger that raises, and the loss of a handler's connection to a second database", async () => {
  const { orders, program } = await newStage(await newDatabase(), { library: "django" });
  await orders.send("tea");
  expect(await program("consume_through_failures")).toContain("handled in attempt 2");
});

itInRelease("a worker recognizes pg8000's error for a commit record that exists", async () => {
  const { program } = await newStage(await newDatabase(), { library: "sqlalchemy", python: "lts" });
  expect(await program("name_duplicate_key")).toEqual(["True"]);
});

itInRelease("a worker goes on if a handler's connection is used after its job", async () => {
  const { orders, worker, folder, expectHandled } = await newStage(await newDatabase(), { library: "psycopg-url" });
  await orders.send("keep");
  const running = worker();
  await expectHandled("keep");
  writeFileSync(join(folder, "keep"), "");
  await untilSaid(running, "used again");

  await orders.send("tea");

  await expectHandled("keep", "tea");
});

itInRelease("a worker replaces a thread that hangs, up to a bound, and none of them commits later", async () => {
  const { orders, worker, folder, failed, expectHandled } = await newStage(await newDatabase());
  await orders.declare({ maxDeliveries: 1 });
  await orders.sendAll(asJobs(["hang 1", "hang 2", "reject"]));

  const running = worker({ queue: { max_deliveries: 1 }, handler: { timeout_seconds: 3 } });

  const overdue = expect.stringContaining("more than 3 s");
  await expect.poll(() => failed(), LONG).toEqual({ "hang 1": overdue, "hang 2": overdue });
  expect(running.output()).not.toContain("at reject");
  for (const name of ["hang 1", "hang 2"]) writeFileSync(join(folder, name), "");
  await expectHandled();
  expect(await running.kill("SIGTERM")).toBe(0);
  await expectHandled();
});

itInRelease("a worker warns of a callback of its commit that hangs", async () => {
  const { orders, worker, folder, expectHandled } = await newStage(await newDatabase(), { library: "django" });
  await orders.send("callback");

  await untilSaid(worker({ handler: { timeout_seconds: 3 } }), "a callback of that commit, may hang");

  writeFileSync(join(folder, "callback"), "");
  await expectHandled("callback");
});

itInRelease("a worker commits through a proxy for its driver's connection", async () => {
  const { orders, worker, expectHandled } = await newStage(await newMariadb(), { library: "pymysql" });
  await orders.send("tea");
  worker({ env: { TRACED: "1" } });
  await expectHandled("tea");
});

itInRelease("a job that crashes its worker becomes a dead letter, and the jobs beside it are done", async () => {
  const { orders, worker, failed, expectHandled } = await newStage(await newDatabase());
  const items = itemsOf(6, "tea");
  await orders.declare({ maxDeliveries: 3 });
  await orders.sendAll(asJobs(["crash", ...items]));
  const options = { queue: { max_deliveries: 3 }, handler: { concurrency: 4, lease_seconds: 3 } };

  for (let i = 0; i < 3; i++) expect(await worker(options).ended).toBe("SIGKILL");
  worker(options);

  await expectHandled(...items);
  // From the end of its last lease until the next receive, it is in no count.
  await expect.poll(async () => Object.keys(await failed()), LONG).toEqual(["crash"]);
});

itInRelease("a worker says that the relay has never run, and begins when it does", async () => {
  const { orders, worker, relay, callsOf, expectHandled } = await newStage(await newDatabase(), { hasRelay: false });
  await orders.send("tea");

  await untilSaid(worker(), "the relay has never run for this database: start `cairn relay`");

  expect(callsOf("deliveries")).toEqual([]);
  await relay();
  await expectHandled("tea");
});

itInRelease("the command says what is wrong with its arguments or the queue's settings, and exits with 1", async () => {
  const { start, worker } = await newStage(await newDatabase());
  const mistakes = {
    "there is no module missing": start(["-m", "cairn", "missing:app"]),
    "jobs has no cairn.App named orders": start(["-m", "cairn", "jobs:orders"]),
    "receipts has no handler": worker({ args: ["--queues", "orders,receipts"] }),
    "invalid-argument": worker({ queue: { partitions: -1 } }),
  };

  for (const [text, running] of Object.entries(mistakes)) {
    expect(await running.ended).toBe(1);
    expect(running.output()).toContain(text);
    expect(running.output()).not.toContain("Traceback");
  }
});

itInRelease("a worker that may neither declare nor commit with a receive still handles its jobs", async () => {
  const { orders, worker, intercept, callsOf, expectHandled } = await newStage(await newDatabase());
  intercept(({ step }) => ["orders", "next"].includes(step) && refusal(403, "forbidden"));
  await orders.sendAll(asJobs(["tea", "coffee"]));

  await untilSaid(worker(), "may not declare orders");

  await expectHandled("tea", "coffee");
  expect(callsOf("next")).toHaveLength(1);
});

itInRelease("a worker retries, rejects and finishes jobs on the service of the last release", async () => {
  const old: { startCairn: typeof startCairn } = await import(join(useRelease("5e856ea7"), "local/index.ts"));
  const service = await old.startCairn();
  onTestFinished(service.stop);
  const { orders, worker, failed, sent, expectHandled } = await newStage(await newDatabase(), { url: service.url });
  const done = ["answer", "later", "disconnect", "tea"];
  await orders.declare({ maxDeliveries: 2 });
  await orders.sendAll([...done, "fail", "reject"].map((body) => ({ body, key: body })));

  worker({ queue: { max_deliveries: 2 }, handler: { concurrency: 2, keep_results: true } });

  await expectHandled(...done);
  expect(await failed()).toEqual({ fail: expect.stringContaining("no paper"), reject: "no such item: 😀" });
  expect(sent("release").filter(({ reason }) => reason)).toMatchObject([{ delaySeconds: 1 }, { delaySeconds: 2 }]);
  expect(await orders.outcome("answer")).toMatchObject({ state: "done", value: { file: "/w==" } });
});
