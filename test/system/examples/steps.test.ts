// tags: nightly
import { execFile, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { promisify } from "node:util";
import { beforeAll, expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { nextStep, type Steps } from "../../../examples/steps/replay.ts";
import { type Tx, workflowTables } from "../../../examples/steps/runs.ts";
import { type Job, workflow } from "../../../examples/steps/workflow.ts";
import { usePostgres } from "../../support/postgres.ts";
import { useService } from "../../support/service.ts";

const service = useService();
const postgres = usePostgres();
const HOUR_SECONDS = 3_600;

beforeAll(async () => {
  for (const table of [...workflowTables, "create table effects (n serial, queue text, text text)"])
    await postgres.pool.query(table);
});

/** Starts the run "a", whose last step notes what `define` returns. */
async function started(define: (steps: Steps, input: string) => Promise<unknown>) {
  const cairn = new Cairn({ url: service.baseUrl });
  const db = await withPostgres(cairn, postgres.pool, { schema: "cairn" });
  onTestFinished(() => db.stop({ withinMs: 1_000 }));
  const queue = await cairn.queue<Job>(randomUUID()).declare();
  const flow = workflow<string>(db, queue.name, async (input, steps) => {
    const values = [queue.name, String(await define(steps, input))];
    await steps.transaction(
      "note",
      async (tx) => void (await tx.query("insert into effects (queue, text) values ($1, $2)", values)),
    );
  });
  await db.transaction((tx) => flow.start(tx, "a", "coffee"));
  const rows = async (text: string) => (await postgres.pool.query(text, [queue.name])).rows;
  const timers = () => Array.fromAsync(queue.timers());
  const idle = () => expect.poll(() => queue.stats()).toMatchObject({ available: 0, leased: 0, held: 0 });
  return {
    db,
    queue,
    flow,
    timers,
    idle,
    consume: () => db.consumeLong(queue, flow.handler, { waitSeconds: 1, concurrency: 2 }),
    async waiting() {
      await expect.poll(timers).toHaveLength(1);
      await idle();
    },
    async fireTimer() {
      for (const { key, message } of await timers()) await queue.schedule(key, message.body as Job, { inSeconds: 0 });
    },
    /** Waits until the run has left nothing behind. */
    async effects() {
      await expect.poll(() => rows("select id from workflow_runs where queue = $1")).toEqual([]);
      await expect.poll(timers).toEqual([]);
      await idle();
      return (await rows("select text from effects where queue = $1 order by n")).map(({ text }) => text);
    },
  };
}

const untilBlocked = () =>
  expect.poll(async () => (await postgres.pool.query("select from pg_locks where not granted")).rowCount).toBe(1);

it("the example ships one order, and lets the other expire", async () => {
  const program = `${import.meta.dirname}/../../../examples/steps/orders.ts`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--conditions=cairn-source", program]);

  expect(stdout.trim().split("\n").toSorted()).toEqual([
    "Your coffee for 4 euros is in parcel 7.",
    "Your order of tea has expired.",
  ]);
});

it("after a killed worker, a call is repeated with the same key, and each transaction commits once", async () => {
  const { queue, effects } = await started(async () => {});
  const workerThatDiesIn = (step: string) => {
    const given = [`${import.meta.dirname}/steps-worker.ts`, service.baseUrl, postgres.url, queue.name, step];
    const child = spawn(process.execPath, given, { stdio: "inherit" });
    onTestFinished(() => void child.kill("SIGKILL"));
    return child;
  };
  for (const step of ["charge", "book"]) expect(await once(workerThatDiesIn(step), "exit")).toEqual([null, "SIGKILL"]);
  workerThatDiesIn("no step");

  const all = await effects();
  const charges = all.slice(1, -1);
  expect([all[0], ...new Set(charges), all.at(-1)]).toEqual([
    "reserve coffee",
    expect.stringMatching(/^charge .+:charge$/),
    "book charge",
  ]);
  expect(charges.length).toBeGreaterThan(1);
});

it("a sleep is a timer that no event ends or moves, and an early event is kept", async () => {
  const beforeMs = Date.now();
  const run = await started(async (steps) => {
    await steps.sleep("paid", HOUR_SECONDS);
    return steps.waitFor("paid", HOUR_SECONDS);
  });
  run.consume();
  await run.waiting();
  const timers = await run.timers();
  expect(timers[0]?.dueAt.getTime()).toBeGreaterThanOrEqual(beforeMs + HOUR_SECONDS * 1_000);

  await run.db.transaction((tx) => run.flow.sendEvent(tx, "a", "paid", "early"));
  await run.idle();
  expect(await run.timers()).toEqual(timers);
  await run.fireTimer();
  expect(await run.effects()).toEqual(["early"]);
});

it("an event wins over a timeout that fires before the event commits", async () => {
  const run = await started((steps) => steps.waitFor("paid", HOUR_SECONDS));
  run.consume();
  await run.waiting();
  const commit = Promise.withResolvers<void>();
  const sent = Promise.withResolvers<boolean>();
  const committed = run.db.transaction(async (tx) => {
    sent.resolve(await run.flow.sendEvent(tx, "a", "paid", "in time"));
    await commit.promise;
  });
  expect(await sent.promise).toBe(true);
  await run.fireTimer();
  await untilBlocked();
  commit.resolve();
  await committed;

  expect(await run.effects()).toEqual(["in time"]);
});

it("an event that comes while its timeout commits is refused", async () => {
  const run = await started((steps) => steps.waitFor("paid", HOUR_SECONDS));
  const timedOut = Promise.withResolvers<void>();
  const commit = Promise.withResolvers<void>();
  run.db.consumeLong(
    run.queue,
    async (message) => {
      const lastStep = await run.flow.handler(message);
      return async (tx: Tx) => {
        await lastStep(tx);
        if (message.body.due === undefined) return;
        timedOut.resolve();
        await commit.promise;
      };
    },
    { waitSeconds: 1 },
  );
  await run.waiting();
  await run.fireTimer();
  await timedOut.promise;
  const sent = run.db.transaction((tx) => run.flow.sendEvent(tx, "a", "paid", "late"));
  await untilBlocked();
  commit.resolve();

  expect(await sent).toBe(false);
  expect(await run.effects()).toEqual(["undefined"]);
});

it("the running step of a cancelled run doesn't reach the next run with its id", async () => {
  const called = Promise.withResolvers<void>();
  const answer = Promise.withResolvers<void>();
  const { db, flow, consume, effects } = await started((steps, input) =>
    steps.call("slow", async () => {
      called.resolve();
      await answer.promise;
      return input;
    }),
  );
  consume();
  await called.promise;
  expect(await db.transaction((tx) => flow.start(tx, "a", "milk"))).toBe(false);
  expect(await db.transaction((tx) => flow.cancel(tx, "a"))).toBe(true);
  expect(await db.transaction((tx) => flow.start(tx, "a", "tea"))).toBe(true);
  answer.resolve();

  expect(await effects()).toEqual(["tea"]);
});

it("parallel steps and a repeated name are refused", async () => {
  const parallel = (steps: Steps) => Promise.all([steps.sleep("a", 1), steps.sleep("b", 1)]);
  const repeated = (steps: Steps) => steps.sleep("a", 1).then(() => steps.sleep("a", 1));

  await expect(nextStep(parallel, new Map())).rejects.toThrow("beside another step");
  await expect(nextStep(repeated, new Map([["step:a", undefined]]))).rejects.toThrow("used twice");
});
