import { randomUUID } from "node:crypto";
import { context, propagation, trace } from "@opentelemetry/api";
import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import { afterEach, describe, expect, it, onTestFinished, vi } from "vitest";
import * as z from "zod";
import { Cairn, CairnError, type Message, Reject } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { freePort } from "../../support/servers/free-port.ts";
import { useService } from "../../support/service.ts";
import { down, intercept } from "../support/calls.ts";

// A restart must come back at the same address.
const service = useService({ PORT: String(await freePort()) });
const connect = () => new Cairn({ url: service.baseUrl });
const newName = () => `q-${randomUUID()}`;
const stops: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const stop of stops.splice(0)) await stop();
});

/** The number of messages in each call that sends, from now on. */
function watchSends() {
  const sizes: number[] = [];
  intercept(
    ({ path, body }) => path.endsWith("/messages") && body !== "" && void sizes.push(JSON.parse(body).messages.length),
  );
  return sizes;
}

const quick = { waitSeconds: 1, onError: () => {} };

describe("sending", () => {
  it("names at, and not the delay that stands for it, if the queue would drop the message before that time", async () => {
    const queue = connect().queue(newName());
    await queue.declare({ retentionSeconds: 600 });

    const sending = queue.send("late", { at: Date.now() + 3_600_000 });

    await expect(sending).rejects.toMatchObject({ code: "invalid-argument", errors: [{ path: "messages[0].at" }] });
  });

  it("gives back JSON values and bytes as they were sent, in order", async () => {
    const queue = connect().queue(newName());
    await queue.declare();
    const bodies = ["text", 17, null, { item: "coffee", sizes: [1, 2] }, new Uint8Array([0, 255, 128])];
    await Promise.all(bodies.map((body) => queue.send(body, { headers: { kind: typeof body } })));
    const taken: Message[] = [];
    for await (const delivery of queue.deliveries({ waitSeconds: 0 })) {
      await delivery.accept();
      if (taken.push(delivery) === bodies.length) break;
    }

    expect(taken.map(({ body }) => body)).toEqual(bodies);
    expect(taken[0]).toMatchObject({ headers: { kind: "string" }, deliveryCount: 1, queue: queue.name });
  });

  it("shares calls among messages that are sent at the same time", async () => {
    const queue = connect().queue<number>(newName());
    await queue.declare();
    const sizes = watchSends();
    const sent = await Promise.all(Array.from({ length: 1_200 }, (_, i) => queue.send(i)));

    expect(sizes).toEqual([500, 500, 200]);
    expect(new Set(sent.map(({ messageId }) => messageId)).size).toBe(1_200);
    expect(sent.map(({ sequence }) => Number(sequence))).toEqual([...sent.keys()]);
  });

  it("adds the trace of each sender, also if messages of several traces share a call", async () => {
    const queue = connect().queue<string>(newName());
    await queue.declare();
    // This copy of the API has another minor version than the client's.
    new NodeTracerProvider().register();
    onTestFinished(() => {
      for (const api of [trace, context, propagation]) api.disable();
    });
    const traceOf = (digit: string) => `00-${digit.repeat(32)}-${digit.repeat(16)}-01`;
    const contextOf = (digit: string) =>
      propagation.extract(context.active(), { traceparent: traceOf(digit), baggage: "customer=7" });
    const sizes = watchSends();
    await Promise.all(["a", "b"].map((digit) => context.with(contextOf(digit), () => queue.send(digit))));
    const headers: unknown[] = [];
    for await (const delivery of queue.deliveries({ waitSeconds: 0 })) {
      await delivery.accept();
      if (headers.push(delivery.headers) === 2) break;
    }

    expect(sizes).toEqual([2]);
    expect(headers).toEqual([{ traceparent: traceOf("a") }, { traceparent: traceOf("b") }]);
  });

  it("refuses one bad message and sends the others of the same call", async () => {
    const queue = connect().queue<string>(newName());
    await queue.declare();
    const sizes = watchSends();
    const results = await Promise.allSettled([
      queue.send("first"),
      queue.send("bad", { ttlSeconds: -1 }),
      queue.send("last"),
    ]);

    expect(sizes).toEqual([3, 1, 1, 1]);
    expect(results.map(({ status }) => status)).toEqual(["fulfilled", "rejected", "fulfilled"]);
    expect(results[1]).toMatchObject({
      reason: { code: "invalid-argument", errors: [{ path: "messages[0].ttlSeconds" }] },
    });
  });

  it("says that a message is a duplicate, and which one it repeats", async () => {
    const queue = connect().queue(newName());
    await queue.declare();
    const first = await queue.send("a", { deduplicationId: "d" });

    expect(await queue.send("a", { deduplicationId: "d" })).toEqual({ ...first, duplicate: true });
  });

  it("sends nothing that does not fit the schema", async () => {
    const queue = connect().queue(newName(), { schema: z.object({ item: z.string() }) });
    await queue.declare();

    await expect(queue.send({ item: 7 } as never)).rejects.toThrow(/item: .*string/);
  });

  it("goes on when the service was killed in between, without a duplicate", async () => {
    const queue = connect().queue<number>(newName());
    await queue.declare();
    const sending = Promise.all(Array.from({ length: 30 }, (_, i) => queue.send(i)));
    await service.restart();
    await sending;
    const bodies: number[] = [];
    for await (const delivery of queue.deliveries({ waitSeconds: 0 })) {
      await delivery.accept();
      if (bodies.push(delivery.body) === 30) break;
    }

    expect(bodies).toEqual(Array.from({ length: 30 }, (_, i) => i));
  });

  it("says which queue does not exist", async () => {
    const error = await connect()
      .queue("missing")
      .send("a")
      .catch((thrown: unknown) => thrown);

    expect(error).toBeInstanceOf(CairnError);
    expect(error).toMatchObject({
      code: "not-found",
      status: 404,
      message: "queue missing does not exist: declare it first",
    });
  });

  it("warns after two seconds that no service answers", async () => {
    const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    // A random pause could last until the end.
    const random = vi.spyOn(Math, "random").mockReturnValue(0.5);
    // Each attempt takes a second, on any machine.
    let nowMs = Date.now();
    using _ = vi.spyOn(Date, "now").mockImplementation(() => nowMs);
    intercept(() => {
      nowMs += 1_000;
      return down();
    });
    const nowhere = new Cairn({ url: service.baseUrl, retryForMs: 4_000 });

    await expect(nowhere.queue("q").send("a")).rejects.toThrow("no answer");
    expect(warn.mock.calls).toEqual([[expect.stringMatching(/^no answer from .* Trying again\.$/), "CairnWarning"]]);
    warn.mockRestore();
    random.mockRestore();
  });

  it("says where it found no service", async () => {
    const url = `http://127.0.0.1:${await freePort()}`;

    await expect(new Cairn({ url, retryForMs: 0 }).queue("q").send("a")).rejects.toThrow(`no answer from ${url}`);
  });
});

describe("consuming", () => {
  it("handles each message once, as many at a time as it may", async () => {
    const queue = connect().queue<number>(newName());
    await queue.declare();
    const handled: number[] = [];
    let working = 0;
    let most = 0;
    const five = Promise.withResolvers<void>();
    const consumer = queue.consume(
      async ({ body }) => {
        most = Math.max(most, ++working);
        if (working === 5) five.resolve();
        await five.promise;
        await new Promise((resolve) => setTimeout(resolve, 20));
        working--;
        handled.push(body);
      },
      { ...quick, concurrency: 5 },
    );
    stops.push(() => consumer.stop());
    await Promise.all(Array.from({ length: 40 }, (_, i) => queue.send(i)));

    await expect.poll(() => handled.length).toBe(40);
    expect([...handled].sort((a, b) => a - b)).toEqual([...handled.keys()]);
    expect(most).toBe(5);
  });

  it("gets a message again after its handler threw, and dead-letters it after Reject", async () => {
    const cairn = connect();
    const failed = cairn.queue<string>(newName());
    const queue = cairn.queue<string>(newName());
    await failed.declare();
    await queue.declare({ deadLetterQueue: failed.name });
    const counts: number[] = [];
    const consumer = queue.consume(({ deliveryCount }) => {
      counts.push(deliveryCount);
      throw deliveryCount === 1 ? new Error("not yet") : new Reject("never");
    }, quick);
    stops.push(() => consumer.stop());
    await queue.send("a");
    for await (const delivery of failed.deliveries({ waitSeconds: 5 })) {
      expect(delivery).toMatchObject({
        body: "a",
        deadLetter: { reason: "rejected", note: "never", queue: queue.name },
      });
      await delivery.accept();
      break;
    }

    expect(counts).toEqual([1, 2]);
  });

  it("gives back at once what a handler does not finish in time", async () => {
    const queue = connect().queue<string>(newName());
    await queue.declare();
    const signals: AbortSignal[] = [];
    const consumer = queue.consume(({ signal }) => {
      signals.push(signal);
      return new Promise<void>(() => {});
    }, quick);
    await queue.send("stuck");
    await expect.poll(() => signals.length).toBe(1);
    await consumer.stop({ withinMs: 50 });

    expect(signals[0]?.aborted).toBe(true);
    expect(await restOf(queue)).toEqual(["stuck"]);
  });

  it("gives the halves of a failed batch their original headers", async () => {
    const queue = connect().queue(newName());
    await queue.declare();
    await queue.sendAll([1, 2].map((body) => ({ body, headers: { cents: 100 } })));
    const seen: unknown[] = [];
    await using _ = queue.consumeBatch((messages) => {
      if (messages.length === 1) return seen.push(messages[0]?.headers.cents);
      for (const { headers } of messages) Object.assign(headers, { cents: 0 });
      throw new Error("too many");
    }, quick);

    await expect.poll(() => seen).toEqual([100, 100]);
  });

  it.each(["is missing at its start", "was deleted"])("waits for a queue that %s, and says so once", async (when) => {
    const queue = connect().queue(newName());
    const [handled, onError] = [[] as unknown[], vi.fn()];
    if (when === "was deleted") await queue.declare().then(() => queue.send("first"));
    await using _consumer = queue.consume(({ body }) => void handled.push(body), { ...quick, onError });
    if (when === "was deleted") {
      await expect.poll(() => queue.stats()).toMatchObject({ available: 0, leased: 0 });
      await queue.delete();
    }
    await expect.poll(() => String(onError.mock.lastCall)).toContain(`queue ${queue.name} is missing`);

    await queue.declare().then(() => queue.send("next"));
    await expect.poll(() => handled.at(-1)).toBe("next");
    expect(onError).toHaveBeenCalledOnce();
  });

  it("waits while the service runs on another store, and goes on when the right one is back", async () => {
    const name = newName();
    const [queue, other] = [connect().queue(name), await startCairn()];
    stops.push(other.stop);
    await queue.declare();
    const { fetch } = globalThis;
    let [isWrong, refusals] = [false, 0];
    intercept(({ path, body, headers }) => {
      if (!isWrong || !path.endsWith("/deliveries")) return false;
      refusals++;
      return fetch(other.url + path, { method: "POST", body, headers: { ...headers } });
    });
    const [handled, onError] = [[] as unknown[], vi.fn()];
    await using _consumer = queue.consume(({ body }) => void handled.push(body), { ...quick, onError });
    await queue.send("first");
    await expect.poll(() => queue.stats()).toMatchObject({ available: 0, leased: 0 });

    isWrong = true;
    await expect.poll(() => refusals).toBeGreaterThan(1);
    isWrong = false;
    await queue.send("second");

    await expect.poll(() => handled).toEqual(["first", "second"]);
    expect(onError.mock.calls.map(String)).toEqual([expect.stringContaining(`queue ${name} is missing`)]);
  });

  it("waits for its handlers when it stops after its queue was deleted", async () => {
    const queue = connect().queue(newName());
    await queue.declare();
    await queue.send("last");
    const { promise: isMissing, resolve: onError } = Promise.withResolvers<unknown>();
    let isHandled = false;
    const consumer = queue.consume(
      async () => {
        await fetch(`${service.baseUrl}/queues/${queue.name}`, { method: "DELETE" });
        await isMissing;
        await new Promise((resolve) => setTimeout(resolve, 100));
        isHandled = true;
      },
      { ...quick, waitSeconds: 0, concurrency: 2, onError },
    );

    await isMissing;
    await consumer.stop();
    expect(isHandled).toBe(true);
  });
});

const restOf = async (queue: ReturnType<Cairn["queue"]>): Promise<readonly unknown[]> => {
  const response = await fetch(`${service.baseUrl}/queues/${queue.name}/messages`);
  const { messages } = (await response.json()) as { messages: readonly { body: string }[] };
  return messages.map(({ body }) => JSON.parse(body) as unknown);
};
