import { randomUUID } from "node:crypto";
import { afterEach, expect, it, onTestFinished, vi } from "vitest";
import { Refills } from "../../../client/src/consuming/refills.ts";
import { Cairn, type Queue } from "../../../client/src/index.ts";
import { useInProcessService } from "../../support/in-process.ts";
import { expectOk, take } from "../../support/steps/moves.ts";

const service = useInProcessService();

afterEach(() => {
  vi.restoreAllMocks();
});

const numbers = (count: number) => Array.from({ length: count }, (_, i) => i);

/** A queue with a backlog. `onRefill` stands between the client and the service for calls that accept and acquire. */
async function backlog(count: number, onRefill = (pass: () => Promise<Response>) => pass(), options = {}) {
  const one = await service.process("one");
  const calls: unknown[] = [];
  vi.spyOn(globalThis, "fetch").mockImplementation(async (url, request) => {
    const { pathname } = new URL(String(url));
    const pass = async () => {
      const response = await one.fetch(pathname, request ?? {});
      return new Response((await response.text()) || null, response);
    };
    const isRefill = JSON.parse(String(request?.body ?? "{}")).accept !== undefined;
    calls.push(isRefill ? "refill" : pathname.split("/").at(-1));
    return isRefill ? onRefill(pass) : pass();
  });
  const queue = new Cairn({ url: "http://in-process" }).queue(`q-${randomUUID()}`);
  await queue.declare();
  await queue.sendAll(numbers(count).map((body) => ({ body, ...options })));
  const left = async () => expectOk(await one.client.browse(queue.name)).messages;
  const countOf = (name: string) => calls.filter((call) => call === name).length;
  return { queue, left, countOf, client: one.client };
}

async function consumeAll(queue: Queue, count: number, options = {}, isSettled = async () => true) {
  const [seen, errors]: [unknown[], unknown[]] = [[], []];
  const consumer = queue.consume(({ body }) => seen.push(body), {
    waitSeconds: 1,
    onError: (error) => errors.push(error),
    ...options,
  });
  await expect.poll(() => seen.length).toBe(count);
  await expect.poll(isSettled).toBe(true);
  await consumer.stop();
  return { seen, errors };
}

it.each([
  [1, {}],
  [4, {}],
  [1, { group: "one" }],
])("drains a backlog in order with one call a round (concurrency %i, %j)", async (concurrency, options) => {
  const { queue, left, countOf } = await backlog(12, undefined, options);
  // After `stop()`, the last accept would ask for no more messages.
  const isSettled = async () => (await queue.stats()).leased === 0;

  expect(await consumeAll(queue, 12, { concurrency }, isSettled)).toEqual({ seen: numbers(12), errors: [] });
  expect(countOf("refill")).toBe(12 / concurrency);
  expect(countOf("accept")).toBe(0);
  expect(await left()).toEqual([]);
});

it("does not search an empty queue with each accept", async () => {
  const { queue, countOf } = await backlog(1);
  const consumer = queue.consume(() => {}, { waitSeconds: 1 });
  for (const sent of numbers(5)) {
    await expect.poll(() => countOf("refill") + countOf("accept")).toBe(sent + 1);
    await expect.poll(() => countOf("deliveries")).toBeGreaterThan(sent + 1);
    await queue.send(sent);
  }
  await consumer.stop();

  expect(countOf("refill")).toBe(3);
});

/** The accepts at which a busy consumer asks for a message. `finds` says whether it gets one. */
async function refillsAt(accepts: number, finds: (accept: number) => boolean): Promise<readonly number[]> {
  const refills = new Refills<number>();
  await refills.take(1, async () => [0]);
  const asked: number[] = [];
  for (const accept of numbers(accepts)) {
    refills.allow(new AbortController().signal);
    if (refills.isDue()) {
      asked.push(accept);
      await refills.add(1, Promise.resolve(finds(accept) ? [accept] : []));
    }
    await refills.take(1, async () => [accept]);
  }
  return asked;
}

it("makes no pause after a single miss, however often that happens", async () => {
  expect(await refillsAt(10, (accept) => accept % 2 === 1)).toEqual(numbers(10));
});

it("pauses for one more accept after each further miss in a row, and for at most 20", async () => {
  const asked = await refillsAt(300, () => false);

  const pauses = asked.slice(1).map((accept, i) => accept - Number(asked[i]) - 1);
  expect(pauses).toEqual([...numbers(21), 20, 20, 20]);
});

it("accepts alone on a service that knows no refills, and reports nothing", async () => {
  const refusal = async () =>
    Response.json({ code: "invalid-argument", detail: "accept is unknown", retryable: false }, { status: 400 });
  const { queue, left, countOf } = await backlog(5, refusal);

  expect(await consumeAll(queue, 5)).toEqual({ seen: numbers(5), errors: [] });
  expect([countOf("refill"), countOf("accept")]).toEqual([1, 5]);
  expect(await left()).toEqual([]);
});

it("loses no message and handles none twice when the answer of a refill is lost", async () => {
  const { queue, left } = await backlog(3, (pass) => pass().then(() => Promise.reject(new TypeError("fetch failed"))));

  expect(await consumeAll(queue, 2)).toEqual({ seen: [0, 2], errors: [] });
  service.wait(31_000);
  expect(await consumeAll(queue, 1)).toEqual({ seen: [1], errors: [] });
  expect(await left()).toEqual([]);
});

it("releases the messages of a refill that ends after stop(), without counting their delivery", async () => {
  const stopping = Promise.withResolvers();
  const { queue, client } = await backlog(2, (pass) => {
    stopping.resolve(consumer.stop());
    return pass();
  });
  const seen: unknown[] = [];
  const consumer = queue.consume(({ body }) => seen.push(body));
  await stopping.promise;

  expect(seen).toEqual([0]);
  expect(await take(client, queue.name)).toMatchObject([{ body: "1", deliveryCount: 1 }]);
});

it("changes its concurrency while it runs, and leases no more than its handlers can take", async () => {
  const { queue } = await backlog(12);
  const running: (() => void)[] = [];
  let isOpen = false;
  const handle = () => isOpen || new Promise<void>((resolve) => running.push(resolve));
  const consumer = queue.consume(handle, { waitSeconds: 1 });
  const expectState = (handlers: number, available: number) =>
    expect
      .poll(async () => ({ handlers: running.length, ...(await queue.counts()) }))
      .toMatchObject({ handlers, leased: handlers, available });
  await expectState(1, 11);
  consumer.setConcurrency(4);
  await expectState(4, 8);

  consumer.setConcurrency(2);
  for (const handlers of [3, 2]) {
    running.shift()?.();
    await expectState(handlers, 8);
  }
  running.shift()?.();
  await expectState(2, 7);

  for (const wrong of [0, 1.5, Number.NaN]) expect(() => consumer.setConcurrency(wrong)).toThrow("an integer from 1");
  isOpen = true;
  for (const end of running.splice(0)) end();
  await expectState(0, 0);
  await consumer.stop();
});

it.each([
  [0, 100, true],
  [600, -100, true],
  [600, 100, false],
])(
  "after a full acquire of %i ms, with a job that was sent at %i, a refill is wanted: %s",
  async (ms, sentAtMs, isWanted) => {
    const clock = vi.spyOn(Date, "now").mockReturnValue(0);
    onTestFinished(() => clock.mockRestore());
    const refills = new Refills<number>();
    const acquire = async () => {
      clock.mockReturnValue(ms);
      return [sentAtMs];
    };
    await refills.take(1, acquire, Number);
    refills.allow(new AbortController().signal);
    expect(refills.isDue()).toBe(isWanted);
  },
);
