/** Filters, summaries, and the actions on all messages that match. */
import { expect, it, vi } from "vitest";
import type { LeasePage, Summary } from "../../../client/src/api.ts";
import { Cairn, type MessageFilter, type Queue, Reject } from "../../../client/src/index.ts";
import {
  actOnListed,
  type Caller,
  purgeMatching,
  redriveMatching,
  runMatchingNow,
  wholeSummary,
} from "../../../client/src/queues/matching.ts";
import { filteringCaller } from "../../../client/src/queues/where.ts";
import { GROUPS_PER_SUMMARY } from "../../../shared/domain/filter.ts";
import { useHttpApi } from "../../support/http-api.ts";
import { unique } from "../../support/names.ts";
import { take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";

const { baseUrl, client: c } = await useHttpApi();
const cairn = new Cairn({ url: baseUrl });
const caller = filteringCaller(cairn.connection);

const FULL = "mailbox … is full";

async function sharedLetters(maxMessages: number | null = null): Promise<Record<"mails" | "bills" | "failed", Queue>> {
  const [mails, bills, failed] = [cairn.queue(unique()), cairn.queue(unique()), cairn.queue(unique())];
  await failed.declare({ partitions: 3 });
  await mails.declare({ deadLetterQueue: failed.name, maxMessages });
  await bills.declare({ deadLetterQueue: failed.name });
  return { mails, bills, failed };
}

async function rejectAll({ name }: Queue, reason: string): Promise<void> {
  const { deliveries } = (await c.acquire(name, { maxMessages: 500 })).body;
  await c.reject(idsOf(deliveries), reason);
}

async function fail(queue: Queue, count: number, reason: string): Promise<void> {
  await queue.sendAll(Array.from({ length: count }, (_, body) => ({ body })));
  await rejectAll(queue, reason);
}

const available = async (queue: Queue): Promise<number> => (await queue.counts()).available;

const afterEachRedrive = (then: () => Promise<unknown>): Caller => ({
  async call<T>(...call: Parameters<Caller["call"]>): Promise<T> {
    const answer = await caller.call<T>(...call);
    if (call[0] === "POST") await then();
    return answer;
  },
});

it("counts, lists, redrives and purges all that match, beyond one page, and nothing else", async () => {
  const { mails, bills, failed } = await sharedLetters();
  await fail(mails, 300, "mailbox 1 is full");
  await fail(bills, 4, "mailbox 2 is full");
  await fail(mails, 5, "no such user");
  await fail(mails, 250, "mailbox 3 is full");

  const where = { source: mails.name, error: FULL };
  expect(await failed.summary()).toMatchObject({
    count: 559,
    groups: [{ ...where, count: 550 }, { count: 5 }, { count: 4 }],
  });
  expect(await Array.fromAsync(failed.messages({ where }))).toHaveLength(550);
  expect(await failed.redrive({ where })).toEqual({ redriven: 550, left: 0 });
  expect(await failed.purge({ where: { text: "SUCH USER", since: new Date(0) } })).toBe(5);
  expect(await Promise.all([mails, bills, failed].map(available))).toEqual([550, 0, 4]);
  expect(await failed.redrive({ where: { error: FULL }, to: mails.name })).toEqual({ redriven: 4, left: 0 });
  expect(await available(mails)).toBe(554);
});

it("an action with the time of a summary is safe to repeat", async () => {
  const { mails, failed } = await sharedLetters();
  await fail(mails, 3, "mailbox 1 is full");
  const where = { error: FULL, until: (await failed.summary()).at };
  await fail(mails, 2, "mailbox 2 is full");

  expect(await failed.redrive({ where })).toEqual({ redriven: 3, left: 0 });
  await rejectAll(mails, "mailbox 1 is full");
  expect(await failed.redrive({ where })).toEqual({ redriven: 0, left: 0 });
  expect(await failed.purge({ where })).toBe(0);
  expect(await available(failed)).toBe(5);
});

it.each([{}, { until: "2999-01-01T00:00:00Z" }])(
  "a redrive of %o doesn't move its own failures again",
  async (query) => {
    const { mails, failed } = await sharedLetters();
    for (const count of [300, 210]) await fail(mails, count, "mailbox 1 is full");
    const failsOnce = vi.fn().mockImplementationOnce(() => rejectAll(mails, "mailbox 1 is full"));
    const onProgress = vi.fn();
    const moved = await redriveMatching(afterEachRedrive(failsOnce), `/queues/${failed.name}`, query, { onProgress });
    expect(moved).toEqual({ redriven: 510, left: 0 });
    expect(onProgress.mock.calls).toEqual([[500], [510]]);
  },
);

it("no later page overtakes the messages that a full queue has left, and other queues still get theirs", async () => {
  const { mails, bills, failed } = await sharedLetters(300);
  for (const count of [300, 210]) await fail(mails, count, "mailbox 1 is full");
  await fail(bills, 2, "mailbox 1 is full");
  const makesRoom = afterEachRedrive(() => mails.purge());
  expect(await redriveMatching(makesRoom, `/queues/${failed.name}`, {})).toEqual({ redriven: 302, left: 210 });
  expect(await available(bills)).toBe(2);
});

it("runs and purges the retrying messages with one error", async () => {
  const { mails } = await sharedLetters();
  await mails.send("mailbox 0 is full", { delaySeconds: 600 });
  for (const reason of ["mailbox 1 is full", "no such user", "mailbox 2 is full", "timeout"]) {
    await mails.send("mail");
    await c.release(idsOf(await take(c, mails.name, 1)), { delaySeconds: 600, reason });
  }
  expect(await mails.summary({ error: FULL }, { state: "retrying" })).toMatchObject({ count: 2 });
  expect(await mails.runNow({ where: { text: "is full" } })).toBe(2);
  expect(await mails.purge({ where: { error: "timeout" } })).toBe(0);
  expect(await mails.purge({ where: { error: "timeout" }, state: "retrying" })).toBe(1);
  expect(await mails.counts()).toMatchObject({ available: 2, delayed: 2, retrying: 1 });
});

it("runs the delayed messages that match, if it is given that state", async () => {
  const { mails } = await sharedLetters();
  await mails.sendAll(["tea", "green tea", "coffee"].map((body) => ({ body, delaySeconds: 600 })));
  expect(await mails.runNow({ where: { text: "tea" }, state: "delayed" })).toBe(2);
});

it.each([
  ["purge", "available", 0, purgeMatching],
  ["purge", "retrying", 600, purgeMatching],
  ["runNow", "retrying", 600, runMatchingNow],
  [
    "redrive",
    "available",
    0,
    async (...[from, path, query]: Parameters<typeof purgeMatching>): Promise<number> => {
      const other = cairn.queue(unique());
      await other.declare();
      return (await redriveMatching(from, path, query, { to: other.name })).redriven;
    },
  ],
] as const)("%s spares a listed %s message that has failed with another error", async (_, state, delaySeconds, act) => {
  const { mails } = await sharedLetters();
  const [first] = await mails.sendAll([1, 2, 3].map((body) => ({ body })));
  await c.release(idsOf(await take(c, mails.name, 3)), { delaySeconds, reason: "duplicate" });
  const racing: Caller = {
    async call<T>(...call: Parameters<Caller["call"]>): Promise<T> {
      if (call[0] === "POST") {
        await mails.runNow([first?.sequence ?? ""]);
        await c.release(idsOf(await take(c, mails.name, 1)), { delaySeconds, reason: "lock timeout" });
      }
      return caller.call<T>(...call);
    },
  };
  expect(await act(racing, `/queues/${mails.name}`, { state, error: "duplicate" })).toBe(2);
  expect(await Array.fromAsync(mails.messages({ state }))).toMatchObject([
    { body: 1, lastFailure: { reason: "lock timeout" } },
  ]);
});

it("the end of listed leases spares one that another consumer has got since", async () => {
  const { mails } = await sharedLetters();
  const path = `/queues/${mails.name}/leases`;
  await mails.sendAll([1, 2].map((body) => ({ body })));
  const deliveries = await take(c, mails.name, 2);
  const { leases } = await caller.call<LeasePage>("GET", path);
  await c.release(idsOf(deliveries.slice(0, 1)));
  await take(c, mails.name, 1);
  expect(await actOnListed(caller, `${path}/end`, leases)).toEqual({ ended: 1 });
  expect(await Array.fromAsync(mails.messages({ state: "leased" }))).toMatchObject([{ body: 1 }]);
});

it.each([
  [{ tenant: undefined, text: "full" }, "tenant is undefined"],
  [{ tenant: null }, "tenant is null"],
  [{ error: "" }, "error is empty"],
  [{ tenant: 7 }, "must be a string"],
  [{ tennant: "acme" }, "no condition tennant"],
  [{ since: new Date("never") }, "since must be a date"],
  [{ until: "2030-01-31" }, "no time zone"],
  [{}, "would select all"],
  [undefined, "must be an object"],
  [new Map([["tenant", "acme"]]), "must be an object"],
])("the filter %o throws, and changes nothing", async (given, text) => {
  const { mails, failed } = await sharedLetters();
  await fail(mails, 1, "full");
  const where = given as MessageFilter;
  await expect(failed.purge({ where })).rejects.toThrow(text);
  await expect(failed.redrive({ where })).rejects.toThrow(text);
  await expect(failed.runNow({ where })).rejects.toThrow(text);
  await expect(failed.purge(undefined, { where } as object)).rejects.toThrow("takes a filter first");
  expect(await available(failed)).toBe(1);
});

it("refuses a filter beside sequences, and one that a proxy has removed", async () => {
  const { mails, failed } = await sharedLetters();
  await fail(mails, 1, "full");
  await expect(failed.redrive({ where: { text: "full" }, sequences: ["7"] })).rejects.toThrow("no sequences");
  const proxy: Caller = { call: (method, path, body) => caller.call(method, path.replace(/\?.*/, ""), body) };
  await expect(purgeMatching(proxy, `/queues/${failed.name}`, { tenant: "acme" })).rejects.toThrow(
    "forward query strings",
  );
  expect(await available(failed)).toBe(1);
});

it("a chart counts the runs, and says what the queue keeps", async () => {
  const { mails } = await sharedLetters();
  const history = { doneSeconds: 0, failedSeconds: 600 };
  await mails.change({ history });
  await mails.send("fine");
  await c.accept(idsOf(await take(c, mails.name, 1)));
  await fail(mails, 3, "full");
  const chart = await mails.chart({ stepMinutes: 60 });
  expect(chart.total.counts).toEqual({ dead: 3 });
  expect(chart).toMatchObject({ history, steps: [{ at: expect.stringMatching(/:00:00.000Z$/), ...chart.total }] });
  expect((await mails.chart({ since: Date.now() + 3_600_000 })).steps).toEqual([]);
  await expect(mails.chart({ stepMinutes: 0 })).rejects.toThrow("from 1 to 1440");
});

it("an action continues a call that has run out of time", async () => {
  const messages = ["1", "2", "3"].map((sequence) => ({ sequence, state: "available" }));
  const answering = (...answers: object[]): Caller => ({
    call: async <T>(method: string) => (method === "GET" ? { at: "", messages } : answers.shift()) as T,
  });
  expect(await purgeMatching(answering({ purged: 1, more: true }, { purged: 2, more: false }), "", {})).toBe(3);
  const stuck = answering(...[1, 1, 0].map((redriven) => ({ redriven, left: 0, more: true })));
  expect(await redriveMatching(stuck, "", {}, { to: "other" })).toEqual({ redriven: 2, left: 1 });
});

it("a summary adds up its pages, which all end at the time of the first", async () => {
  const day = (n: number): string => `2030-01-0${n}T00:00:00.000Z`;
  const group = (source: string, count: number, first: number, last: number): Summary["groups"][number] => ({
    source,
    error: "full",
    example: "full",
    count,
    firstAt: day(first),
    lastAt: day(last),
  });
  const page = (at: number, ...groups: Summary["groups"]): Summary => ({
    at: day(at),
    count: groups.reduce((sum, { count }) => sum + count, 0),
    groups,
    sources: groups.map(({ source = "", count }) => ({ source, count })),
  });
  const call = vi
    .fn()
    .mockResolvedValueOnce({ ...page(8, group("a", 3, 1, 1), group("b", 2, 2, 5)), cursor: "17" })
    .mockResolvedValueOnce(page(9, group("b", 4, 1, 3)));
  expect(await wholeSummary({ call }, "/sum", { tenant: "t" })).toEqual(
    page(8, group("b", 6, 1, 5), group("a", 3, 1, 1)),
  );
  expect(call).toHaveBeenLastCalledWith("GET", `/sum?tenant=t&until=${encodeURIComponent(day(8))}&cursor=17`);
});

it("a summary marks each count that one of its pages may have left out or counted too low", async () => {
  const at = "2030-01-01T00:00:00.000Z";
  const group = (error: string, count: number): Summary["groups"][number] => ({
    error,
    example: error,
    count,
    firstAt: at,
    lastAt: at,
  });
  const first = [group("in both", 10), group("too low", 6), group("left out", 3)];
  const rare = Array.from({ length: GROUPS_PER_SUMMARY - 3 }, (_, i) => group(`rare ${i}`, 1));
  const second = [group("outage", 900), group("in both", 2), { ...group("too low", 2), exact: false }, ...rare];
  const call = vi
    .fn()
    .mockResolvedValueOnce({ at, count: 25, groups: first, cursor: "17" })
    .mockResolvedValueOnce({ at, count: 2_000, groups: second });
  const { groups } = await wholeSummary({ call }, "/sum", {});
  expect(groups.slice(0, 4).map(({ error, count, exact }) => [error, count, exact])).toEqual([
    ["outage", 900, undefined],
    ["in both", 12, undefined],
    ["too low", 8, false],
    ["left out", 3, false],
  ]);
});

it("a dead letter has the cause of its Reject, and the default onError names the job", async () => {
  const { mails, failed } = await sharedLetters();
  using logged = vi.spyOn(console, "error").mockReturnValue();
  const error = new Reject("no template", { cause: new RangeError("no such language") });
  await mails.send(1, { messageId: "m1", key: "user\n%s" });
  const consumer = mails.consume(() => Promise.reject(error));
  await expect.poll(() => available(failed)).toBe(1);
  await consumer.stop();

  expect((await failed.summary()).groups).toMatchObject([{ error: "no template  ← RangeError: no such language" }]);
  const job = JSON.stringify({ queue: mails.name, messageId: "m1", key: "user\n%s", attempt: 1 });
  expect(logged.mock.calls).toEqual([["Error in the job %s:", job, expect.objectContaining({ stack: error.stack })]]);
});
