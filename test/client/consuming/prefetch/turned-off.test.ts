// tags: slow
/** Where `prefetch` can't work, the consumer says why, once, and handles its jobs without it. */
import { expect, it } from "vitest";
import type { ConsumeOptions, Consumer, Queue, SomeSettings } from "../../../../client/src/index.ts";
import type { PostgresOptions, Transactions } from "../../../../client/src/postgres.ts";
import { numerals } from "../../../support/names.ts";
import { type Store, useStores } from "../../options/stores.ts";
import { asksAhead, JOBS, preparesRound, stopRoundClock, watchRounds } from "../../support/rounds.ts";
import { watchWarnings } from "../../support/warnings.ts";

const { newQueue, open } = useStores();

interface Case {
  readonly reason: string;
  readonly options?: object;
  readonly settings?: SomeSettings;
  readonly store?: Store;
  readonly ofDb?: PostgresOptions;
  start?(db: Transactions<unknown>, queue: Queue, options: ConsumeOptions): Consumer;
}

const nothing = (): void => {};
const reason = "only db.consume()";
const rateLimit = { messages: 1_000, seconds: 1 };

const cases: Record<string, Case> = {
  "a rate limit": { reason: "rateLimit", settings: { rateLimit } },
  tenants: { reason: "tenants", settings: { tenants: true } },
  "a queue with one attempt": { reason: "maxDeliveries", settings: { maxDeliveries: 1 } },
  "the consumer's limit": { reason: "move maxDeliveries", options: { maxDeliveries: 3 } },
  keepResults: { reason: "keepResults", options: { keepResults: true } },
  "a short lease": { reason: "leaseSeconds to at least 6", options: { leaseSeconds: 5 } },
  "a function": { reason: "serverless", ofDb: { serverless: true } },
  "packs: false": { reason: "packs: false", ofDb: { packs: false } },
  DynamoDB: { reason: "PostgreSQL", store: "DynamoDB" },
  "db.consumeBatch": { reason, start: (db, queue, options) => db.consumeBatch(queue, nothing, options) },
  "db.consumeLong": { reason, start: (db, queue, options) => db.consumeLong(queue, () => nothing, options) },
  "queue.consume": { reason, start: (_, queue, options) => queue.consume(nothing, options) },
  "queue.consumeBatch": { reason, start: (_, queue, options) => queue.consumeBatch(nothing, options) },
};

const sendAndWait = async (queue: Queue, jobs = JOBS): Promise<void> => {
  await queue.sendAll(jobs.map((body) => ({ body })));
  await expect.poll(() => queue.stats()).toMatchObject({ available: 0, leased: 0, held: 0, deadLettered: 0 });
};

it.each(Object.entries(cases))("prefetch is off with %s", async (_, one) => {
  const queue = await newQueue({ deadLetterQueue: (await newQueue()).name, ...one.settings });
  const db = await open(one.store ?? "SQL", one.ofDb);
  stopRoundClock();
  const { rounds, calls } = watchRounds();
  const warnings = watchWarnings();
  const errors: unknown[] = [];
  const options = { prefetch: true, onError: (error: unknown) => errors.push(error), ...one.options };
  await using _consumer = one.start?.(db, queue, options) ?? db.consume(queue, nothing, options);
  await sendAndWait(queue);
  expect(warnings.codes()).toEqual(["CAIRN_NO_PREFETCH"]);
  expect(warnings.text()).toContain(`queue ${queue.name} works without prefetch`);
  expect(warnings.text()).toContain(one.reason);
  expect(calls.filter(asksAhead)).toHaveLength(one.settings ? 1 : 0);
  expect([...rounds, ...errors]).toEqual([]);
});

it.each(["yes", 10, 0])("a prefetch of %j is refused", async (prefetch) => {
  const [queue, db] = [await newQueue(), await open("SQL")];
  expect(() => db.consume(queue, nothing, { prefetch } as never)).toThrow("prefetch must be true or false, not");
});

it.each([
  ["are slow", "too slow", 500, false],
  ["set timers", "more than a quarter", 0, true],
])("a consumer says that it has no rounds if its jobs %s, but not after a few", async (_, reason, ms, setsTimer) => {
  const queue = await newQueue();
  const db = await open("SQL");
  const clock = stopRoundClock();
  const warnings = watchWarnings();
  await using _consumer = db.consume(
    queue,
    async ({ messageId }, tx) => {
      clock.advance(ms);
      if (setsTimer) await tx.schedule(queue, messageId, "later", { inSeconds: 3_600 });
    },
    { prefetch: true, concurrency: 3 },
  );
  await sendAndWait(queue);
  expect(warnings.codes()).toEqual([]);
  await sendAndWait(queue, numerals(100));
  expect(warnings.codes()).toEqual(["CAIRN_NO_PREFETCH"]);
  expect(warnings.text()).toContain(reason);
});

it.each([
  ["parts", [25, 18, 13, 9, 6, 4, 4, 4]],
  ["early", [25, 25, 25]],
])("a consumer says why if the service keeps refusing the field %s of its rounds", async (path, sizes) => {
  const queue = await newQueue();
  const db = await open("SQL");
  stopRoundClock();
  const refusal = {
    code: "invalid-argument",
    detail: "not today",
    retryable: false,
    errors: [{ path, message: "is wrong" }],
  };
  const { calls } = watchRounds(
    (call) => preparesRound(call) && Promise.resolve(Response.json(refusal, { status: 400 })),
  );
  const warnings = watchWarnings();
  await queue.sendAll(numerals(90).map((body) => ({ body })));
  await using _ = db.consume(queue, nothing, { prefetch: true });
  await sendAndWait(queue);
  const asked = calls.filter(preparesRound).map(({ body }) => JSON.parse(body).parts.length);
  expect(asked.slice(0, sizes.length)).toEqual(sizes);
  expect(warnings.codes()).toEqual(["CAIRN_NO_PREFETCH"]);
  expect(warnings.text()).toContain("not today");
});

it("pushed handlers and deliveries() say which consumer has the option", async () => {
  const db = await open("SQL");
  const queue = await newQueue();
  const options: object = { prefetch: true };
  expect(() => db.handler(nothing, options)).toThrow(reason);
  expect(() => db.batchHandler(nothing, options)).toThrow(reason);
  expect(() => db.longHandler(() => nothing, options)).toThrow(reason);
  expect(() => queue.deliveries(options)).toThrow(reason);
});

it("rounds begin a minute after the queue allows them, with the shortest lease and no limit", async () => {
  const queue = await newQueue({ rateLimit, maxDeliveries: 0 });
  const db = await open("SQL");
  const clock = stopRoundClock();
  const { rounds } = watchRounds();
  const warnings = watchWarnings();
  await using _ = db.consume(queue, nothing, { prefetch: true, leaseSeconds: 6, maxDeliveries: Infinity });
  await sendAndWait(queue);
  await queue.change({ rateLimit: null });
  clock.advance(60_000);
  await sendAndWait(queue);
  expect(rounds).toHaveLength(1);
  expect(warnings.codes()).toEqual(["CAIRN_NO_PREFETCH"]);
});
