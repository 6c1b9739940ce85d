// tags: nightly
/** Handlers that block the thread, deliveries that must run alone, and answers with the status 500. */
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { Queue } from "../../../client/src/index.ts";
import { intercept, useShops } from "../support/shop.ts";

const newShop = useShops();
const numbers = (length: number) => Array.from({ length }, (_, body) => ({ body }));
const expectEmpty = (queue: Queue) =>
  expect.poll(() => queue.stats()).toMatchObject({ available: 0, leased: 0, held: 0 });

describe("a handler that blocks the thread", () => {
  /** To the client, time passes without a turn of the event loop. */
  const useBlocking = () => {
    const { now } = Date;
    let aheadMs = 0;
    const clock = vi.spyOn(Date, "now").mockImplementation(() => now() + aheadMs);
    onTestFinished(() => clock.mockRestore());
    return (seconds: number) => {
      aheadMs += seconds * 1_000;
    };
  };

  it.each([
    ["at once", false, false],
    ["after an await", true, false],
    ["in a transaction", false, true],
  ])("lets renewals run before the next one: %s", async (_, awaits, hasDatabase) => {
    const { queue, quick, open } = await newShop();
    const db = hasDatabase ? await open() : undefined;
    const [block, events] = [useBlocking(), [] as string[]];
    intercept(({ path, pass }) => path.endsWith("/extend") && pass().finally(() => events.push("-")));
    await queue.sendAll(numbers(6));
    const handler = async () => {
      if (awaits) await undefined;
      block(120);
      events.push("x");
    };
    const options = { ...quick, concurrency: 6, leaseSeconds: 600 };
    await using _consumer = db?.consume(queue, handler, options) ?? queue.consume(handler, options);

    await expectEmpty(queue);
    expect(events.join("")).toMatch(/^xx-xx-xx/);
  });

  it("doesn't keep those that end together from sharing an accept", async () => {
    const { queue, quick } = await newShop();
    const sizes: number[] = [];
    intercept(({ body }) => {
      const { accept, deliveryIds = accept } = JSON.parse(body || "{}");
      if (deliveryIds !== undefined) sizes.push(deliveryIds.length);
    });
    await queue.sendAll(numbers(10));
    await using _ = queue.consume(() => {}, { ...quick, concurrency: 10 });

    await expectEmpty(queue);
    expect(sizes).toEqual([10]);
  });

  it.each(["queue", "database"])("gets an error that names leaseSeconds if it outlasts its lease: %s", async (kind) => {
    const { queue, quick, open, errors } = await newShop();
    const db = kind === "database" ? await open() : undefined;
    await queue.send("a");
    const handler = () =>
      errors.join().includes("leaseSeconds") || Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_500);
    const options = { ...quick, leaseSeconds: 2 };
    await using _ = db?.consume(queue, handler, options) ?? queue.consume(handler, options);

    await expect
      .poll(() => errors)
      .toContainEqual(expect.stringMatching(/thread was blocked for \d+ s .* raise leaseSeconds, which is 2,/));
  });
});

describe("a delivery that is marked as alone", () => {
  /** Each receive gets one message. */
  const markAlone = (wanted: string, onReceived: () => void) =>
    intercept(
      ({ path, pass }) =>
        path.endsWith("/deliveries") &&
        pass().then(async (response) => {
          const { deliveries } = (await response.json()) as { deliveries: { body: string }[] };
          const isAlone = deliveries[0]?.body === JSON.stringify(wanted);
          if (isAlone) setImmediate(onReceived);
          return Response.json({ deliveries: deliveries.map((one) => ({ ...one, ...(isAlone && { alone: true }) })) });
        }),
    );

  it("returns uncounted if the consumer stops while it waits", async () => {
    const { queue, quick, call, name } = await newShop({ maxDeliveries: 1 });
    const [received, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const end = markAlone("alone", received.resolve);
    await queue.send("before");
    const consumer = queue.consume(() => queue.send("alone").then(() => ended.promise), { ...quick, concurrency: 2 });
    await received.promise;
    end();
    const stopping = consumer.stop();

    const taken = await call("POST", `/queues/${name}/deliveries`, { waitSeconds: 20 });
    expect(taken).toMatchObject({ deliveries: [{ body: '"alone"', deliveryCount: 1 }] });
    ended.resolve();
    await stopping;
  });
});

describe("an answer with the status 500", () => {
  const failOnce = (...verbs: string[]) => {
    const left = new Set(verbs);
    const failed = async () =>
      Response.json({ code: "internal-error", detail: "a bug", retryable: false }, { status: 500 });
    const verbOf = (path: string, body = "") => (body.includes('"accept":') ? "refill" : path.split("/").at(-1));
    intercept(({ path, body }) => left.delete(verbOf(path, body) ?? "") && failed());
  };

  it("ends no consumer, and costs no delivery", async () => {
    const { queue, quick, errors } = await newShop({ maxDeliveries: 2 });
    failOnce("deliveries", "release", "refill", "accept");
    await queue.send("a");
    const handler = vi.fn().mockRejectedValueOnce(new Error("no milk"));
    await using _ = queue.consume(handler, { ...quick, leaseSeconds: 600 });

    await expectEmpty(queue);
    expect(errors).toEqual(["a bug", "no milk", "a bug", "a bug"]);
    expect(handler).toHaveBeenCalledTimes(2);
  });

  it("ends no loop over deliveries(), unlike a missing queue", async () => {
    const { cairn, queue, quick, errors } = await newShop();
    failOnce("deliveries", "accept");
    await queue.send("a");
    for await (const delivery of queue.deliveries({ ...quick, leaseSeconds: 600 })) {
      await delivery.accept();
      break;
    }

    expect(errors).toEqual(["a bug", "a bug"]);
    await expectEmpty(queue);
    await expect(cairn.queue("missing").deliveries(quick).next()).rejects.toMatchObject({ code: "not-found" });
  });

  it("rolls back a prepare that it may hide", async () => {
    const { queue, quick, open } = await newShop({ maxDeliveries: 1 });
    const failed = () => Response.json({ code: "internal-error", detail: "a bug", retryable: false }, { status: 500 });
    let prepares = 0;
    intercept(({ path, pass }) => path.endsWith("/prepare") && prepares++ === 0 && pass().then(failed));
    await queue.send("a");
    const handler = vi.fn();
    await using _ = (await open()).consume(queue, handler, quick);

    await expectEmpty(queue);
    expect(handler).toHaveBeenCalledTimes(2);
  });
});
