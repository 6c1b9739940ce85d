// tags: slow on-embedded nightly-on-dynamodb nightly-on-postgres-store nightly-on-pgbouncer
/** The rules of a round. */
import { describe, expect, it, vi } from "vitest";
import { roundClock } from "../../../../client/src/consuming/round-clock.ts";
import { numerals } from "../../../support/names.ts";
import { wait } from "../../../support/poll.ts";
import { isPack, meetingOf, partsOf } from "../../support/crowd.ts";
import { asksAhead, JOBS, preparesRound, RECOVERING, startRounds } from "../../support/rounds.ts";
import { down, type Shop, useShops } from "../../support/shop.ts";

const newShop = useShops();

const expectStats = ({ queue }: Shop, stats: object) => expect.poll(() => queue.stats()).toMatchObject(stats);

/** Leases the waiting jobs, and returns which attempt that is for each. */
const nextAttempts = async ({ call, name }: Shop): Promise<number[]> => {
  const { deliveries } = await call("POST", `/queues/${name}/deliveries`, { maxMessages: 25 });
  return deliveries.map(({ deliveryCount }: { deliveryCount: number }) => deliveryCount);
};

const newTarget = (shop: Shop) => shop.cairn.queue<string>(`${shop.name}-next`).declare();

describe("a round", () => {
  it("has up to 25 jobs, which share their prepare and commit, but not their transactions", async () => {
    const shop = await newShop();
    const run = await startRounds(shop, { jobs: numerals(30) });
    await run.expectDone();
    expect(run.rounds).toEqual([25, 5]);
    const calls = run.calls.slice(run.calls.findIndex(preparesRound)).filter(({ path }) => path.startsWith("/dtx/"));
    expect(calls.map(({ path }) => isPack(path.split("/")[2] ?? ""))).toEqual([true, true, true, true]);
    expect(await shop.column("select distinct xmin::text from orders")).toHaveLength(30);
    expect(shop.errors).toEqual([]);
  });

  it("is smaller if the jobs are slower, and there is none if they are slow", async () => {
    const handler = (): void => run.clock.advance(60);
    const run = await startRounds(await newShop(), { jobs: numerals(7), warmUpMs: 30, handler });
    await run.expectDone();
    expect(run.rounds).toEqual([4]);
  });

  it.each([
    ["groups", (i: number) => ({ group: String(Math.floor(i / 100)) })],
    ["delays", (i: number) => ({ delaySeconds: i % 100 === 0 ? 0 : 3_600 })],
  ])("shrinks while %s spread its jobs over large records, and grows again afterwards", async (_, fieldsAt) => {
    const shop = await newShop();
    const fieldsOf = (body: string): object => fieldsAt(Number(body));
    const run = await startRounds(shop, { jobs: numerals(2_500), fieldsOf });
    await expect.poll(() => run.rounds.length).toBeGreaterThan(2);
    expect(run.rounds.slice(0, 3)).toEqual([6, 6, 6]);

    await shop.queue.purge();
    await shop.queue.sendAll(numerals(150).map((body) => ({ body: `plain ${body}` })));
    await expect.poll(() => Math.max(...run.rounds)).toBeGreaterThan(8);
    run.expectFirstAttempts();
  });

  it("leaves out a job on its last attempt", async () => {
    const shop = await newShop({ maxDeliveries: 2, deadLetterQueue: (await newShop()).name });
    const beforeRound = async (): Promise<void> => {
      const { deliveries } = await shop.call("POST", `/queues/${shop.name}/deliveries`, { maxMessages: 1 });
      await shop.call("POST", "/deliveries/release", { deliveryIds: [deliveries[0].deliveryId] });
    };
    const run = await startRounds(shop, { beforeRound, holdAt: "0" });
    expect(run.started).toMatchObject([{ lastDelivery: true }]);
    await expectStats(shop, { leased: 1, held: 0, available: 4 });
    run.resume();
    await run.expectDone();
  });

  it("remembers its jobs with keys as done", async () => {
    const shop = await newShop();
    const queue = await newTarget(shop);
    const run = await startRounds(shop, { queue, fieldsOf: (key) => ({ key }) });
    await run.expectDone();
    for (const key of JOBS) expect(await queue.outcome(key, { waitSeconds: 0 })).toMatchObject({ state: "done" });
  });

  it("keeps each group in order, even if a job fails", async () => {
    const shop = await newShop();
    const jobs = ["a1", "a2", "a3", "b1", "b2", "b3", "c1", "c2", "c3"];
    const run = await startRounds(shop, {
      jobs,
      fieldsOf: (body) => ({ group: body.charAt(0) }),
      handler: ({ body, deliveryCount }) => body === "b1" && deliveryCount === 1 && Promise.reject(new Error("no")),
      options: { concurrency: 3 },
    });
    await run.expectDone();
    const items = (await shop.items()).map(String);
    expect(items.toSorted((a, b) => a.charCodeAt(0) - b.charCodeAt(0))).toEqual(jobs);
  });
});

it("the real clock of rounds runs, and fires the timers that were not cancelled", async () => {
  const elapsedMs = roundClock.start();
  const cancelled = vi.fn();
  roundClock.after(1, cancelled)();
  await new Promise<void>((resolve) => roundClock.after(10, resolve));
  expect(elapsedMs()).toBeGreaterThan(0);
  expect(cancelled).not.toHaveBeenCalled();
});

describe("no job starts under a lease ahead", () => {
  it.each(["is lost", "gets no answer", "is answered after a freeze"])("if the prepare %s", async (fault) => {
    const shop = await newShop();
    const run = await startRounds(shop, {
      rule(call): Promise<Response> | false {
        if (!preparesRound(call)) return false;
        if (fault === "is answered after a freeze") return call.pass().finally(() => run.clock.freezeFor(60_000));
        return fault === "is lost" ? down() : call.pass().then(down);
      },
    });
    await expect.poll(shop.items).toEqual(JOBS);
    await shop.expectEmpty();
    const ahead = JSON.parse(String(run.calls.find(preparesRound)?.body)).accept;
    expect(ahead).toHaveLength(5);
    expect(run.started.filter(({ deliveryId }) => ahead.includes(deliveryId))).toEqual([]);
    run.expectFirstAttempts();
  });
});

describe("a part", () => {
  it("is given up if its job fails, which uses up one attempt of only that job", async () => {
    const shop = await newShop();
    const run = await startRounds(shop, {
      handler: ({ body }) => body === "2" && Promise.reject(new Error("the bank is down")),
      options: { retryDelaySeconds: 3_600 },
    });
    await expectStats(shop, { settled: 5, retrying: 1, held: 0 });
    expect(await shop.items()).toEqual(["0", "1", "3", "4"]);
    expect(await Array.fromAsync(shop.queue.messages({ state: "retrying" }))).toMatchObject([{ deliveryCount: 1 }]);
    run.expectFirstAttempts();
    expect(run.rounds).toEqual([5]);
  });

  it("is not given up while its COMMIT runs, and a stop waits until Cairn has that commit", async () => {
    const shop = await newShop();
    await shop.admin.query("alter table orders add unique (item) deferrable initially deferred");
    const rival = await shop.newPool().connect();
    await rival.query("begin; insert into orders (item) values ('1')");
    const run = await startRounds(shop);
    try {
      await expect
        .poll(() => shop.column("select 1 from pg_locks where not granted and locktype = 'transactionid'"))
        .toEqual([1]);
      run.clock.advance(250);
      await expectStats(shop, { settled: 2, held: 1, available: 3 });
      void run.consumer.stop();
    } finally {
      await rival.query("rollback");
      rival.release();
    }
    await run.consumer.done;
    expect(await shop.queue.stats()).toMatchObject({ settled: 3, held: 0, leased: 0, available: 3 });
    expect(await shop.items()).toEqual(["0", "1"]);
    expect(run.rounds).toEqual([5]);
    expect(shop.errors).toEqual([]);
  });

  it("swallows neither a timer nor a two-phase send", async () => {
    const shop = await newShop();
    const next = await shop.cairn.queue(`${shop.name}-next`).declare({ maxMessages: 100 });
    const run = await startRounds(shop, {
      jobs: numerals(10),
      async handler({ body }, tx) {
        if (body === "7") await tx.send(next, "receipt");
        if (body === "8") await tx.schedule(next, "reminder", "pay", { inSeconds: 3_600 });
      },
    });
    await run.expectDone();
    expect(await shop.bodiesOn(next.name)).toEqual(["receipt"]);
    expect(await next.timer("reminder")).toBeDefined();
    run.expectFirstAttempts();
    expect(shop.errors).toEqual([]);
  });

  it("serves a job that sends through the outbox, and accepts its own message", async () => {
    const shop = await newShop();
    const next = await newTarget(shop);
    const run = await startRounds(shop, {
      db: await shop.open({ ...RECOVERING, outbox: true }),
      handler: (message, tx) => Promise.all([tx.send(next, message.body), tx.accept(message)]),
    });
    await run.expectDone();
    await expect.poll(() => shop.bodiesOn(next.name)).toEqual(JOBS);
    expect(run.calls.filter(({ path }) => path.endsWith("/rollback"))).toEqual([]);
  });
});

it.each(["send", "throw", "fail at their COMMIT"])("rounds pause while many jobs %s, and then go on", async (miss) => {
  const shop = await newShop();
  // A send to a queue with a limit needs the transaction's own branch.
  const next = await shop.cairn.queue(`${shop.name}-next`).declare({ maxMessages: 100 });
  await shop.admin.query("create table seats (seat int unique deferrable initially deferred)");
  const run = await startRounds(shop, {
    jobs: numerals(20),
    warmUpMs: 30,
    holdAt: "5",
    options: { retryDelaySeconds: 3_600 },
    handler({ body }, tx) {
      if (body !== "2" && body !== "3") return undefined;
      if (miss === "throw") throw new Error("no");
      return miss === "send" ? tx.send(next, body) : tx.query("insert into seats values (1), (1)");
    },
  });
  expect(run.rounds).toEqual([4]);
  run.resume();
  await expect.poll(() => run.rounds.length).toBeGreaterThan(1);
  await expectStats(shop, miss === "send" ? { settled: 21 } : { settled: 19, retrying: 2 });
});

describe("unstarted jobs return uncounted", () => {
  it("after 250 ms, when the running job gets its lease back", async () => {
    const shop = await newShop();
    const run = await startRounds(shop, { holdAt: "1" });
    run.clock.advance(249);
    await expectStats(shop, { held: 5 });
    run.clock.advance(1);
    await expectStats(shop, { settled: 2, leased: 1, held: 0, available: 3 });
    run.resume();
    await run.expectDone();
    expect(JOBS.flatMap(run.attemptsOf)).toEqual([1, 1, 1, 1, 1]);
    expect(run.started.filter(({ signal }) => signal.aborted)).toEqual([]);
    expect(shop.errors).toEqual([]);
  });

  it("after a freeze, even before the timer has run, so a pause holds", async () => {
    const shop = await newShop();
    const run = await startRounds(shop, { holdAt: "1" });
    await shop.queue.change({ paused: true });
    run.clock.freezeFor(250);
    const { length } = run.calls;
    run.resume();
    await expectStats(shop, { settled: 3, leased: 0, held: 0, available: 3 });
    // The running job has not trusted its part.
    expect(run.calls.slice(length).filter(({ path }) => path.endsWith("/prepare"))).toHaveLength(1);
    await shop.queue.change({ paused: false });
    await run.expectDone();
    run.expectFirstAttempts();
  });

  it("even if a recovery has given them leases that count", async () => {
    const shop = await newShop();
    const run = await startRounds(shop, { holdAt: "0" });
    const [, ...waiting] = partsOf(run.calls.find(preparesRound)?.path.split("/")[2] ?? "");
    for (const xid of waiting) await shop.call("POST", `/dtx/${xid}/rollback`);
    await expectStats(shop, { leased: 4, held: 1 });
    run.clock.advance(250);
    await expectStats(shop, { leased: 1, held: 0, available: 4 });
    run.resume();
    await run.expectDone();
    run.expectFirstAttempts();
  });

  it("when the concurrency rises, because a recovery relies on the old one", async () => {
    const meet = meetingOf(3);
    const run = await startRounds(await newShop(), { holdAt: "1", handler: ({ body }) => body > "1" && meet() });
    run.consumer.setConcurrency(4);
    await expect.poll(() => run.started).toHaveLength(5);
    run.resume();
    await run.expectDone();
    expect(run.calls.filter(preparesRound).map(({ body }) => JSON.parse(body).early)).toEqual([1, 3]);
    run.expectFirstAttempts();
  });

  it.each(["the consumer", "the client"])("as soon as %s stops, which leaves no commit behind", async (what) => {
    const shop = await newShop();
    const cairn = await shop.newCairn();
    const db = await shop.open(RECOVERING, undefined, cairn);
    const run = await startRounds(shop, {
      db,
      queue: cairn.queue<string>(shop.name),
      holdAt: "2",
      // A commit that the stop doesn't wait for would arrive after the check below.
      rule: ({ path, pass }) => path.endsWith("/commit") && wait(200).then(pass),
    });
    const stopping = (what === "the client" ? cairn : run.consumer).stop({ withinMs: 100_000 });
    await expectStats(shop, { settled: 3, held: 1, available: 2 });
    run.resume();
    await stopping;
    expect(await shop.queue.stats()).toMatchObject({ settled: 4, held: 0, leased: 0 });
    expect(await shop.items()).toEqual(["0", "1", "2"]);
    expect(await nextAttempts(shop)).toEqual([1, 1]);
    expect(run.rounds).toEqual([5]);
    expect(shop.errors).toEqual([]);
  });

  it.each([
    ["acquire", asksAhead],
    ["prepare", preparesRound],
  ])("if the consumer stops during the %s of their round", async (_, isCall) => {
    const shop = await newShop();
    const stopping = new AbortController();
    const run = await startRounds(shop, {
      options: { signal: stopping.signal },
      rule: (call) => isCall(call) && call.pass().finally(() => stopping.abort()),
    });
    await run.consumer.done;
    expect(run.started).toEqual([]);
    expect(run.rounds).toEqual(isCall === preparesRound ? [5] : []);
    expect(await nextAttempts(shop)).toEqual([1, 1, 1, 1, 1]);
  });
});
