/** Dead letters that have a batch each: what it costs to list and to redrive them, and that a redrive keeps their order. */
import { expect, it, vi } from "vitest";
import { findByKey } from "../../../../shared/broker/queues/by-key.ts";
import { browse } from "../../../../shared/broker/queues/inspect/browse.ts";
import { getQueue } from "../../../../shared/broker/queues/inspect/statistics.ts";
import { redrive } from "../../../../shared/broker/queues/settle/redrive.ts";
import type { Properties } from "../../../../shared/domain/message.ts";
import type { MessageBatch } from "../../../../shared/domain/message-batch.ts";
import { answered } from "../../../support/steps/branches.ts";
import { declared, messageOf, put, take } from "../../../support/steps/messages.ts";
import { useTable } from "../../../support/tables/table.ts";

const table = useTable();

const upTo = (length: number): number[] => Array.from({ length }, (_, n) => n);

/** The body of each is its number. */
const failed = async (count: number, propertiesOf: (n: number) => Partial<Properties>) => {
  const letters = await declared(table.call(), { maxMessages: count });
  const { name } = await declared(table.call());
  const deadLetter = { queue: name, reason: "rejected", deliveryCount: 1, deadLetteredAtMs: Date.now() } as const;
  const batches: MessageBatch[] = [];
  for (const n of upTo(count))
    batches.push(await put(table.call(), letters, [messageOf(String(n), { deadLetter, ...propertiesOf(n) })]));
  return { name, letters, batches };
};

const numbersOn = async (name: string): Promise<number[]> =>
  answered(await browse(table.call(), name, { limit: 500 })).messages.map(({ message }) =>
    Number(Buffer.from(message.body)),
  );

const keyed = (key: string): Partial<Properties> => ({ key, group: key });

it.each([
  ["without keys", () => ({})],
  ["with keys", (n: number) => keyed(`k${n}`)],
  ["of alternating groups", (n: number) => ({ group: `g${n % 3}` })],
  ["of one group", () => ({ group: "g" })],
])("100 jobs %s move in order, with at most 30 calls of the store", async (_, propertiesOf) => {
  const { name, letters } = await failed(100, propertiesOf);
  const call = table.call();
  const spies = (["read", "readAll", "query", "commit", "incrementCounter"] as const).map((method) =>
    vi.spyOn(call.store, method),
  );
  expect(await redrive(call, letters.name, {})).toEqual({ redriven: 100, left: 0, more: false });
  expect(spies.reduce((sum, { mock }) => sum + mock.calls.length, 0)).toBeLessThanOrEqual(30);
  expect([await numbersOn(name), await numbersOn(letters.name)]).toEqual([upTo(100), []]);
  // This throws unless all capacity is free again.
  await put(table.call(), letters, upTo(100).map(String));
});

it("a listing reads each record about once", async () => {
  // Every tenth has its body in a second record.
  const { name, letters } = await failed(1_500, (n) => (n % 10 === 0 ? { headers: { a: "x".repeat(1_000) } } : {}));
  const call = table.call();
  const query = vi.spyOn(call.store, "query");
  const read = vi.spyOn(call.store, "read");
  let after: string | undefined;
  do {
    const page = answered(await browse(call, letters.name, { limit: 500, filter: { source: name }, after }));
    expect(page.messages).toHaveLength(500);
    after = page.next;
  } while (after !== undefined);
  expect(query.mock.settledResults.flatMap(({ value }) => value.items).length).toBeLessThan(1.25 * 1_500);
  expect(read.mock.calls.length).toBeLessThan(1.25 * 150);
});

it("a key finds all of its jobs afterwards, even if they have different groups", async () => {
  const { name, letters } = await failed(6, (n) => ({ key: `k${n % 2}`, group: `g${n}` }));
  expect(await redrive(table.call(), letters.name, {})).toMatchObject({ redriven: 6 });
  const { messages } = answered(await findByKey(table.call(), name, "k1"));
  expect(messages.map(({ message }) => Number(Buffer.from(message.body)))).toEqual([1, 3, 5]);
});

it("no smaller job overtakes one for which the queue has no room", async () => {
  const source = await declared(table.call());
  const { name: to } = await declared(table.call(), { maxBytes: 8 });
  // The last two would fit, in another transaction.
  for (const body of ["1", "222222222", ..."3".repeat(46)]) await put(table.call(), source, [body]);
  expect(await redrive(table.call(), source.name, { to })).toMatchObject({ redriven: 1, left: 47 });
  expect(await numbersOn(to)).toEqual([1]);
});

it.each(["another redrive", "a consumer"])("each job moves once and in order, if %s comes between", async (rival) => {
  const { name, letters, batches } = await failed(50, (n) => keyed(`k${n}`));
  const call = table.call();
  const commit = call.store.commit.bind(call.store);
  vi.spyOn(call.store, "commit").mockImplementationOnce(async (writes) => {
    if (rival === "another redrive") await redrive(table.call(), letters.name, {});
    else for (const batch of batches.slice(5, 6)) await take(table.call(), batch, { leaseSeconds: 600 });
    return commit(writes);
  });
  const moved = upTo(50).filter((n) => rival === "another redrive" || n !== 5);
  expect(await redrive(call, letters.name, {})).toMatchObject({ redriven: rival === "a consumer" ? 49 : 0, left: 0 });
  expect(await numbersOn(name)).toEqual(moved);
  expect(answered(await getQueue(table.call(), name)).stats.enqueued).toBe(String(moved.length));
  expect(answered(await getQueue(table.call(), letters.name)).stats.settled).toBe(String(moved.length));
});
