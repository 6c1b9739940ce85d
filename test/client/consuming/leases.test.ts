import { randomUUID } from "node:crypto";
import { afterEach, expect, it, vi } from "vitest";
import { deliveriesOf } from "../../../client/src/consuming/deliveries.ts";
import { type Leased, Leases } from "../../../client/src/consuming/leases.ts";
import { Polls } from "../../../client/src/consuming/polls.ts";
import type { CallOptions, Connection } from "../../../client/src/http/connection.ts";
import { Cairn } from "../../../client/src/index.ts";
import { Parts } from "../../../client/src/parts.ts";
import { useInProcessService } from "../../support/in-process.ts";

const service = useInProcessService();

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

/** A service that delivers a message at each call, and takes a second to extend a lease. */
function newLeases() {
  const calls = { acquired: 0, extended: 0 };
  const call = async (_: string, path: string) => {
    if (!path.endsWith("extend")) return { deliveries: [{ deliveryId: `d${++calls.acquired}` }] };
    calls.extended += 1;
    await new Promise((resolve) => setTimeout(resolve, 1_000));
    return { outcomes: [] };
  };
  return { calls, leases: new Leases({ call } as unknown as Connection, "q", 30) };
}

it("renews once per interval after the only message changed during a renewal", async () => {
  vi.useFakeTimers();
  const { calls, leases } = newLeases();
  await leases.acquire(1, 0);
  await vi.advanceTimersByTimeAsync(10_500);
  leases.forget("d1");
  await leases.acquire(1, 0);
  calls.extended = 0;
  await vi.advanceTimersByTimeAsync(60_000);

  expect(calls.extended).toBe(6);
  leases.forget("d2");
  await vi.advanceTimersByTimeAsync(1_000);
  expect(vi.getTimerCount()).toBe(0);
});

it("keeps a message whose handler works longer than the lease", async () => {
  // Only the renewals depend on an interval.
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
  const one = await service.process("one");
  let renewals = 0;
  vi.spyOn(globalThis, "fetch").mockImplementation(async (url, request) => {
    const { pathname } = new URL(String(url));
    const response = await one.fetch(pathname, request ?? {});
    if (pathname === "/deliveries/extend") renewals += 1;
    return new Response((await response.text()) || null, response);
  });
  const queue = new Cairn({ url: "http://in-process" }).queue(`q-${randomUUID()}`);
  await queue.declare();
  await queue.send("slow");
  const signals: AbortSignal[] = [];
  let finish = () => {};
  const consumer = queue.consume(
    ({ signal }) => {
      signals.push(signal);
      return new Promise<void>((resolve) => {
        finish = resolve;
      });
    },
    { concurrency: 2, leaseSeconds: 30, waitSeconds: 1 },
  );
  await expect.poll(() => signals.length).toBe(1);
  for (let seconds = 10; seconds <= 70; seconds += 10) {
    service.wait(10_000);
    vi.advanceTimersByTime(10_000);
    await expect.poll(() => renewals).toBe(seconds / 10);
  }
  expect((await one.client.acquire(queue.name)).body).toMatchObject({ deliveries: [] });
  finish();
  await consumer.stop();

  expect(signals.map(({ aborted }) => aborted)).toEqual([false]);
  service.wait(60_000);
  expect((await one.client.browse(queue.name)).body).toMatchObject({ messages: [] });
});

it("accepts a message although the answer to the first attempt was lost", async () => {
  const one = await service.process("one");
  let lost = 0;
  vi.spyOn(globalThis, "fetch").mockImplementation(async (url, request) => {
    const { pathname } = new URL(String(url));
    const response = await one.fetch(pathname, request ?? {});
    if (pathname === "/deliveries/accept" && lost++ === 0) throw new TypeError("fetch failed");
    return new Response((await response.text()) || null, response);
  });
  const queue = new Cairn({ url: "http://in-process" }).queue(`q-${randomUUID()}`);
  await queue.declare();
  await queue.send("one");
  for await (const delivery of queue.deliveries()) {
    await delivery.accept();
    expect(lost).toBe(2);
    await expect(delivery.accept()).rejects.toMatchObject({ code: "delivery-lost" });
    break;
  }
});

it("does not take a message for accepted when others may have had it since", async () => {
  vi.useFakeTimers();
  const call = async (_: string, path: string, { onRepeat }: CallOptions) => {
    if (path.endsWith("/deliveries")) return { deliveries: [{ deliveryId: "d" }] };
    if (path.endsWith("/extend")) throw new Error("no answer");
    await new Promise((resolve) => setTimeout(resolve, 8_000));
    onRepeat?.();
    return { outcomes: [{ status: "not-found" }] };
  };
  const leases = new Leases({ call } as unknown as Connection, "q", 30);
  const [leased] = await leases.acquire(1, 0);
  await vi.advanceTimersByTimeAsync(25_000);
  const accepting = expect(leases.accept(leased as Leased)).rejects.toMatchObject({ code: "delivery-lost" });
  await vi.advanceTimersByTimeAsync(8_000);
  await accepting;
});

it("gives back a message that comes after the loop was ended", async () => {
  const stopping = new AbortController();
  const released: unknown[] = [];
  const call = async (_: string, path: string, { body }: CallOptions) => {
    stopping.abort();
    if (path.endsWith("/release")) released.push(body);
    return { deliveries: [{ deliveryId: "d" }] };
  };
  const deliveries = deliveriesOf(
    new Leases({ call } as unknown as Connection, "q"),
    new Polls({}, { isWaitBilled: false }),
    {
      signal: stopping.signal,
    },
    new Parts(),
  );
  expect(await Array.fromAsync(deliveries)).toEqual([]);
  expect(released).toEqual([{ deliveryIds: ["d"], delaySeconds: 0, countDelivery: false }]);
});
