/** The rules for one attempt that need no database: a job never runs beside itself, and a wrapper hides no decision. */
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { decisionIn } from "../../../client/src/errors.ts";
import { Cairn, type Message, Reject, RetryLater, reportProgress } from "../../../client/src/index.ts";
import { useService } from "../../support/service.ts";
import { createdQueue } from "../support/queues.ts";
import { watchWarnings } from "../support/warnings.ts";

const service = useService();

/** A queue with the job "a", whose first failure would make it a dead letter. */
async function newJob() {
  const { name } = await createdQueue(service, {
    maxDeliveries: 1,
    deadLetterQueue: (await createdQueue(service)).name,
  });
  const cairn = new Cairn({ url: service.baseUrl });
  onTestFinished(() => cairn.stop({ withinMs: 0 }));
  const queue = cairn.queue<string>(name);
  await queue.send("a", { key: "a" });
  const errors: string[] = [];
  const options = { waitSeconds: 0, onError: (error: unknown) => void errors.push(String(error)) };
  return { cairn, queue, errors, options, outcome: () => queue.outcome("a", { waitSeconds: 60 }) };
}

/** A handler that ignores its signal, and runs until the test ends it. */
function slowHandler() {
  const end = Promise.withResolvers<void>();
  onTestFinished(() => end.resolve());
  const messages: Message<string>[] = [];
  const handle = (message: Message<string>): Promise<void> => {
    messages.push(message);
    return end.promise;
  };
  return { handle, messages, end: end.resolve, started: () => expect.poll(() => messages).not.toEqual([]) };
}

/** Returns a function that fires the latest timer of so many ms, once there is one. */
function spyOnTimers(): (ms: number) => Promise<void> {
  const spy = vi.spyOn(globalThis, "setTimeout");
  onTestFinished(() => spy.mockRestore());
  return async (ms) => {
    const find = () => spy.mock.calls.findLast((call) => call[1] === ms)?.[0];
    await expect.poll(find).toBeDefined();
    find()?.();
  };
}

describe("a handler without a transaction", () => {
  it("keeps its job past its time limit, and its late return counts", async () => {
    const { queue, options, outcome } = await newJob();
    const handle = vi.fn(async (message: Message) => {
      await sleep(50);
      reportProgress(message, "nearly");
    });
    queue.consume(handle, { ...options, concurrency: 2, handlerTimeoutSeconds: 0.01 });

    expect(await outcome()).toMatchObject({ state: "done" });
    expect(handle).toHaveBeenCalledOnce();
  });

  it("doesn't hold up its queue if it hangs past its time limit", async () => {
    const { queue, options, outcome } = await newJob();
    const { handle, end } = slowHandler();
    await queue.send("b", { key: "b" });
    queue.consume((message) => (message.body === "a" ? handle(message) : undefined), {
      ...options,
      handlerTimeoutSeconds: 0.01,
    });

    expect(await queue.outcome("b", { waitSeconds: 60 })).toMatchObject({ state: "done" });
    end();
    expect(await outcome()).toMatchObject({ state: "done" });
  });

  it.for(["before", "after"])(
    "fails if it has read its signal %s its time limit, because it may have given up",
    async (when) => {
      const { queue, options, outcome } = await newJob();
      let hasGivenUp = false;
      const handle = async (message: Message): Promise<void> => {
        const early = when === "before" ? message.signal : undefined;
        await sleep(50);
        hasGivenUp = (early ?? message.signal).aborted;
      };
      queue.consume(handle, { ...options, handlerTimeoutSeconds: 0.01 });

      expect(await outcome()).toMatchObject({
        state: "failed",
        reason: expect.stringContaining("HandlerTimeoutError"),
      });
      expect(hasGivenUp).toBe(true);
    },
  );

  it.for(["a lost lease", "the deadline of stop"])("doesn't run beside itself after %s", async (cause) => {
    const { cairn, queue, options, outcome } = await newJob();
    const { handle, messages, started, end } = slowHandler();
    const consumer = queue.consume(handle, { ...options, concurrency: 2 });
    await started();
    if (cause === "a lost lease") {
      const body = { deliveryIds: [messages[0]?.deliveryId], countDelivery: false };
      await cairn.connection.call("POST", "/deliveries/release", { body });
    } else {
      await consumer.stop({ withinMs: 0 });
      const next = new Cairn({ url: service.baseUrl }).queue<string>(queue.name).consume(handle, options);
      onTestFinished(() => next.stop({ withinMs: 0 }));
    }
    await expect.poll(() => queue.job("a")).toMatchObject({ state: "delayed" });
    expect(messages).toHaveLength(1);

    end();
    await queue.runNow({ where: { key: "a" }, state: "delayed" });
    expect(await outcome()).toMatchObject({ state: "done" });
    expect(messages.map(({ deliveryCount }) => deliveryCount)).toEqual([1, 1]);
  });

  it("finishes after the default deadline of stop, which is 25 s", async () => {
    const { cairn, queue, options } = await newJob();
    const { handle, messages, started, end } = slowHandler();
    const [fire, warnings] = [spyOnTimers(), watchWarnings()];
    queue.consume(handle, options);
    await started();
    const stopping = cairn.stop();
    await fire(25_000);
    await expect.poll(() => warnings.text() || messages[0]?.signal.reason).toBeTruthy();
    end();
    await stopping;

    expect(warnings.text()).toContain("pass withinMs");
    expect(messages[0]?.signal.aborted).toBe(false);
    expect(await new Cairn({ url: service.baseUrl }).queue(queue.name).job("a")).toMatchObject({ state: "done" });
  });

  it.for(["consumer", "cairn"])("doesn't hold up the stop of its %s, if it awaits that", async (whose) => {
    const { cairn, queue, options } = await newJob();
    const [fire, stopped] = [spyOnTimers(), vi.fn()];
    const handle = async (): Promise<void> => {
      await (whose === "cairn" ? cairn : consumer).stop();
      stopped();
    };
    const consumer = queue.consume(handle, options);
    await fire(25_000);

    await expect.poll(() => stopped).toHaveBeenCalled();
  });

  it("finishes after a stop that it has called, but doesn't await, and the rest of its batch returns", async () => {
    const { queue, options } = await newJob();
    await queue.sendAll([{ body: "b" }, { body: "c" }]);
    const { handle, messages, end } = slowHandler();
    const [fire, warnings] = [spyOnTimers(), watchWarnings()];
    const consumer = queue.consumeBatch(async (batch) => {
      if (batch.length > 1) throw new Error("one at a time");
      void consumer.stop();
      await handle(batch[0] as Message<string>);
    }, options);
    await fire(25_000);
    await expect.poll(() => warnings.text()).toContain("pass withinMs");
    end();
    await consumer.done;

    expect(messages.map(({ body, signal }) => [body, signal.aborted])).toEqual([["a", false]]);
    expect(await queue.stats()).toMatchObject({ available: 2, leased: 0 });
  });

  it("doesn't hold up stop once it is past its own time limit", async () => {
    const { queue, options } = await newJob();
    const { handle, messages, started } = slowHandler();
    const fire = spyOnTimers();
    const consumer = queue.consume(handle, { ...options, handlerTimeoutSeconds: 777 });
    await started();
    await fire(777_000);
    await Promise.all([consumer.stop(), fire(25_000)]);

    expect(messages[0]?.signal.aborted).toBe(true);
  });
});

it("a consumer takes no jobs while 100 handlers hang, and ends if none returns within a minute", async () => {
  const { queue, options, errors } = await newJob();
  await queue.sendAll(Array.from({ length: 199 }, () => ({ body: "hangs" })));
  const { handle, messages } = slowHandler();
  const fire = spyOnTimers();
  // This stands for a handler in a transaction, for which nothing waits after its time limit.
  const consumer = queue.consumeWith(([message], { call }) => call(() => handle(message as Message<string>)), {
    ...options,
    batchSize: 1,
    concurrency: 50,
    handlerTimeoutSeconds: 0.001,
  });
  await expect.poll(() => errors.join()).toContain("takes no jobs");
  await fire(60_000);

  await expect(consumer.done).rejects.toThrow("still run after a time limit or an abort");
  expect(messages.length).toBeGreaterThanOrEqual(100);
  expect(messages.length).toBeLessThan(150);
});

describe("a decision inside a wrapper", () => {
  const [reject, soon, late] = [new Reject("no such order"), new RetryLater(1), new RetryLater(900)];
  const other = new Error("no milk");
  const all = (...errors: unknown[]): AggregateError => new AggregateError(errors);

  it("is any Reject, or else the longest RetryLater, at any depth", () => {
    expect(decisionIn(all(late, all(other, new SuppressedError(other, reject))))).toBe(reject);
    expect(decisionIn(new SuppressedError(all(soon, late), other))).toBe(late);
    const circle = all(other);
    circle.errors.push(circle);
    for (const none of [circle, all(), new Error("wrapped", { cause: reject }), undefined]) {
      expect(decisionIn(none)).toBe(none);
    }
  });

  it("rejects the job, and the wrapper's other errors are reported", async () => {
    const { queue, options, errors, outcome } = await newJob();
    queue.consume(() => Promise.any([Promise.reject(other), Promise.reject(reject)]), options);

    expect(await outcome()).toMatchObject({ state: "failed", reason: "no such order" });
    expect(errors).toEqual([expect.stringContaining("AggregateError"), "Reject: no such order"]);
  });

  it("postpones the job without an attempt or a report", async () => {
    const { queue, options, errors } = await newJob();
    queue.consume(() => Promise.reject(all(soon, late)), options);

    await expect.poll(() => queue.job("a")).toMatchObject({ state: "delayed", attempts: 0 });
    expect(errors).toEqual([]);
  });
});
