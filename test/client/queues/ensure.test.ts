import { afterEach, expect, it, vi } from "vitest";
import { Cairn, type Queue } from "../../../client/src/index.ts";
import { unique } from "../../support/names.ts";
import { useService } from "../../support/service.ts";

const service = useService();
const queueOf = (name = unique()): Queue => new Cairn({ url: service.baseUrl }).queue(name);

const realFetch = fetch;
afterEach(() => vi.restoreAllMocks());

it("creates a queue with its dead-letter queue, and then changes only what is given", async () => {
  const [queue, letters] = [queueOf(), queueOf()];
  const first = { deadLetterQueue: letters.name, maxDeliveries: 3, leaseSeconds: 7, partitions: 2 };
  expect(await queue.ensure({ ...first, rateLimit: null, push: null })).toMatchObject(first);
  expect(await letters.stats()).toMatchObject({ available: 0 });
  await queue.send("a");

  expect(await queue.ensure({ maxDeliveries: 5 })).toMatchObject({ ...first, maxDeliveries: 5 });
  expect(await queue.ensure()).toMatchObject({ ...first, maxDeliveries: 5 });
  expect(await queue.stats()).toMatchObject({ available: 1 });
});

it.for(["ensure", "create", "change"] as const)("%s takes a queue in place of its name", async (method) => {
  const [queue, letters] = [queueOf(), queueOf()];
  if (method !== "ensure") await letters.create();
  if (method === "change") await queue.create();
  await queue[method]({ deadLetterQueue: letters });

  expect(await queue.change({})).toMatchObject({ deadLetterQueue: letters.name });
  await expect(queue[method]({ deadLetterQueue: {} as never })).rejects.toThrow("deadLetterQueue needs a name");
});

it("creates a deleted dead-letter queue again, and leaves the settings of an existing one", async () => {
  const [queue, letters] = [queueOf(), queueOf()];
  await letters.create({ retentionSeconds: 60 });
  await queue.ensure({ deadLetterQueue: letters.name });
  expect(await letters.change({})).toMatchObject({ retentionSeconds: 60 });

  await letters.delete({ force: true });
  expect(await queue.ensure({ deadLetterQueue: letters.name, leaseSeconds: 9 })).toMatchObject({ leaseSeconds: 9 });
  expect(await letters.change({})).toMatchObject({ retentionSeconds: null });
});

it("never resumes a queue, and never lowers its partitions", async () => {
  const queue = queueOf();
  await queue.create({ partitions: 4, paused: true });
  const ensured = await queue.ensure({ partitions: 2, paused: false, leaseSeconds: 9 });
  expect(ensured).toMatchObject({ partitions: 4, paused: true, leaseSeconds: 9 });
  expect(await queue.ensure({ partitions: 6 })).toMatchObject({ partitions: 6, paused: true });
});

it("never resumes a subscription, and needs its target for a new queue", async () => {
  const [queue, push] = [queueOf(), { paused: false, batchSize: 5 }];
  await expect(queue.ensure({ push })).rejects.toThrow("push.target");
  await queue.create();
  const sent = vi.spyOn(globalThis, "fetch");
  await expect(queue.ensure({ push })).rejects.toThrow("the queue has no subscription yet");
  expect(JSON.parse(String(sent.mock.lastCall?.[1]?.body))).toEqual({ push: { batchSize: 5 } });
});

it("succeeds if the queue outgrows the given partitions during the call", async () => {
  const queue = queueOf();
  await queue.create();
  vi.spyOn(globalThis, "fetch").mockImplementation(async (url, request) => {
    if (request?.body === '{"partitions":2}' && request.method === "PATCH") await queue.change({ partitions: 8 });
    return realFetch(url, request);
  });
  expect(await queue.ensure({ partitions: 2 })).toMatchObject({ partitions: 8 });
});

it("applies the settings of each of several programs that start at once", async () => {
  const [queue, deadLetterQueue] = [queueOf(), unique()];
  const all = [{ leaseSeconds: 7 }, { retentionSeconds: 60 }, { partitions: 3 }, { paused: true }];
  await Promise.all(all.map((settings) => queue.ensure({ ...settings, deadLetterQueue })));
  expect(await queue.change({})).toMatchObject(Object.assign({ deadLetterQueue }, ...all));
});

it("refuses wrong settings, and creates no queue for them", async () => {
  const [queue, letters] = [queueOf(), queueOf()];
  for (const wrong of [{ leaseSeconds: 0 }, { deadLetterQueue: queue.name }, { deadLetterQueue: "a/b" }]) {
    const ensuring = queue.ensure({ deadLetterQueue: letters.name, ...wrong });
    await expect(ensuring).rejects.toMatchObject({ code: "invalid-argument" });
  }
  for (const one of [queue, letters]) await expect(one.stats()).rejects.toMatchObject({ code: "not-found" });

  await queue.create();
  await expect(queue.ensure({ partitions: 0 })).rejects.toThrow("partitions");
  await expect(queue.ensure({ priorities: 3 })).rejects.toThrow("can only be set when a queue is created");
});

it.each([
  [{}, { priorities: 3 }],
  [{}, { maxMessages: 5 }],
  [{}, { maxPerTenant: 5 }],
  [{}, { push: { batchSize: 5 } }],
  [{ tenants: true }, { partitions: 60 }],
])("a queue with %o that refuses %o gets no dead-letter queue, and no other change", async (first, wrong) => {
  const [queue, letters] = [queueOf(), queueOf()];
  const before = await queue.ensure(first);
  const ensuring = queue.ensure({ deadLetterQueue: letters.name, leaseSeconds: 9, ...wrong });
  await expect(ensuring).rejects.toMatchObject({ code: "invalid-argument" });
  await expect(letters.stats()).rejects.toMatchObject({ code: "not-found" });
  expect(await queue.change({})).toEqual(before);
});

it("creates and finds a queue without a change, which the first release lacks", async () => {
  const [queue, sent] = [queueOf(), vi.spyOn(globalThis, "fetch")];
  const settings = { leaseSeconds: 7, deadLetterQueue: unique() };
  for (const _ of [1, 2]) expect(await queue.ensure(settings)).toMatchObject(settings);
  expect(sent.mock.calls.map(([, request]) => request?.method)).not.toContain("PATCH");
});

it("is named by a create that finds other settings", async () => {
  const queue = queueOf();
  await queue.create();
  await expect(queue.create({ leaseSeconds: 7 })).rejects.toMatchObject({
    code: "precondition-failed",
    message: expect.stringMatching(/leaseSeconds is 30, not 7.*queue\.ensure\(\)/),
  });
});
