/**
 * The rules for a job, which hold in Node and in Python. Each scenario runs with both workers, and its name begins with the number
 * of its rule. A scenario for one language says why the other differs.
 *
 * These differences have no scenario:
 * - A Node consumer stops taking jobs when 100 handlers hang, and a Python worker when as many hang as it has threads. A promise keeps
 *   only memory, so one job that hangs in each attempt need not end a Node application.
 * - If a drain ends a handler that is past its time limit, only Python counts that attempt. There, the hang may be why the worker stops.
 * - After a failed commit, only Node applies a handler's lower limit. Python leaves such a branch to the relay, which knows the queue's.
 * - Crons in Node may overlap, and outlive their code, because they are timers that the program sets itself.
 * - The Node client installs no signal handler, because it is a library. `cairn-worker` is a program.
 *
 * A few scenarios give a worker some time to do what it must not. A slow machine can make those miss a fault, but can't make them fail.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "../../client/support/side-by-side.ts";
import { untilSaid } from "../cli/relay.ts";
import { type Act, type Failure, type Language, PATIENT, type Stage } from "./stage.ts";

interface Scenario {
  readonly name: string;
  readonly only?: { readonly language: Language; readonly because: string };
  /** What the two workers do differently in it, and why. */
  readonly differs?: string;
  /** It waits for a default of many seconds, so only the release run has it. */
  readonly isSlow?: true;
  play(stage: Stage): Promise<void>;
}

const DONE = { state: "done" };
const FAILED = { state: "failed" };
const FAIL: Act = { throw: { error: "no paper" } };
const write = (item: string): Act => ({ sql: `insert into items values ('${item}')` });
const never = () => new Promise<undefined>(() => {});
const latch = () => Promise.withResolvers<undefined>();
const first = (act: Act) => (_: unknown, count: number) => (count === 1 ? act : undefined);

const conflict = ({ isPostgres }: Stage): Act => ({
  sql: isPostgres
    ? "do $$ begin raise exception using errcode = '40P01'; end $$"
    : "signal sqlstate '40001' set mysql_errno = 1213, message_text = 'Deadlock found'",
});

const wrapped = (what: string, wrap: (failure: Failure) => Failure) => ({
  name: `12: Reject and RetryLater count inside ${what}`,
  async play({ jobs, send, worker, until, runsOf }: Stage) {
    await jobs.declare();
    await send("rejected", () => ({ throw: wrap({ reject: "no such item" }) }));
    await send("postponed", first({ throw: wrap({ retryLater: 0 }) }));
    worker();

    await until("rejected", { ...FAILED, attempts: 1, error: expect.stringContaining("no such item") });
    await until("postponed", DONE);
    expect(runsOf("postponed").map(({ attempt }) => attempt)).toEqual([1, 1]);
  },
});

export const scenarios: readonly Scenario[] = [
  {
    name: "1: a handler without a transaction keeps its job after its time limit, and its late return counts",
    async play({ jobs, send, worker, until, runsOf }) {
      await jobs.declare();
      await send("newsletter", () => sleep(2_500, undefined));
      worker({ kind: "plain", concurrency: 2, timeoutSeconds: 1 });

      await until("newsletter", DONE);
      expect(runsOf("newsletter")).toHaveLength(1);
    },
  },
  ...(["plain", "transaction"] as const).map((kind) => ({
    name: `1: a job whose lease is lost doesn't start beside its ${kind} handler`,
    async play({ jobs, send, worker, until, untilRun, runsOf, advanceTime }: Stage) {
      const held = latch();
      await jobs.declare();
      await send("export", (_, count) => (count === 1 ? held.promise : undefined));
      worker({ kind, concurrency: 3 });
      await untilRun("export");

      await advanceTime(60);
      await send("neighbour");
      await sleep(2_000);
      held.resolve(undefined);

      await until("export", DONE);
      await until("neighbour", DONE);
      expect(runsOf("export").filter(({ beside }) => beside.has("export"))).toEqual([]);
    },
  })),
  {
    name: "1: a handler without a transaction finishes at a deployment",
    isSlow: true,
    async play({ jobs, send, worker, until, untilRun, runsOf }) {
      const held = latch();
      await jobs.declare();
      await send("newsletter", () => held.promise);
      const old = worker({ kind: "plain" });
      await untilRun("newsletter");

      const ended = old.kill("SIGTERM");
      worker({ kind: "plain" });
      await sleep(33_000);
      held.resolve(undefined);

      expect(await ended).toBe(0);
      await until("newsletter", DONE);
      expect(runsOf("newsletter")).toHaveLength(1);
    },
  },
  {
    name: "1: the user's limit ends a drain, and the job returns without losing an attempt",
    async play({ jobs, send, worker, until, untilRun, runsOf, advanceTime }) {
      await jobs.declare();
      await send("newsletter", (_, count) => (count === 1 ? never() : undefined));
      const old = worker({ kind: "plain", drainSeconds: 1 });
      await untilRun("newsletter");

      expect(await old.kill("SIGTERM")).toBe(0);
      await advanceTime(1);
      worker({ kind: "plain" });

      await until("newsletter", DONE);
      expect(runsOf("newsletter").map(({ attempt }) => attempt)).toEqual([1, 1]);
    },
  },
  {
    name: "1: a drain ends a transaction after 25 seconds, within the 30 of Kubernetes",
    isSlow: true,
    async play({ jobs, send, worker, untilRun, until }) {
      await jobs.declare();
      await send("export", never);
      const old = worker();
      await untilRun("export");
      const startMs = Date.now();

      await old.kill("SIGTERM");

      await until("export", { attempts: 0 });
      expect(Date.now() - startMs).toBeGreaterThan(24_000);
    },
  },
  {
    name: "2: after a crash, each suspect runs alone in its process, so a healthy job is repeated once",
    async play({ cairn, send, worker, until, untilRun, runsOf, advanceTime }) {
      const setup = { kind: "plain", queues: ["jobs", "mails"], concurrency: 3 } as const;
      for (const queue of setup.queues) await cairn.queue(queue).declare({ maxDeliveries: 4 });
      const healthy = { receipt: "jobs", welcome: "mails" };
      for (const [name, queue] of Object.entries(healthy)) {
        await send(name, (_, count) => (count === 1 ? never() : sleep(500, undefined)), { queue });
      }
      await send("poison", never);

      for (let crashes = 1; crashes <= 4; crashes++) {
        const running = worker(setup);
        if (crashes === 1) await Promise.all([untilRun("receipt"), untilRun("welcome")]);
        await untilRun("poison", crashes);
        await running.kill();
        await advanceTime(60);
      }
      worker(setup);

      await until("poison", FAILED);
      for (const [name, queue] of Object.entries(healthy)) {
        await until(name, DONE, queue);
        expect(runsOf(name)).toHaveLength(2);
      }
      expect(runsOf("poison").flatMap(({ beside }, i) => (i > 0 ? [...beside] : []))).toEqual([]);
    },
  },
  {
    name: "2: a job still runs after a crash in the last attempt that its handler's own limit allows",
    async play({ jobs, send, worker, until, untilRun, advanceTime }) {
      await jobs.declare();
      await send("neighbour", (_, count) => (count === 1 ? never() : undefined));
      const crashing = worker({ maxDeliveries: 1 });
      await untilRun("neighbour");

      await crashing.kill();
      await advanceTime(60);
      worker({ maxDeliveries: 1 });

      await untilRun("neighbour", 2);
      await until("neighbour", DONE);
    },
  },
  {
    name: "3: only the attempt after which a job fails for good is called its last",
    async play({ jobs, send, worker, until, untilRun, runsOf, advanceTime }) {
      await jobs.declare({ maxDeliveries: 2 });
      await send("alone", () => FAIL);
      await send("in a group", (_, count) => (count < 4 ? FAIL : undefined), { group: "order-1" });
      worker();

      await until("alone", FAILED);
      for (const count of [2, 3]) {
        await untilRun("in a group", count);
        await until("in a group", { state: "retrying", stuck: true });
        await advanceTime(3_660);
      }

      await until("in a group", DONE);
      expect(runsOf("alone").map(({ isLast }) => isLast)).toEqual([false, true]);
      expect(runsOf("in a group").map(({ isLast }) => isLast)).toEqual([false, false, false, false]);
    },
  },
  {
    name: "3: a handler's own limit makes an earlier attempt the last",
    async play({ jobs, send, worker, until, runsOf }) {
      await jobs.declare();
      await send("order", () => FAIL);
      worker({ maxDeliveries: 2 });

      await until("order", FAILED);
      expect(runsOf("order").map(({ isLast }) => isLast)).toEqual([false, true]);
    },
  },
  {
    name: "3: a handler's limit above its queue's makes a later attempt the last",
    async play({ jobs, send, worker, until, runsOf }) {
      await jobs.declare({ maxDeliveries: 2 });
      await send("order", () => FAIL);
      worker({ maxDeliveries: 4 });

      await until("order", FAILED);
      expect(runsOf("order").map(({ isLast }) => isLast)).toEqual([false, false, false, true]);
    },
  },
  {
    name: "4: progress that can't be stored doesn't fail its job",
    async play({ jobs, send, worker, until, runsOf }) {
      await jobs.declare({ maxDeliveries: 1 });
      await send("import", () => [{ progress: "0/0" }, { progress: { file: "文".repeat(1_000) } }]);
      worker();

      await until("import", DONE);
      expect(runsOf("import")).toHaveLength(1);
    },
  },
  {
    name: "4: RetryLater takes a day, a past time and a header's text, and costs no attempt",
    async play({ jobs, send, worker, until, untilRun, runsOf, advanceTime }) {
      const delays = { day: 86_400, past: -3, header: "300" };
      await jobs.declare({ maxDeliveries: 1 });
      for (const [name, retryLater] of Object.entries(delays)) await send(name, first({ throw: { retryLater } }));
      worker();

      await until("past", DONE);
      await untilRun("header");
      await send("later");
      await until("later", DONE);
      expect(runsOf("header")).toHaveLength(1);
      await advanceTime(11 * 3_600);
      await until("header", DONE);
      expect(runsOf("day")).toHaveLength(1);
      await advanceTime(3_700);

      await until("day", DONE);
      for (const name of Object.keys(delays)) expect(runsOf(name).map(({ attempt }) => attempt)).toEqual([1, 1]);
    },
  },
  {
    name: "4: sizes are those of UTF-8",
    async play({ jobs, send, worker, until }) {
      const held = latch();
      // In escapes, each has twice its size, and so exceeds its limit.
      const [progress, result] = ["文".repeat(150), "文".repeat(5_000)];
      await jobs.declare();
      await send("report", async (run) => (run.part === "step" ? held.promise : { progress }));
      await send("export", (run) => (run.part === "step" ? { return: result } : undefined));
      worker({ kind: "long", concurrency: 2, keepResults: true });

      await until("export", { ...DONE, result });
      await until("report", { progress });
      held.resolve(undefined);
    },
  },
  {
    name: "5: a body that this worker can't validate waits for a newer worker",
    differs:
      "A function of Python waits up to an hour without using up an attempt, because many functions have only one.",
    async play({ language, jobs, send, worker, until, runsOf, advanceTime }) {
      await jobs.declare();
      await send("text", undefined, { channel: "sms" });
      await send("letter");
      const old = worker({ retryDelaySeconds: 600 });

      await until("letter", DONE);
      await until("text", language === "Node" ? { state: "retrying", attempts: 1 } : { state: "delayed", attempts: 0 });
      await old.kill("SIGTERM");
      worker({ channels: ["mail", "sms"] });
      await advanceTime(600);

      await until("text", DONE);
      expect(runsOf("text")).toHaveLength(1);
    },
  },
  {
    name: "6: jobs that keep postponing themselves starve neither each other nor a new job",
    async play({ jobs, send, worker, untilRun, runs }) {
      const names = Array.from({ length: 12 }, (_, i) => `call ${i}`);
      await jobs.declare();
      for (const name of names) await send(name, () => sleep(300, { throw: { retryLater: 1 } }));
      worker({ kind: "plain" });

      for (const name of names) await untilRun(name);
      await send("new");
      const before = runs.length;

      await untilRun("new");
      expect(runs.findIndex(({ name }) => name === "new") - before).toBeLessThanOrEqual(names.length + 1);
    },
  },
  {
    name: "7: a group waits for its failed job, even if that has the group's name as its key",
    async play({ language, jobs, send, sendFromProgram, script, worker, until, runsOf }) {
      // The key of a function's job begins with the function's name.
      const group = language === "Python" ? "run:order-1" : "order-1";
      await jobs.declare({ maxDeliveries: 1 });
      script("pay", () => FAIL);
      await sendFromProgram("pay", { key: "order-1", group });
      worker();

      await until(group, { state: "retrying", stuck: true });
      await send("ship", undefined, { group });
      await send("other");

      await until("other", DONE);
      expect(runsOf("ship")).toEqual([]);
    },
  },
  {
    name: "8: an id that is still in use is refused, and its job stays",
    only: { language: "Python", because: "In Node, no call finds a job by its id, so an id is only a label." },
    async play({ jobs, sendFromProgram, worker, untilRun, send, until, runsOf }) {
      const setup = { keepResults: true };
      await jobs.declare();

      expect(await sendFromProgram("Monday", { messageId: "visit-7" }, setup)).toBe("");
      expect(await sendFromProgram("Friday", { messageId: "visit-7" }, setup)).toMatch(/refused.*visit-7/);

      worker(setup);
      await untilRun("Monday");
      await send("later");
      await until("later", DONE);
      expect(runsOf("Friday")).toEqual([]);
    },
  },
  {
    name: "8: a call that needs a key throws if it gets an id",
    only: { language: "Node", because: "Python finds a job by its id, through the job's row of results." },
    async play({ jobs }) {
      await jobs.declare();
      const { messageId } = await jobs.send("reminder", { delaySeconds: 600 });

      await expect(jobs.cancelJob(messageId)).rejects.toThrow("is the messageId of a job");
    },
  },
  {
    name: "9: a declaration without settings changes none, and says which stay",
    async play({ jobs, send, worker, until, settings }) {
      const rateLimit = { messages: 200, seconds: 60 };
      await jobs.declare({ rateLimit });
      await send("call");

      const bare = worker({ declare: {} });

      await until("call", DONE);
      expect(await settings()).toMatchObject({ rateLimit });
      await untilSaid(bare, /rate_?limit/i);
    },
  },
  {
    name: "9: null removes a declared setting",
    async play({ jobs, send, worker, until, settings }) {
      await jobs.declare({ rateLimit: { messages: 200, seconds: 60 } });
      await send("call");

      worker({ declare: { rateLimit: null } });

      await until("call", DONE);
      expect((await settings()).rateLimit).toBeFalsy();
    },
  },
  {
    name: "10: a consumer waits for a missing or deleted queue, and says so",
    async play({ jobs, send, worker, until }) {
      const waiting = worker();
      await untilSaid(waiting, /jobs.*wait|wait.*jobs/);

      await jobs.declare();
      await send("first");
      await until("first", DONE);
      const said = waiting.output().length;
      await jobs.delete();
      await expect.poll(() => waiting.output().slice(said), PATIENT).toMatch(/jobs.*wait|wait.*jobs/);
      await jobs.declare();
      await send("second");

      await until("second", DONE);
    },
  },
  {
    name: "11: a priority works, or is refused",
    async play({ jobs, send, sendFromProgram, worker, untilRun, runs }) {
      await jobs.declare();
      await send("newsletter");

      expect(await sendFromProgram("reset", { priority: 9 }, { declare: {} })).toMatch(/refused.*priorit/);

      worker();
      await untilRun("newsletter");
      expect(runs).toHaveLength(1);
    },
  },
  wrapped("a group of errors", (failure) => ({ among: [{ error: "no paper" }, { among: [failure] }] })),
  {
    ...wrapped("the error of a clean-up", (failure) => ({ duringCleanUp: failure })),
    only: { language: "Node", because: "Python has no such wrapper: the later error replaces the earlier one." },
  },
  {
    name: "hangs: a transaction that stays open for ten seconds gets a warning",
    isSlow: true,
    async play({ jobs, send, worker }) {
      await jobs.declare();
      await send("export", never);

      await untilSaid(worker(), /a handler of (queue )?jobs.* 10 s/);
    },
  },
  {
    name: "last steps: a deadlock repeats only the step",
    async play(stage) {
      const { jobs, send, worker, until, runsOf, rows } = stage;
      await jobs.declare({ maxDeliveries: 1 });
      await send("label", ({ part }, count) =>
        part === "step" ? [write(`step ${count}`), ...(count === 1 ? [conflict(stage)] : [])] : undefined,
      );
      worker({ kind: "long" });

      await until("label", DONE);
      expect(runsOf("label")).toHaveLength(1);
      expect(await rows()).toEqual(["step 2"]);
    },
  },
  {
    name: "last steps: an outage of the database repeats only the step",
    async play({ jobs, send, worker, until, runsOf, rows, databaseGate }) {
      await jobs.declare({ maxDeliveries: 1 });
      await send("label", ({ part }, count) => {
        if (part === "step" && count === 1) databaseGate.close();
        return part === "step" ? write(`step ${count}`) : undefined;
      });
      worker({ kind: "long" });

      await expect.poll(() => databaseGate.refusals, PATIENT).toBeGreaterThan(0);
      databaseGate.open();

      await until("label", DONE);
      expect(runsOf("label")).toHaveLength(1);
      expect(await rows()).toEqual(["step 2"]);
    },
  },
  {
    name: "last steps: one that hangs ends at its time limit, and frees its locks",
    async play({ jobs, send, worker, until, rows }) {
      await jobs.declare({ maxDeliveries: 1 });
      await send("label", ({ part }) => (part === "step" ? never() : undefined));
      worker({ kind: "long", timeoutSeconds: 2 });

      await until("label", FAILED);
      expect(await rows()).toEqual([]);
    },
  },
  {
    name: "outages: the database is down during a handler without a transaction, and the attempt doesn't count",
    differs:
      "Only Python excuses an outage that is already over, because it knows the errors of its one database library.",
    async play({ jobs, send, worker, until, untilRun, runsOf, databaseGate }) {
      await jobs.declare({ maxDeliveries: 1 });
      await send("mail", (_, count) => {
        if (count === 1) databaseGate.close();
        return write("mail");
      });
      worker({ kind: "plain" });

      await untilRun("mail");
      await until("mail", { state: expect.not.stringMatching("running") });
      databaseGate.open();

      await until("mail", DONE);
      expect(runsOf("mail").at(-1)?.attempt).toBe(1);
    },
  },
];
