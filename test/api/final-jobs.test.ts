/** What becomes of a cohort's final job after it was sent: its retry, and the sends that forward its headers. */
import { describe, expect, it } from "vitest";
import type { MessageInput } from "../../client/src/api.ts";
import { fireTimers } from "../../shared/broker/timers/job.ts";
import { cohortIdOf } from "../../shared/records/cohort.ts";
import { cohortKey } from "../../shared/records/keys.ts";
import { remove } from "../../shared/records/write.ts";
import { useInProcessService } from "../support/in-process.ts";
import { newXid } from "../support/names.ts";
import { type Cohort, jobOn, newCohort } from "../support/steps/cohorts.ts";
import {
  begin,
  browseAll,
  consume,
  drain,
  endAndPrepare,
  expectOk,
  newQueue,
  newSession,
  take,
} from "../support/steps/moves.ts";
import { idsOf } from "../support/steps/outcomes.ts";
import { timersOn } from "../support/steps/timers.ts";
import { holdCalls } from "../support/tables/held-calls.ts";

const service = useInProcessService();

const DAY_MS = 86_400_000;

const fireAfter = async (ms: number): Promise<void> => {
  service.wait(ms);
  await fireTimers(jobOn(service));
};

/** Lets the cohort's timers fire, and rejects their final jobs. */
async function failFinalJobs(t: Pick<Cohort, "c" | "final">, count = 1): Promise<void> {
  await fireAfter(60_000);
  const ids = idsOf(await take(t.c, t.final, count));
  expect(ids).toHaveLength(count);
  expectOk(await t.c.reject(ids));
}

/** A cohort with these ends, whose final job has failed into the queue `failedFinals`. */
async function withFailedFinalJob({ done = 0, failed = 0, pending = 0 }, timer: object = {}) {
  const t = await newCohort(service);
  const failedFinals = await newQueue(t.c);
  const own = { ...t, final: await newQueue(t.c, [], { deadLetterQueue: failedFinals }) };
  const timers = timersOn(t.c, own.final);
  await t.send(done + failed + pending);
  if (failed > 0) await t.reject(failed);
  if (done > 0) await consume(t.c, t.queue, done);
  expectOk(await timers.set(t.id, { afterCohort: t.id, ...timer }));
  await failFinalJobs(own);
  return {
    ...{ ...own, timers, failedFinals },
    retry: async (to?: string) => expectOk(await t.c.redrive(failedFinals, to)),
    async reports(queue = own.final): Promise<unknown[]> {
      await fireAfter(60_000);
      return (await drain(t.c, queue)).map(({ headers }) => JSON.parse(String(headers?.["cairn-cohort"])));
    },
  };
}

const forget = async (): Promise<void> => {
  await (await service.process("one")).runSchedule();
  service.wait(8 * DAY_MS);
};

describe("a retried final job", () => {
  it("waits for the retried jobs, and comes once, with the present counts, its id and its fields", async () => {
    const message = { body: "report", headers: { own: 1 }, tenant: "acme" };
    const t = await withFailedFinalJob({ done: 1, failed: 2 }, { message });
    const [{ messageId } = {}] = await browseAll(t.c, t.failedFinals);
    expectOk(await t.c.redrive(t.dead));
    expect(await t.retry()).toEqual({ redriven: 1, left: 0, more: false });
    expect(await t.reports()).toEqual([]);
    expect(expectOk(await t.timers.get(t.id))).toMatchObject({ afterCohort: t.id, message });
    await consume(t.c, t.queue, 2);
    await fireAfter(60_000);
    expect(await browseAll(t.c, t.final)).toMatchObject([{ ...message, messageId }]);
    expect(await t.reports()).toEqual(t.report({ done: 3 }));
    expect([await t.reports(), await browseAll(t.c, t.failedFinals)]).toEqual([[], []]);
  });

  it("waits for jobs that are retried a moment after it", async () => {
    const t = await withFailedFinalJob({ failed: 1 });
    await t.retry();
    await fireAfter(0);
    expectOk(await t.c.redrive(t.dead));
    await consume(t.c, t.queue);
    expect(await t.reports()).toEqual(t.report({ done: 1 }));
  });

  it("that had timed out waits for the pending jobs, and for a prepared send", async () => {
    const t = await withFailedFinalJob({ pending: 1 }, { timeoutSeconds: 1 });
    const xid = newXid();
    expectOk(await t.c.prepare(xid, { enqueue: [{ queue: t.queue, messages: t.members(1) }] }));
    await consume(t.c, t.queue);
    await t.retry();
    expect(await t.reports()).toEqual([]);
    expectOk(await t.c.commit(xid));
    await consume(t.c, t.queue);
    expect(await t.reports()).toEqual(t.report({ done: 2 }));
  });

  it.each([
    ["no job has failed", { done: 1 }, {}],
    ["it has a key", { failed: 1 }, { key: "report" }],
  ])("returns at once if its cohort has ended, and %s", async (_, ends, fields) => {
    const t = await withFailedFinalJob(ends, { message: { body: "report", ...fields } });
    await t.retry();
    expect(await browseAll(t.c, t.final)).toMatchObject([fields]);
    expect(await t.reports()).toEqual(t.report(ends));
  });

  describe("without failed or pending jobs keeps its place in its group", () => {
    const inOrder = [{ body: "packed" }, { body: "shipped" }];
    const withLaterJob = async () => {
      const t = await withFailedFinalJob({ done: 1 }, { message: { body: "packed", group: "order-1" } });
      expectOk(await t.c.enqueue(t.final, [{ body: "shipped", group: "order-1" }]), 201);
      expectOk(await t.c.reject(idsOf(await take(t.c, t.final))));
      return t;
    };

    it("if another redrive disturbs the look at its cohort", async () => {
      const t = await withLaterJob();
      // The cleanup lets the cohort's head expire, so each redrive renews it.
      await (await service.process("one")).runSchedule();
      const redrives: (() => Promise<unknown>)[] = [];
      for (const name of ["first", "second"]) {
        const process = await service.process(name);
        const calls = holdCalls(process, ({ input }) => (JSON.stringify(input).includes("TPL#0") ? "look" : undefined));
        const answer = process.client.redrive(t.failedFinals);
        await calls.held("look");
        redrives.push(async () => {
          calls.release("look");
          expectOk(await answer);
        });
      }
      for (const finish of redrives) await finish();
      expect(await browseAll(t.c, t.final)).toMatchObject(inOrder);
    });

    it("if a job has joined its cohort too late", async () => {
      const t = await withLaterJob();
      await t.send(1);
      await t.retry();
      expect(await browseAll(t.c, t.final)).toMatchObject(inOrder);
    });
  });

  it("waits on the queue that the redrive names, and stays if its own is deleted", async () => {
    const t = await withFailedFinalJob({ failed: 1 });
    await t.c.deleteQueue(t.final);
    expect(await t.retry()).toMatchObject({ redriven: 0, left: 1 });
    const other = await newQueue(t.c);
    expectOk(await t.c.redrive(t.dead));
    await t.retry(other);
    await consume(t.c, t.queue);
    expect(await t.reports(other)).toEqual(t.report({ done: 1 }));
  });

  it("replaces no other timer, and leaves the ordinary jobs of its queue in order", async () => {
    const t = await withFailedFinalJob({ failed: 1 });
    expectOk(await t.c.enqueue(t.final, [{ body: "a" }, { body: "b" }]), 201);
    for (const key of [t.id, "third"]) expectOk(await t.timers.set(key, { afterCohort: t.id }));
    await failFinalJobs(t, 4);
    expectOk(await t.timers.set("third", { inSeconds: 0, message: { body: "ordinary" } }));
    expect(await t.retry()).toMatchObject({ redriven: 5, left: 0 });
    expect(await t.timers.fired()).toEqual(["a", "b"]);
    await fireAfter(60_000);
    expect((await t.timers.fired()).toSorted()).toEqual([t.id, t.id, "ordinary", "third"]);
  });

  it("doesn't take a forgotten cohort for a success, however often it is retried", async () => {
    const t = await withFailedFinalJob({ done: 1, failed: 2 });
    await forget();
    const [{ sequence } = {}] = await browseAll(t.c, t.dead);
    expectOk(await t.c.call("POST", `/queues/${t.dead}/redrive`, { body: { sequences: [sequence] } }));
    await consume(t.c, t.queue);
    await t.retry();
    await failFinalJobs(t);
    await t.retry();
    await failFinalJobs(t);
    expect(await t.counts()).toMatchObject({ total: 3, done: 2, failed: 1 });
    await forget();
    await t.retry();
    await failFinalJobs(t);
    expect(await t.counts()).toMatchObject({ total: 3, done: 2, failed: 1 });
    expectOk(await t.c.redrive(t.dead));
    await t.retry();
    await consume(t.c, t.queue);
    expect(await t.reports()).toEqual(t.report({ done: 3 }));
  });

  it("gets the counts of a cohort whose head the table has deleted", async () => {
    const t = await withFailedFinalJob({ done: 1, failed: 1, pending: 1 }, { timeoutSeconds: 1 });
    await consume(t.c, t.queue);
    await forget();
    await service.store().commit([remove(cohortKey(cohortIdOf(t.id)))]);
    expectOk(await t.c.redrive(t.dead));
    await t.retry();
    await consume(t.c, t.queue);
    expect(await t.reports()).toEqual(t.report({ done: 2, failed: 1 }));
  });
});

describe("the header of a final job is dropped", () => {
  const counts = { id: "invented", total: 1, pending: 0, done: 1, failed: 0, removed: 0, timedOut: false };
  const forwarded: MessageInput = { body: "forwarded", headers: { own: 1, "cairn-cohort": JSON.stringify(counts) } };
  const workOf = ({ queue }: Cohort) => ({ enqueue: [{ queue, messages: [forwarded] }] });

  it.each<[string, (t: Cohort) => Promise<unknown>]>([
    ["a send", (t) => t.c.enqueue(t.queue, [forwarded])],
    ["a transient send", (t) => t.c.enqueue(t.queue, [{ ...forwarded, deliveryMode: "transient" }])],
    ["a command of a session", async (t) => (await newSession(t.c)).later.enqueue(t.queue, [forwarded])],
    ["a commit in one phase", (t) => t.c.commit(newXid(), { onePhase: true, ...workOf(t) })],
    ["a prepare", async (t, xid = newXid()) => t.c.prepare(xid, workOf(t)).then(() => t.c.commit(xid))],
    [
      "a send in a branch",
      async (t, xid = newXid()) => {
        const session = await newSession(t.c);
        await (await begin(session, xid)).enqueue(t.queue, [forwarded]);
        await endAndPrepare(session, xid);
        await t.c.commit(xid);
      },
    ],
    ["a timer", (t) => timersOn(t.c, t.queue).set("k", { inSeconds: 0, message: forwarded })],
    [
      "a publish, which an exchange still routes by it",
      async (t) => {
        expectOk(await t.c.declareExchange(t.id, { type: "headers" }), 201);
        await t.c.bind(t.id, { queue: t.queue, arguments: { "cairn-cohort": null } });
        await t.c.publish(t.id, [forwarded]);
      },
    ],
  ])("from %s", async (_, send) => {
    const t = await newCohort(service);
    await send(t);
    await (await service.process("one")).runWorker();
    await fireAfter(1_000);
    const messages = await drain(t.c, t.queue);
    expect(messages).toMatchObject([{ body: "forwarded", headers: { own: 1 } }]);
    expect(messages[0]?.headers).not.toHaveProperty("cairn-cohort");
  });

  it("for the counts of its own cohort, from another final job", async () => {
    const t = await newCohort(service);
    await t.wait({ message: forwarded });
    expect(await t.reports()).toEqual(t.report({}));
  });
});
