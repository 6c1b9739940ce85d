import { describe, expect, it } from "vitest";
import { useApi } from "../../support/api.ts";
import type { Client } from "../../support/http/client.ts";
import type { Delivery, LeasePage } from "../../support/http/shapes.ts";
import { newXid, numbered, unique } from "../../support/names.ts";
import {
  acceptAll,
  begin,
  bodiesOf,
  countsOf,
  drain,
  endAndPrepare,
  enqueueBodies,
  expectOk,
  expectRefused,
  expectXa,
  newQueue,
  newSession,
  take,
} from "../../support/steps/moves.ts";
import { expectOutcomes, idsOf } from "../../support/steps/outcomes.ts";

const service = useApi();
const c = service.client;

const bodies = (deliveries: readonly Delivery[]): string[] => deliveries.map(({ body }) => body);

const sequencesOf = (some: readonly { readonly sequence: string }[]): string[] => some.map(({ sequence }) => sequence);

const end = async (queue: string, some: readonly { readonly sequence: string }[]): Promise<number> =>
  expectOk(await c.endLeases(queue, sequencesOf(some))).ended;

const allLeases = async (queue: string, limit?: number): Promise<LeasePage["leases"]> => {
  const leases: LeasePage["leases"][number][] = [];
  let cursor: string | undefined;
  do {
    const page = expectOk(await c.leases(queue, { ...(limit !== undefined && { limit }), cursor }));
    leases.push(...page.leases);
    cursor = page.cursor;
  } while (cursor !== undefined);
  return leases;
};

/** Accepts one message in a branch, which holds it from then on. */
const hold = async (session: Client, queue: string): Promise<{ xid: string; held: Delivery }> => {
  const xid = newXid();
  const worker = await begin(session, xid, 3600);
  const [held] = await take(worker, queue);
  if (held === undefined) throw new Error("nothing to hold");
  await acceptAll(worker, [held]);
  return { xid, held };
};

describe("the leases of a queue", () => {
  it("are the messages that consumers have: who, until when, and how often it was delivered", async () => {
    const queue = await newQueue(c, ["held", "released", "1", "2", "available"]);
    const session = await newSession(c);
    await hold(session, queue);
    const [released] = await take(c, queue);
    expectOk(await c.release([released?.deliveryId ?? ""], { delaySeconds: 9 }));
    const [one] = await take(session, queue, 1, 300);
    await c.release(idsOf([one as Delivery]));
    const [again] = await take(session, queue, 1, 300);
    const [two] = await take(c, queue, 1, 60);
    expect(expectOk(await c.leases(queue))).toEqual({
      leases: [
        {
          sequence: one?.sequence,
          messageId: one?.messageId,
          session: session.context.session,
          deliveryCount: 2,
          leasedAt: expect.any(String),
          leaseExpiresAt: again?.leaseExpiresAt,
        },
        {
          sequence: two?.sequence,
          messageId: two?.messageId,
          deliveryCount: 1,
          leasedAt: expect.any(String),
          leaseExpiresAt: two?.leaseExpiresAt,
        },
      ],
    });
    expectOk(await c.detach(session.context.session ?? ""), 204);
    expect(sequencesOf(await allLeases(queue))).toEqual([two?.sequence]);
    service.wait(60_100);
    expect(await allLeases(queue)).toEqual([]);
  });

  it.each([1, 7, 500])("come in pages of %i, in queue order, over all partitions", async (limit) => {
    const queue = await newQueue(c, [], { partitions: 3 });
    for (const body of numbered(12)) await enqueueBodies(await newSession(c), queue, [body, `${body} more`]);
    const taken = await take(c, queue, 17);
    const found = sequencesOf(await allLeases(queue, limit));
    const inOrder = sequencesOf(taken).toSorted((a, b) => Number(a) - Number(b));
    expect(found).toEqual(inOrder);
  });
});

describe("ending leases", () => {
  it("returns the chosen messages to their positions, each delivered once more; the old holder has lost them", async () => {
    const queue = await newQueue(c, numbered(6));
    const taken = await take(c, queue, 5, 600);
    const chosen = [taken[1], taken[3]] as Delivery[];
    expect(await end(queue, chosen)).toBe(2);
    expect(await countsOf(c, queue)).toEqual({ available: 3, leased: 3, held: 0 });
    const lost = ["lease-lost", "lease-lost"];
    for (const settle of [c.accept, c.release, c.reject])
      expectOutcomes(await settle(idsOf(chosen)), idsOf(chosen), lost);
    expectOutcomes(await c.extend(idsOf(chosen), 60), idsOf(chosen), lost);
    const again = await take(c, queue, 10);
    expect(again).toMatchObject([
      { body: "m-1", redelivered: true, deliveryCount: 2 },
      { body: "m-3", redelivered: true, deliveryCount: 2 },
      { body: "m-5", redelivered: false, deliveryCount: 1 },
    ]);
    await acceptAll(c, [...again, ...taken.filter((one) => !chosen.includes(one))]);
    expect(await countsOf(c, queue)).toEqual({ available: 0, leased: 0, held: 0 });
    expect(await c.stats(queue)).toMatchObject({ enqueued: "6", settled: "6" });
  });

  it("ends nothing when it is repeated, or for a message that has no lease", async () => {
    const queue = await newQueue(c, numbered(4), { leaseSeconds: 10 });
    const [accepted, released, expired] = (await take(c, queue, 3)) as [Delivery, Delivery, Delivery];
    const [available] = expectOk(await c.browse(queue)).messages;
    await acceptAll(c, [accepted]);
    expect(await end(queue, [released, released])).toBe(1);
    expect(await end(queue, [released])).toBe(0);
    service.wait(10_100);
    const never = { sequence: "99999999999999999999" };
    expect(await end(queue, [accepted, expired, available ?? never, { sequence: "4" }, never])).toBe(0);
    expect(bodies(await take(c, queue, 10))).toEqual(["m-1", "m-2", "m-3"]);
  });

  it("finds up to 500 messages anywhere: in large and small batches, in all partitions, and after a growth", async () => {
    const queue = await newQueue(c, [], { partitions: 2 });
    const sessions = [await newSession(c), await newSession(c), await newSession(c)];
    const fill = async (word: string) => {
      for (const [i, s] of sessions.entries()) {
        await enqueueBodies(s, queue, numbered(130, `${word}${i}`));
        for (const body of numbered(5, `${word}${i} alone`)) await enqueueBodies(s, queue, [body]);
      }
    };
    await fill("old");
    expectOk(await c.changeQueue(queue, { partitions: 5 }));
    await fill("new");
    const taken = [...(await take(c, queue, 500, 600)), ...(await take(c, queue, 500, 600))];
    expect(taken).toHaveLength(810);
    const chosen = taken.filter((_, i) => i % 5 < 3).toReversed();
    expect(await end(queue, chosen)).toBe(486);
    expect(await countsOf(c, queue)).toEqual({ available: 486, leased: 324, held: 0 });
    expect(new Set(bodies(await drain(c, queue)))).toEqual(new Set(bodies(chosen)));
  });

  it("leaves alone what a branch holds", async () => {
    const queue = await newQueue(c, ["held", "leased"]);
    const session = await newSession(c);
    const { xid, held } = await hold(session, queue);
    const [leased] = (await take(c, queue)) as [Delivery];
    expect(await end(queue, [held, leased])).toBe(1);
    expect(await countsOf(c, queue)).toEqual({ available: 1, leased: 0, held: 1 });
    await endAndPrepare(session, xid);
    expect(await end(queue, [held])).toBe(0);
    expectXa(await c.commit(xid), "XA_OK");
    expect(await bodiesOf(c, queue)).toEqual(["leased"]);
  });

  it("dead-letters a message that has no delivery left", async () => {
    const letters = await newQueue(c);
    const queue = await newQueue(c, ["1", "2"], { deadLetterQueue: letters, maxDeliveries: 1 });
    const taken = await take(c, queue, 2);
    expect(await end(queue, taken)).toBe(2);
    expect(await bodiesOf(c, queue)).toEqual([]);
    const reason = { reason: "max-deliveries", deliveryCount: 1 };
    expect(expectOk(await c.browse(letters)).messages).toMatchObject([
      { body: "1", deadLetter: reason },
      { body: "2", deadLetter: reason },
    ]);
  });

  it("lets the group go on with the same message", async () => {
    const queue = await newQueue(c);
    const messages = ["a1", "a2", "b1"].map((body) => ({ body, group: body.slice(0, 1) }));
    expectOk(await c.enqueue(queue, messages), 201);
    const taken = await take(c, queue, 10);
    expect(bodies(taken)).toEqual(["a1", "b1"]);
    expect(await end(queue, taken.slice(0, 1))).toBe(1);
    const again = await take(c, queue, 10);
    expect(bodies(again)).toEqual(["a1"]);
    await acceptAll(c, again);
    expect(bodies(await take(c, queue, 10))).toEqual(["a2"]);
  });

  it("and an accept at the same moment: one of them has the message", async () => {
    const queue = await newQueue(c, numbered(60));
    const taken = await take(c, queue, 60, 600);
    const settled = await Promise.all(
      taken.map(async (one, i) => {
        const accept = async () => expectOk(await c.accept([one.deliveryId])).outcomes[0]?.status;
        const ended = () => end(queue, [one]);
        const [outcome, count] =
          i % 2 === 0
            ? await Promise.all([accept(), ended()])
            : ((await Promise.all([ended(), accept()])).toReversed() as [string, number]);
        expect([outcome, count]).toEqual(outcome === "accepted" ? ["accepted", 0] : ["lease-lost", 1]);
        return outcome === "accepted";
      }),
    );
    const left = bodies(taken.filter((_, i) => settled[i] === false));
    expect(bodies(await drain(c, queue))).toEqual(left);
  });

  it("is refused for an unknown queue, and for sequences that are none", async () => {
    const queue = await newQueue(c);
    expectRefused(await c.endLeases(unique(), ["1"]), "not-found");
    expectRefused(await c.leases(unique()), "not-found");
    for (const [sequences, path] of [
      [[], "sequences"],
      [numbered(501).map((_, i) => String(i)), "sequences"],
      [["1", "-1"], "sequences[1]"],
      [["01"], "sequences[0]"],
      [[1 as never], "sequences[0]"],
    ] as const) {
      const answer = await c.endLeases(queue, sequences);
      expectRefused(answer, "invalid-argument");
      expect(answer.problem?.errors?.map((error) => error.path)).toEqual([path]);
    }
  });
});
