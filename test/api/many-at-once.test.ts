// tags: nightly not-on-postgres-store
import { describe, expect, it } from "vitest";
import { deferred } from "../support/http/client.ts";
import type { Answer } from "../support/http/http.ts";
import { newXid } from "../support/names.ts";
import { useServiceBehindProxy } from "../support/service.ts";
import { acceptAll, expectOk, expectXa, newQueue, newSession, take } from "../support/steps/moves.ts";
import { isFull } from "../support/suite/size.ts";
import { AwsTable } from "../support/tables/aws-table.ts";

const service = useServiceBehindProxy({ CAIRN_SCHEDULE_SECONDS: "0" }, new AwsTable());
const c = service.client;

/** More than the 20 attempts at which some loops of the broker give up. */
const CALLS = isFull ? 50 : 25;

const atOnce = <T>(call: (i: number) => Promise<T>): Promise<T[]> =>
  Promise.all(Array.from({ length: CALLS }, (_, i) => call(i)));

/** What the table bills for these calls, and what their receipts say. */
const costOf = async (calls: () => Promise<readonly Answer<unknown>[]>) => {
  const before = service.proxy.aws?.wru ?? 0;
  const answers = await calls();
  const receipts = answers.reduce((sum, { receipt }) => sum + receipt.wru, 0);
  return { answers, billed: (service.proxy.aws?.wru ?? 0) - before, receipts };
};

describe(`${CALLS} calls at once on one record, on a table that behaves as AWS's does`, () => {
  it("start branches in one session, and their receipts say what was billed", async () => {
    const s = await newSession(c);
    const { answers, billed, receipts } = await costOf(() => atOnce(() => s.start(newXid())));
    for (const answer of answers) expectXa(answer as Answer<{ xa: string }>, "XA_OK");
    expect(service.proxy.aws?.conflicts).toBeGreaterThan(0);
    expect(receipts).toBe(billed);
  });

  it("store commands in one session, each with an id of its own", async () => {
    const s = await newSession(c);
    const queue = await newQueue(c);
    const ids = (await atOnce((i) => s.later.enqueue(queue, [{ body: `${i}` }]))).map(deferred);
    expect(ids.map(Number).toSorted((a, b) => a - b)).toEqual(Array.from({ length: CALLS }, (_, i) => i + 1));
  });

  it("renew, set and change what each of them has read before, and all succeed", async () => {
    const s = await newSession(c);
    const [queue, xid] = [await newQueue(c), newXid()];
    expectXa(await s.start(xid), "XA_OK");
    const session = s.context.session ?? "";
    for (const call of [
      () => s.keepAlive(session),
      (i: number) => s.setTimeout(xid, 100 + i),
      (i: number) => c.changeQueue(queue, { leaseSeconds: 100 + i }),
      () => c.attach(session),
    ]) {
      for (const answer of await atOnce<Answer<unknown>>(call)) expectOk(answer);
    }
  });

  it("put messages on a queue with a limit and take them off it, and it has room again", async () => {
    const queue = await newQueue(c, [], { maxMessages: CALLS });
    for (const answer of await atOnce((i) => c.enqueue(queue, [{ body: `${i}` }]))) expectOk(answer, 201);
    const deliveries = await take(c, queue, CALLS, 600);
    expect(deliveries).toHaveLength(CALLS);
    await Promise.all(deliveries.map((delivery) => acceptAll(c, [delivery])));
    expectOk(
      await c.enqueue(
        queue,
        Array.from({ length: CALLS }, () => ({ body: "again" })),
      ),
      201,
    );
  });
});
