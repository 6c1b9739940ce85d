// tags: slow
/** Where rounds can't work, or would weaken a guarantee, the consumer handles its jobs without them, and in silence. */
import { expect, it } from "vitest";
import type { ConsumeOptions, Consumer, Queue, SomeSettings } from "../../../../client/src/index.ts";
import type { PostgresOptions, Transactions } from "../../../../client/src/postgres.ts";
import { numerals } from "../../../support/names.ts";
import { type Store, useStores } from "../../options/stores.ts";
import { asksAhead, JOBS, preparesRound, RECOVERING, stopRoundClock, watchRounds } from "../../support/rounds.ts";
import { watchWarnings } from "../../support/warnings.ts";

const { newQueue, open } = useStores();

interface Case {
  readonly options?: object;
  readonly settings?: SomeSettings;
  readonly store?: Store;
  readonly ofDb?: PostgresOptions;
  start?(db: Transactions<unknown>, queue: Queue, options: ConsumeOptions): Consumer;
}

const nothing = (): void => {};
const rateLimit = { messages: 1_000, seconds: 1 };

const cases: Record<string, Case> = {
  "prefetch: false": { options: { prefetch: false } },
  "no recovery": { ofDb: { recoverEverySeconds: 0 } },
  priorities: { settings: { priorities: 2 } },
  "a rate limit": { settings: { rateLimit } },
  tenants: { settings: { tenants: true } },
  "a queue with one attempt": { settings: { maxDeliveries: 1 } },
  "the consumer's limit": { options: { maxDeliveries: 3 } },
  keepResults: { options: { keepResults: true } },
  "a short lease": { options: { leaseSeconds: 14 } },
  "a function": { ofDb: { serverless: true } },
  "packs: false": { ofDb: { packs: false } },
  DynamoDB: { store: "DynamoDB" },
  "db.consumeBatch": { start: (db, queue, options) => db.consumeBatch(queue, nothing, options) },
  "db.consumeLong": { start: (db, queue, options) => db.consumeLong(queue, () => nothing, options) },
  "queue.consume": { start: (_, queue, options) => queue.consume(nothing, options) },
  "queue.consumeBatch": { start: (_, queue, options) => queue.consumeBatch(nothing, options) },
};

const sendAndWait = async (queue: Queue, jobs = JOBS): Promise<void> => {
  await queue.sendAll(jobs.map((body) => ({ body })));
  await expect.poll(() => queue.stats()).toMatchObject({ available: 0, leased: 0, held: 0, deadLettered: 0 });
};

it.each(Object.entries(cases))("there are no rounds with %s", async (_, one) => {
  const queue = await newQueue({ deadLetterQueue: (await newQueue()).name, ...one.settings });
  const db = await open(one.store ?? "SQL", { ...RECOVERING, ...one.ofDb });
  stopRoundClock();
  const { rounds, calls } = watchRounds();
  const warnings = watchWarnings();
  const errors: unknown[] = [];
  const options = { prefetch: true, onError: (error: unknown) => errors.push(error), ...one.options };
  await using _consumer = one.start?.(db, queue, options) ?? db.consume(queue, nothing, options);
  await sendAndWait(queue);
  expect(calls.filter(asksAhead)).toHaveLength(one.settings ? 1 : 0);
  expect([...rounds, ...errors, ...warnings.codes()]).toEqual([]);
});

it.each([{}, { prefetch: true }])("there are rounds with the options %j", async (options) => {
  const [queue, db] = [await newQueue(), await open("SQL", RECOVERING)];
  stopRoundClock();
  const { rounds } = watchRounds();
  const warnings = watchWarnings();
  await using _ = db.consume(queue, nothing, options);
  await sendAndWait(queue);
  expect([rounds.length, warnings.codes()]).toEqual([1, []]);
});

it.each(["yes", 10, 0])("a prefetch of %j is refused", async (prefetch) => {
  const [queue, db] = [await newQueue(), await open("SQL", RECOVERING)];
  expect(() => db.consume(queue, nothing, { prefetch } as never)).toThrow("prefetch must be true or false, not");
});

it.each([
  ["parts", [25, 18, 13, 9, 6, 4, 4, 4]],
  ["early", [25, 25, 25]],
])("a consumer goes on if the service keeps refusing the field %s of its rounds", async (path, sizes) => {
  const queue = await newQueue();
  const db = await open("SQL", RECOVERING);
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
  await queue.sendAll(numerals(90).map((body) => ({ body })));
  await using _ = db.consume(queue, nothing);
  await sendAndWait(queue);
  const asked = calls.filter(preparesRound).map(({ body }) => JSON.parse(body).parts.length);
  expect(asked.slice(0, sizes.length)).toEqual(sizes);
});

it("pushed handlers and deliveries() say which consumer has the option", async () => {
  const db = await open("SQL", RECOVERING);
  const queue = await newQueue();
  const reason = "only db.consume()";
  const options: object = { prefetch: true };
  expect(() => db.handler(nothing, options)).toThrow(reason);
  expect(() => db.batchHandler(nothing, options)).toThrow(reason);
  expect(() => db.longHandler(() => nothing, options)).toThrow(reason);
  expect(() => queue.deliveries(options)).toThrow(reason);
});

it("rounds begin a minute after the queue allows them, with the shortest lease and no limit", async () => {
  const queue = await newQueue({ rateLimit, maxDeliveries: 0 });
  const db = await open("SQL", RECOVERING);
  const clock = stopRoundClock();
  const { rounds } = watchRounds();
  await using _ = db.consume(queue, nothing, { leaseSeconds: 15, maxDeliveries: Infinity });
  await sendAndWait(queue);
  await queue.change({ rateLimit: null });
  clock.advance(60_000);
  await sendAndWait(queue);
  expect(rounds).toHaveLength(1);
});
