import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { Cairn } from "../../client/src/index.ts";
import { startCairn } from "../../local/index.ts";
import { ProcessWakeUps } from "../../shared/transport/wake-ups.ts";
import { inSimulatedTime } from "../simulation/scheduler/scheduler.ts";
import { client, clientOf } from "../support/http/client.ts";
import { newXid } from "../support/names.ts";
import { begin, enqueueBodies, expectOk, take } from "../support/steps/moves.ts";
import { Deployment } from "./push/deployment.ts";
import { sqsClient } from "./sqs/support.ts";

const DAY_SECONDS = 86_400;
const patiently = { timeout: 60_000 };
const perDay = (messages: number) => ({ rateLimit: { messages, seconds: DAY_SECONDS } });

describe("on one machine", () => {
  /** Its clock is at the start of a day, so that no window ends during the test. */
  async function started(options: Parameters<typeof startCairn>[0] = {}) {
    const service = await startCairn(options);
    onTestFinished(() => service.stop());
    await service.advanceTime(DAY_SECONDS + 1 - ((Date.now() / 1000) % DAY_SECONDS));
    return { service, c: client(service.url), mails: new Cairn({ url: service.url }).queue("mails") };
  }

  test("all kinds of receive share a pause and a rate limit, which count no delivery", async () => {
    const { service, c, mails } = await started();
    const sqs = sqsClient(service.url);
    onTestFinished(() => sqs.destroy());
    await mails.declare({ paused: true, leaseSeconds: 3_600, ...perDay(4) });
    await enqueueBodies(c, "mails", [..."abcdefghi"]);
    const inBranch = await begin(await c.attached("billing", 3_600), newXid(), 3_600);
    const QueueUrl = `${service.url}/000000000000/mails`;
    const receiveEach = async () => [
      (await take(c, "mails")).length,
      (await take(inBranch, "mails")).length,
      expectOk(await c.acquire("mails", { settle: "none" })).deliveries.length,
      (await sqs.receiveMessage({ QueueUrl, MaxNumberOfMessages: 10 })).Messages?.length ?? 0,
    ];

    expect(await receiveEach()).toEqual([0, 0, 0, 0]);
    await mails.change({ paused: false });
    expect(await receiveEach()).toEqual([1, 1, 1, 1]);
    expect(await receiveEach()).toEqual([0, 0, 0, 0]);
    await mails.change({ rateLimit: null });
    expect((await take(c, "mails", 9)).map(({ deliveryCount }) => deliveryCount)).toEqual([1, 1, 1, 1, 1]);
  });

  test("each message of a run uses a permit", async () => {
    const { c, mails } = await started();
    await mails.declare({ maxPerGroup: 10, ...perDay(5) });
    await mails.sendAll([..."abc"].map((body) => ({ body, group: "one" })));
    await mails.sendAll([..."defg"].map((body) => ({ body, group: "two" })));
    await mails.send("h");
    const receive = async (maxMessages: number) => {
      const body = { maxMessages, maxPerGroup: 10 };
      return expectOk(await c.call<{ deliveries: unknown[] }>("POST", "/queues/mails/deliveries", { body })).deliveries;
    };

    expect(await receive(3)).toHaveLength(3);
    expect(await receive(10)).toHaveLength(2);
    expect(await receive(10)).toEqual([]);
  });

  test("a resume wakes a waiting receive", async () => {
    const { c, mails } = await started();
    await mails.declare({ paused: true });
    await mails.send("a");
    const waiting = Promise.withResolvers<void>();
    const { watch } = ProcessWakeUps.prototype;
    // The receive never polls, so only a wake-up can end its wait.
    const spy = vi.spyOn(ProcessWakeUps.prototype, "watch").mockImplementation(function (this: ProcessWakeUps, queue) {
      const waiter = watch.call(this, queue);
      const wait = (_: number, isBehindGroup: boolean) => {
        waiting.resolve();
        return waiter.wait(3_600_000, isBehindGroup);
      };
      return { ...waiter, wait };
    });
    onTestFinished(() => spy.mockRestore());
    const receiving = c.acquire("mails", { waitSeconds: 20 });
    await waiting.promise;
    await mails.change({ paused: false });

    expect(expectOk(await receiving).deliveries).toHaveLength(1);
  });

  test("a push waits for the resume, and follows advanceTime to the next window", async () => {
    const pushed: string[] = [];
    const handler = ({ Records }: { Records: { body: string }[] }) =>
      void pushed.push(...Records.map(({ body }) => body));
    const { service, c, mails } = await started({ push: { mails: handler } });
    await mails.declare({ paused: true, ...perDay(2) });
    await enqueueBodies(c, "mails", [..."abc"]);
    await service.advanceTime(60);
    expect(await mails.stats()).toMatchObject({ available: 3 });

    await mails.change({ paused: false });
    await expect.poll(() => mails.stats(), patiently).toMatchObject({ available: 1, settled: 2 });
    await service.advanceTime(DAY_SECONDS);
    await expect.poll(() => pushed, patiently).toEqual(["a", "b", "c"]);
  });
});

describe("in AWS, in simulated time", () => {
  /** The scene begins with a window. `pushedAt` and `now` are in seconds since then. */
  async function inAws(settings: object, bodies: string, scene: (world: World) => Promise<void>) {
    const world = await worldOf(settings, bodies);
    await inSimulatedTime(() => {
      world.aws.aheadMs = DAY_SECONDS * 1000 - (Date.now() % (DAY_SECONDS * 1000));
      return scene(world);
    });
  }

  type World = Awaited<ReturnType<typeof worldOf>>;

  async function worldOf(settings: object, bodies: string) {
    const pushedAt: number[] = [];
    const now = (): number => ((Date.now() + aws.aheadMs) / 1000) % DAY_SECONDS;
    const aws = new Deployment(async (_, messages) => {
      pushedAt.push(...messages.map(now));
      return messages.map(() => ({ kind: "accepted" }));
    });
    aws.onBell = () => {};
    onTestFinished(() => aws.close());
    const c = clientOf(await aws.openApi());
    const change = async (body: object) => expectOk(await c.call("PATCH", "/queues/mails", { body }));
    expectOk(await c.call("PUT", "/queues/mails", { body: settings }), 201);
    await enqueueBodies(c, "mails", [...bodies]);
    // Loads the handlers, for which simulated time would not wait.
    await Promise.all([change({}), c.acquire("missing")]);
    return { aws, c, change, pushedAt, now };
  }

  const push = { target: { function: "mail" }, batchSize: 2 };

  test("a waiting receive gets a message when the next window opens", () =>
    inAws({ rateLimit: { messages: 1, seconds: 3 } }, "ab", async ({ c, now }) => {
      await take(c, "mails");
      await sleep(600);
      expect(expectOk(await c.acquire("mails", { waitSeconds: 20 })).deliveries).toHaveLength(1);
      expect(now()).toBeGreaterThanOrEqual(3);
      expect(now()).toBeLessThan(3.5);
    }));

  test("a receive from a paused queue waits for its time, or until a second after the resume", () =>
    inAws({ paused: true }, "a", async ({ c, change, now }) => {
      expect(expectOk(await c.acquire("mails", { waitSeconds: 2 })).deliveries).toEqual([]);
      expect(now()).toBeCloseTo(2, 1);
      const [received] = await Promise.all([
        c.acquire("mails", { waitSeconds: 20 }),
        sleep(1_500).then(() => change({ paused: false })),
      ]);
      expect(expectOk(received).deliveries).toHaveLength(1);
      expect(now()).toBeLessThan(4.5);
    }));

  test("the dispatcher pushes the quota when a window opens, and doesn't read the table in between", () =>
    inAws({ push, rateLimit: { messages: 3, seconds: 5 } }, "abcdefg", async ({ aws, pushedAt, now }) => {
      const calledAt: number[] = [];
      await aws.dispatch("mails", (call) => {
        calledAt.push(now());
        return call();
      });

      expect(pushedAt.map(Math.floor)).toEqual([0, 0, 0, 5, 5, 5, 10]);
      expect(calledAt.filter((seconds) => seconds % 5 > 1.5 && seconds % 5 < 4.9)).toEqual([]);
    }));

  test("the dispatcher ends if the next window is far, and the tick starts it in the minute before", () =>
    inAws({ push, rateLimit: { messages: 1, seconds: 3_600 } }, "ab", async ({ aws, pushedAt }) => {
      await aws.dispatch("mails");
      aws.bells.length = 0;
      await aws.tick();
      expect([pushedAt.length, aws.bells]).toEqual([1, []]);
      aws.aheadMs += 3_597_000;
      await aws.tick();
      expect(aws.bells).toEqual(["mails"]);
      await aws.dispatch("mails");
      expect(pushedAt.map(Math.round)).toEqual([0, 3_600]);
    }));

  test("neither a sender nor the tick starts the dispatcher of a paused queue, but the resume does", () =>
    inAws({ push, paused: true }, "a", async ({ aws, c, change, pushedAt }) => {
      await aws.dispatch("mails");
      aws.bells.length = 0;
      await enqueueBodies(c, "mails", ["b"]);
      await aws.tick();
      expect([pushedAt, aws.bells]).toEqual([[], []]);
      await change({ paused: false });
      expect(aws.bells).toEqual(["mails"]);
    }));
});
