/** Consumers that are stopped while their acquire waits. */
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { Transactions } from "../../../client/src/postgres.ts";
import { startCairn } from "../../../local/index.ts";
import { useBenches } from "../support/benches.ts";
import { down, intercept, never } from "../support/calls.ts";

const { newBench } = useBenches();

/** A wait of 20 s outlasts the deadline of `stop`, which then interrupts the call: `answers` stays empty. */
async function waiting(kind: string, waitSeconds = 20) {
  const bench = await newBench(kind);
  const { queue, method, errors } = bench;
  const handler = vi.fn();
  const options = { waitSeconds, onError: (error: unknown) => void errors.push(String(error)) };
  const db = bench.db as Transactions<unknown> | undefined;
  const start = (): (() => Promise<unknown>) => {
    if (method === "deliveries") {
      const stopping = new AbortController();
      const looping = (async () => {
        for await (const delivery of queue.deliveries({ ...options, signal: stopping.signal })) handler(delivery);
      })();
      return () => Promise.all([stopping.abort(), looping]);
    }
    const consumer =
      method === "consume"
        ? (db?.consume(queue, handler, options) ?? queue.consume(handler, options))
        : (db?.consumeBatch(queue, handler, options) ?? queue.consumeBatch(handler, options));
    return () => consumer.stop({ withinMs: 19_000 });
  };
  /** The queue allows one delivery, so a message that has used it up would be a dead letter. */
  const expectUntouched = async (): Promise<void> => {
    expect([handler.mock.calls, errors]).toEqual([[], []]);
    expect(await queue.counts()).toMatchObject({ available: 1, leased: 0 });
    for await (const delivery of queue.deliveries({ waitSeconds: 0 })) {
      expect(delivery).toMatchObject({ body: "late", deliveryCount: 1 });
      break;
    }
  };
  return { ...bench, start, expectUntouched };
}

const isAcquire = (path: string): boolean => path === "/queues/work/deliveries";

describe.each(["queue: consume", "queue: consumeBatch", "queue: deliveries", "SQL: consume", "SQL: consumeBatch"])(
  "%s",
  (kind) => {
    it("ends its wait, even if that call overtakes the acquire", async () => {
      const { start, queue, expectUntouched } = await waiting(kind);
      const [asked, overtaken] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
      const answers: unknown[] = [];
      const end = intercept(({ path, pass }) => {
        if (path === "/waits/end") return pass().finally(overtaken.resolve);
        if (!isAcquire(path)) return undefined;
        asked.resolve();
        return overtaken.promise.then(pass).then(async (response) => {
          answers.push(await response.clone().json());
          return response;
        });
      });
      const stop = start();
      await asked.promise;
      const startMs = performance.now();
      await stop();
      end();

      expect(answers).toEqual([{ deliveries: [] }]);
      expect(performance.now() - startMs).toBeLessThan(19_000);
      await queue.send("late");
      await expectUntouched();
    });

    it("returns a message that is on its way, and uses up no delivery", async () => {
      const { start, queue, expectUntouched } = await waiting(kind);
      const [leased, stopped] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
      const end = intercept(({ path, pass }) => {
        if (path === "/waits/end") return pass().finally(stopped.resolve);
        return isAcquire(path) && pass().finally(() => Promise.all([leased.resolve(), stopped.promise]));
      });
      const stop = start();
      await queue.send("late");
      await leased.promise;
      await stop();
      end();

      await expectUntouched();
    });
  },
);

const gateway = (status: number) => async () => Response.json({ message: "No" }, { status });

it.each<[string, () => Promise<Response>]>([
  ["API Gateway's 404", gateway(404)],
  ["a proxy's 403", gateway(403)],
  ["a proxy's empty 200", async () => new Response("")],
  ["a broken connection", down],
  ["silence", never],
])("a consumer whose call to end the wait gets %s awaits its acquire, and asks only once", async (_, answer) => {
  const { start, queue, expectUntouched } = await waiting("queue: consume");
  const [asked, refused] = [Promise.withResolvers<void>(), vi.fn(answer)];
  const end = intercept(({ path }) => (path === "/waits/end" ? refused() : void (isAcquire(path) && asked.resolve())));
  const stop = start();
  await asked.promise;
  const stopping = stop();
  await expect.poll(() => refused).toHaveBeenCalled();
  await queue.send("late");
  await stopping;
  end();

  expect(refused).toHaveBeenCalledOnce();
  await expectUntouched();
});

it("the service ends only the wait that the call names", async () => {
  const { url, stop } = await startCairn();
  onTestFinished(stop);
  const post = async (path: string, id: string, body = {}): Promise<unknown> => {
    const headers = { "wait-id": id, "content-type": "application/json" };
    return (await fetch(url + path, { method: "POST", headers, body: JSON.stringify(body) })).json();
  };
  await fetch(`${url}/queues/work`, { method: "PUT" });
  const [first, second] = ["first", "second"].map((id) => post("/queues/work/deliveries", id, { waitSeconds: 20 }));

  await expect.poll(() => post("/waits/end", "first")).toEqual({ ended: 1 });
  expect(await first).toEqual({ deliveries: [] });
  expect(await post("/waits/end", "first")).toEqual({ ended: 0 });
  expect(await post("/waits/end", "")).toMatchObject({ code: "invalid-argument" });
  await post("/queues/work/messages", "", { messages: [{ body: "a" }] });
  expect(await second).toMatchObject({ deliveries: [{ body: "a" }] });
});
