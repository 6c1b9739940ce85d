/** The table of scenes, which every client must pass. `README.md` explains it. An item such as "a 2" is the job `a` in its attempt 2. */
import type { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "../../client/support/side-by-side.ts";
import { byDialect, isPostgres } from "../../client/support/sql/database.ts";
import { expectOk, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { delayedOn } from "../../support/steps/times.ts";
import type { Running } from "../cli/relay.ts";
import { isOfScene, type Settings, type Stage, said, until } from "./stage.ts";
import { type Step, steps } from "./steps.ts";

export interface Scene extends Settings {
  readonly name: string;
  /** It changes the whole server, so no other scene may run beside it. */
  readonly isAlone?: boolean;
  play(stage: Stage): Promise<void>;
}

const failures: readonly Scene[] = [
  {
    name: "an error undoes the handler's rows and sends, and the job runs again",
    async play({ send, start, jobs, expectCommitted }) {
      await send({ name: "a", attempts: 1, fail: "no milk" });
      await send({ name: "b", attempts: 1, sql: "select 1 from nowhere" });
      await send({ name: "c" });
      start();
      await expectCommitted("a 2", "b 2", "c 1");
      const failed = await Array.fromAsync(jobs.runs({ outcome: "failed" }));
      expect(Object.fromEntries(failed.map(({ key, reason }) => [key, reason]))).toEqual({
        a: expect.stringContaining("no milk"),
        b: expect.stringContaining("nowhere"),
      });
    },
  },
  {
    name: "the backoff grows with the attempts, after an error of the handler or of the commit",
    async play({ send, start, c, schema, counts, rows }) {
      await schema.refuseDuplicatesAtCommit("b 11");
      await schema.admin.query("insert into orders (item) values ('b 11')");
      await send({ name: "a", fail: "no milk" });
      await send({ name: "b" });
      const neighbour = idsOf(await take(c, "jobs", 1));
      for (let attempt = 1; attempt < 11; attempt++)
        expectOk(await c.release(idsOf(await take(c, "jobs", 2)), { delaySeconds: 0 }));
      expectOk(await c.release(neighbour, { countDelivery: false }));
      const startMs = Date.now();
      start();
      await until(counts).toEqual({ delayed: 2 });
      for (const atMs of Object.values(await delayedOn(c, "jobs"))) {
        // The delay is 1,024 s, less the jitter.
        expect(atMs).toBeGreaterThanOrEqual(startMs + 512_000);
        expect(atMs).toBeLessThanOrEqual(Date.now() + 1_024_000);
      }
      expect(await rows()).toEqual(["b 11"]);
    },
  },
  {
    name: "Reject fails the job at once",
    async play(stage) {
      await stage.send({ name: "a", reject: "no such item" });
      stage.start();
      await stage.expectCommitted();
      await expectFailed(stage, "a", 1, "no such item");
    },
  },
  {
    name: "RetryLater postpones the job, and uses up no attempt",
    maxDeliveries: 1,
    async play({ send, start, c, counts, rows, receipts }) {
      const { sequence } = await send({ name: "a", retryLater: 600 });
      const startMs = Date.now();
      const worker = start();
      await until(counts).toEqual({ delayed: 1 });
      const [atMs] = Object.values(await delayedOn(c, "jobs"));
      expect(atMs).toBeGreaterThanOrEqual(startMs + 600_000);
      expect(atMs).toBeLessThanOrEqual(Date.now() + 601_000);
      expectOk(await c.endDelays("jobs", [String(sequence)]));
      await until(() => startsOf(worker)).toEqual(["a 1", "a 1"]);
      await until(counts).toEqual({ delayed: 1 });
      expect([await rows(), await receipts()]).toEqual([[], []]);
    },
  },
  {
    name: "the last attempt leaves a dead letter with its error, even a long or odd one",
    maxDeliveries: 2,
    async play(stage) {
      await stage.send({ name: "a", fail: "no milk" });
      await stage.send({ name: "b", fail: `no sugar ${"😀".repeat(5_000)}` });
      await stage.send({ name: "c", fail: 'no tea \u0000 \ud800 %s {0} "' });
      stage.start();
      await stage.expectCommitted();
      await expectFailed(stage, "a", 2, "no milk");
      await expectFailed(stage, "b", 2, "no sugar");
      await expectFailed(stage, "c", 2, "no tea");
    },
  },
  {
    // MySQL can't defer a constraint, so a trigger refuses the commit record there.
    name: "a deferred constraint is a failure with its error",
    maxDeliveries: 1,
    async play(stage) {
      await stage.schema.refuseDuplicatesAtCommit("a 1");
      await stage.send({ name: "a", sql: "insert into orders (item) values ('a 1')" });
      await stage.send({ name: "b" });
      stage.start();
      await stage.expectCommitted("b 1");
      await expectFailed(stage, "a", 1, "duplicate key");
    },
  },
  {
    name: "a job keeps its rows, even if its handler rolls back or ignores a failed statement",
    async play({ send, start, counts, rows, expectCommitted }) {
      await send({ name: "a", attempts: 1, trySql: "rollback" });
      await send({ name: "b", attempts: 1, trySql: "select 1 from nowhere" });
      start();
      await until(counts).toEqual({});
      // The first attempt counts if the client has refused the statement, or if the transaction has survived it.
      const items = (await rows()).sort();
      expect(items).toEqual([expect.stringMatching(/^a /), expect.stringMatching(/^b /)]);
      await expectCommitted(...items);
    },
  },
  {
    name: "a timeout fails the attempt, and its handler commits nothing when it returns",
    maxDeliveries: 1,
    timeoutSeconds: 3,
    hasNoNeighbour: true,
    concurrency: 2,
    async play(stage) {
      await stage.send({ name: "a", wait: true });
      await stage.send({ name: "b" });
      const worker = stage.start();
      await expectFailed(stage, "a", 1, /time/i);
      stage.letGo("a");
      await said(worker, "continuing a 1");
      await stage.send({ name: "c" });
      await stage.expectCommitted("b 1", "c 1");
      expect(await worker.kill("SIGTERM")).toBe(0);
      await stage.expectCommitted("b 1", "c 1");
    },
  },
  {
    name: "a body that is no JSON fails at once and reaches no handler",
    async play(stage) {
      const contentType = "application/json";
      const bad = [{ key: "broken", body: '{"name":', contentType }];
      expectOk(await stage.c.enqueue("jobs", bad), 201);
      await stage.send({ name: "a" });
      const worker = stage.start();
      await stage.expectCommitted("a 1");
      for (const { key } of bad) await expectFailed(stage, key, 1, /./);
      expect(startsOf(worker)).toEqual(["a 1"]);
    },
  },
  {
    name: "a job that always breaks its own connection fails in the end",
    maxDeliveries: 1,
    // A client may run such a job alone before it blames it.
    hasNoNeighbour: true,
    async play(stage) {
      const sql = byDialect({
        postgres: "select pg_terminate_backend(pg_backend_pid())",
        mysql: "kill connection_id()",
      });
      const { sequence } = await stage.send({ name: "a", sql });
      await stage.send({ name: "b" });
      stage.start();
      // A client may give the job a longer delay each time.
      await until(() => stage.c.endDelays("jobs", [String(sequence)]).then(stage.counts)).toEqual({});
      await stage.expectCommitted("b 1");
      await expectFailed(stage, "a", 1, /./);
    },
  },
];

const results: readonly Scene[] = [
  {
    name: "a job with a key is remembered as done, with its handler's value if that fits",
    async play({ send, start, jobs, expectCommitted }) {
      const result = { id: 7, lines: ["Müller 😀", null, 0.5, true] };
      await send({ name: "a", result });
      await send({ name: "b" });
      await send({ name: "c", result: "x".repeat(20_000) });
      await send({ name: "d", result }, {});
      start();
      await expectCommitted("a 1", "b 1", "c 1", "d 1");
      expect(await jobs.outcome("a")).toEqual({ state: "done", value: result });
      for (const key of ["b", "c"]) {
        const { state, value } = await jobs.outcome(key);
        expect([state, value ?? undefined], key).toEqual(["done", undefined]);
      }
    },
  },
  {
    name: "a running job shows its progress, and nothing of its transaction",
    async play({ send, start, jobs, rows, receipts, letGo, expectCommitted }) {
      await send({ name: "a", progress: { page: 3 }, wait: true });
      start();
      await until(() => jobs.job("a")).toMatchObject({ state: "running", progress: { page: 3 } });
      expect([await rows(), await receipts()]).toEqual([[], []]);
      letGo("a");
      await expectCommitted("a 1");
    },
  },
  {
    name: "a handler outlasts its first lease",
    async play({ send, start, service, c, letGo, expectCommitted }) {
      await send({ name: "a", wait: true });
      await said(start(), "waiting a 1");
      const endsMs = async () =>
        expectOk(await c.leases("jobs")).leases.map((one) => Date.parse(String(one.leaseExpiresAt)));
      const firstEndMs = Math.max(...(await endsMs()));
      await until(async () => Math.min(...(await endsMs()))).toBeGreaterThan(firstEndMs + 1_000);
      await service.advanceTime(Math.max(0, (firstEndMs - Date.now()) / 1_000));
      letGo("a");
      await expectCommitted("a 1");
    },
  },
  {
    name: "any Unicode arrives in the handler, in its row and in the job that it sends",
    async play({ send, start, expectCommitted }) {
      const name = "Müller € 😀 中文 \u2028 é́ '\"\\ %s :a ? $1";
      await send({ name });
      start();
      await expectCommitted(`${name} 1`);
    },
  },
];

const order: readonly Scene[] = [
  {
    name: "two workers keep each group and its sends in order, although a job fails",
    concurrency: 3,
    async play({ send, startIdle, rows, receipts, expectCommitted }) {
      await Promise.all([startIdle(), startIdle()]);
      const groups = ["a", "b", "c"];
      const itemsOf = (group: string) => [0, 1, 2, 3, 4, 5].map((i) => `${group}${i} ${i === 2 ? 2 : 1}`);
      for (let i = 0; i < 6; i++) {
        const fault = i === 2 && { attempts: 1, fail: "no milk" };
        for (const group of groups) await send({ name: group + i, ...fault }, { group });
      }
      await expectCommitted(...groups.flatMap(itemsOf));
      for (const items of [await rows(), await receipts()]) {
        expect(Object.groupBy(items, (item) => item.charAt(0))).toEqual(
          Object.fromEntries(groups.map((group) => [group, itemsOf(group)])),
        );
      }
    },
  },
  {
    name: "a worker runs as many handlers as its concurrency, and takes no further job",
    concurrency: 3,
    async play({ send, start, counts, letGo, expectCommitted }) {
      for (const name of "abcd") await send({ name, wait: true });
      const worker = start();
      for (const name of "abc") await said(worker, `waiting ${name} 1`);
      expect(await counts()).toEqual({ leased: 3, available: 1 });
      letGo("b");
      await said(worker, "waiting d 1");
      for (const name of "acd") letGo(name);
      await expectCommitted("a 1", "b 1", "c 1", "d 1");
    },
  },
];

/** Each job has one attempt, which the outage must not use up. */
const outages: readonly Scene[] = [
  ...(["Cairn", "the database"] as const).flatMap((what): Scene[] => {
    const gateOf = (stage: Stage) => (what === "Cairn" ? stage.toCairn : stage.toDatabase);
    return [
      {
        name: `${what} is down while the worker waits for jobs`,
        async play(stage) {
          const gate = gateOf(stage);
          await stage.startIdle();
          gate.close();
          // The service must have seen the end of a wait, or it would lease a job to nobody.
          if (what === "Cairn") await until(() => gate.refusals).toBeGreaterThan(0);
          for (const name of "abc") await stage.send({ name });
          await until(() => gate.refusals).toBeGreaterThan(2);
          gate.open();
          await stage.expectCommitted("a 1", "b 1", "c 1");
        },
      },
      {
        name: `${what} goes down while a handler runs`,
        async play(stage) {
          const gate = gateOf(stage);
          await stage.send({ name: "a", wait: true });
          await stage.send({ name: "b" });
          await said(stage.start(), "waiting a 1");
          gate.close();
          stage.letGo("a");
          await until(() => gate.refusals).toBeGreaterThan(2);
          gate.open();
          await stage.expectCommitted("a 1", "b 1");
        },
      },
    ];
  }),
  {
    name: "the database is read-only",
    isAlone: !isPostgres,
    async play({ send, startIdle, schema, toDatabase, expectCommitted }) {
      await startIdle();
      const undo = await schema.refuseWrites();
      const before = toDatabase.sent.length;
      for (const name of "abc") await send({ name });
      await until(() => toDatabase.sent.slice(before).match(/insert into/gi)?.length ?? 0).toBeGreaterThan(3);
      await undo();
      // In PostgreSQL, the change applies only to new connections.
      if (isPostgres) await schema.endConnections();
      await expectCommitted("a 1", "b 1", "c 1");
    },
  } satisfies Scene,
  {
    name: "the database has closed the idle connections",
    concurrency: 3,
    async play({ send, start, schema, letGo, expectCommitted }) {
      for (const name of "abc") await send({ name, wait: true });
      const worker = start();
      for (const name of "abc") await said(worker, `waiting ${name} 1`);
      for (const name of "abc") letGo(name);
      await expectCommitted("a 1", "b 1", "c 1");
      await schema.endConnections();
      for (const name of "def") await send({ name });
      await expectCommitted("a 1", "b 1", "c 1", "d 1", "e 1", "f 1");
    },
  } satisfies Scene,
  ...(["request", "answer"] as const).map(
    (what): Scene => ({
      name: `a connection breaks and loses the ${what} of each step after the receive`,
      hasNoNeighbour: true,
      async play(stage) {
        await stage.startIdle();
        const items: string[] = [];
        for (const [i, step] of Object.values<Step>(steps).slice(1).entries()) {
          // A name such as "commit" would spring the trap in the handler's own statement.
          const name = `step ${i}`;
          const [gate, pattern] = step.on(stage);
          const swallowed = gate.swallow(what, pattern);
          await stage.send({ name });
          await swallowed;
          gate.close();
          gate.open();
          // The worker's only handler takes this job when it has reacted to the break. A recovery before that would hide a mistake.
          await stage.send({ name: `after ${name}` });
          await until(async () => (await stage.jobs.job(`after ${name}`))?.state).toBe("done");
          items.push(`${name} 1`, `after ${name} 1`);
          await until(async () => (await stage.rows()).sort()).toEqual(items.toSorted());
          // A worker may leave a branch to the relay once its rows are committed, but the job must not return.
          await until(stage.counts).toBeOneOf([{}, { held: 1 }]);
          await stage.giveUpOnWorker();
          await stage.expectCommitted(...items);
          expect(await stage.jobs.job(name)).toMatchObject({ state: "done" });
        }
      },
    }),
  ),
].map((scene) => ({ ...scene, maxDeliveries: 1 }));

const cancels: readonly Scene[] = [
  {
    name: "a handler sees that its job is cancelled, and commits nothing",
    async play({ send, start, jobs, letGo, expectCommitted }) {
      await send({ name: "a", wait: true });
      await send({ name: "b" });
      const worker = start();
      await said(worker, "waiting a 1");
      expect(await jobs.cancelJob("a")).toBe("cancelled");
      await said(worker, "cancelled a 1");
      letGo("a");
      await expectCommitted("b 1");
      await until(() => jobs.job("a")).toMatchObject({ state: "cancelled" });
    },
  },
  {
    name: "a handler that ends before it can see the cancel commits nothing, and its job is no dead letter",
    maxDeliveries: 1,
    concurrency: 2,
    async play({ send, start, jobs, letGo, expectCommitted }) {
      await send({ name: "a", wait: true });
      await send({ name: "b", wait: true, fail: "no milk" });
      const worker = start();
      for (const name of "ab") {
        await said(worker, `waiting ${name} 1`);
        expect(await jobs.cancelJob(name)).toBe("cancelled");
        letGo(name);
        await until(() => jobs.job(name)).toMatchObject({ state: "cancelled" });
      }
      await expectCommitted();
    },
  },
];

const stops: readonly Scene[] = [
  {
    name: "after SIGTERM, a worker finishes its running jobs, takes no other, and exits with 0",
    concurrency: 2,
    async play({ send, start, stop, jobs, counts, letGo, expectCommitted }) {
      for (const name of "abc") await send({ name, wait: true });
      const worker = start();
      for (const name of "ab") await said(worker, `waiting ${name} 1`);
      await stop(worker);
      for (const name of "ab") letGo(name);
      expect(await worker.ended).toBe(0);
      expect(await counts()).toEqual({ available: 1 });
      expect(await jobs.job("c")).toMatchObject({ state: "waiting" });
      letGo("c");
      start();
      await expectCommitted("a 1", "b 1", "c 1");
    },
  },
  {
    name: "a job that arrives while an idle worker stops is done, or keeps its attempt",
    maxDeliveries: 1,
    concurrency: 2,
    async play({ send, startIdle, stop, jobs }) {
      const worker = await startIdle();
      await Promise.all([stop(worker), send({ name: "a" })]);
      expect(await worker.ended).toBe(0);
      expect(["waiting", "done"]).toContain((await jobs.job("a"))?.state);
    },
  },
];

const freezes: readonly Scene[] = [
  {
    name: "a worker that wakes after another has done its job commits nothing",
    async play({ send, start, rows, letGo, giveUpOnWorker, expectCommitted }) {
      await send({ name: "a", attempts: 1, wait: true });
      const frozen = start();
      for (const name of ["a", "healthy neighbour"]) await said(frozen, `waiting ${name} 1`);
      void frozen.kill("SIGSTOP");
      await giveUpOnWorker();
      const other = start();
      await until(rows).toEqual(["a 2"]);
      expect(await other.kill("SIGTERM")).toBe(0);
      letGo("a");
      void frozen.kill("SIGCONT");
      await send({ name: "b" });
      await expectCommitted("a 2", "b 1");
    },
  },
  {
    name: "a worker that wakes after the relay has rolled its branch back commits nothing",
    async play(stage) {
      const wake = await freezeAt(stage, steps.prepare);
      await stage.giveUpOnWorker();
      expect(await stage.counts()).toEqual({ available: 1 });
      wake();
      await stage.expectCommitted("a 2");
    },
  },
  {
    name: "a worker that wakes after the relay has committed its branch goes on",
    async play(stage) {
      const wake = await freezeAt(stage, steps.commit);
      await stage.giveUpOnWorker();
      await stage.expectCommitted("a 1");
      wake();
      await stage.send({ name: "b" });
      await stage.expectCommitted("a 1", "b 1");
    },
  },
];

const copies: readonly Scene[] = ["starts on", "finds itself on"].map((when) => ({
  name: `a worker that ${when} a copy of the database says so, and runs no job until the relay resumes`,
  maxDeliveries: 1,
  async play({ send, start, startIdle, schema, relay, counts, rows, receipts, expectCommitted }) {
    const running = when === "starts on" ? undefined : await startIdle();
    // That is what a copy looks like after the original's next recovery.
    await schema.admin.query("update cairn_databases set turn = -10");
    const worker = running ?? start();
    // A running worker is never idle from now on, and must notice the copy nevertheless.
    const sql = byDialect({ postgres: "select pg_sleep(0.5)", mysql: "do sleep(0.5)" });
    const backlog: string[] = [];
    await until(async () => {
      while (running && backlog.length < startsOf(worker).length + 3) {
        await send({ name: `b${backlog.length}`, sql });
        backlog.push(`b${backlog.length} 1`);
      }
      return worker.output();
    }).toContain("copy");
    await send({ name: "a" });
    await sleep(3_000);
    expect(startsOf(worker)).not.toContain("a 1");
    if (running === undefined) expect(worker.output()).not.toContain("started");
    await relay.takeAsOwn();
    if (running === undefined) return expectCommitted("a 1");
    await until(counts).toEqual({});
    expect((await rows()).sort()).toEqual([...backlog, "a 1"].sort());
    // The resume has set aside what the copy had sent before.
    await until(receipts).toContain("a 1");
  },
}));

const kills: readonly Scene[] = Object.values<Step>(steps).map((step) => ({
  name: `a job has one row, one receipt and its result if the worker is killed after ${step.name}`,
  async play(stage) {
    const [gate, pattern] = step.on(stage);
    const victim = await stage.startIdle();
    // The trap needs a new receive, which finds the job. The service must have seen the end of the one that waits.
    if (step === steps.receive) {
      gate.close();
      await until(() => gate.refusals).toBeGreaterThan(0);
    }
    const swallowed = gate.swallow("answer", pattern);
    await stage.send({ name: "a", result: 7 });
    gate.open();
    await swallowed;
    expect(await victim.kill()).toBe("SIGKILL");
    expect([await stage.counts(), await stage.rows()]).toEqual([step.counts, step.isCommitted ? ["a 1"] : []]);
    await until(stage.schema.activity).toEqual([]);

    await stage.giveUpOnWorker();
    if (!step.isCommitted) stage.start();

    await stage.expectCommitted(step.isCommitted ? "a 1" : "a 2");
    expect(await stage.jobs.outcome("a")).toEqual({ state: "done", value: 7 });
  },
}));

export const scenes: readonly Scene[] = Object.entries({
  ...{ failures, results, order, outages, cancels, stops, freezes, copies, kills },
}).flatMap(([kind, some]) => some.map((scene) => ({ ...scene, name: `${kind}: ${scene.name}` })));

const startsOf = (worker: Running): string[] => (worker.output().match(/(?<=^started ).*/gm) ?? []).filter(isOfScene);

const expectFailed = ({ jobs }: Stage, key: string, attempts: number, error: string | RegExp): Promise<void> =>
  until(() => jobs.job(key)).toMatchObject({ state: "failed", attempts, error: expect.stringMatching(error) });

/**
 * Sends the job `a`, freezes a new worker while the request of this step is on its way, and returns a function that wakes it.
 *
 * SIGSTOP wakes one thread, and the others run on until that one has got a core. So the gate also keeps the step's answer back.
 */
async function freezeAt(stage: Stage, step: Step): Promise<() => void> {
  const worker = await stage.startIdle();
  const [gate, pattern] = step.on(stage);
  let waiting: Socket | undefined;
  void gate.swallow("request", {
    test(request, connection) {
      if (waiting === undefined && pattern.test(request, connection)) {
        void worker.kill("SIGSTOP");
        waiting = connection;
        waiting.cork();
      }
      return false;
    },
  });
  await stage.send({ name: "a" });
  await until(async () => [waiting !== undefined, await stage.counts(), await stage.rows()]).toEqual([
    true,
    step.counts,
    step.isCommitted ? ["a 1"] : [],
  ]);
  return () => {
    void worker.kill("SIGCONT");
    waiting?.uncork();
  };
}
