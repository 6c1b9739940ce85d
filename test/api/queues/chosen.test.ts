import { describe, expect, it } from "vitest";
import { useApi } from "../../support/api.ts";
import type { QueueSettings } from "../../support/http/shapes.ts";
import { newXid, numbered } from "../../support/names.ts";
import {
  acceptAll,
  begin,
  bodiesOf,
  browseAll,
  countsOf,
  endAndPrepare,
  enqueueBodies,
  expectOk,
  expectRefused,
  expectXa,
  newQueue,
  newSession,
  take,
} from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";

const service = useApi();
const c = service.client;

/** The sequences of the available messages with these bodies. */
const sequencesOf = async (queue: string, bodies: readonly string[]): Promise<string[]> => {
  const all = new Map((await browseAll(c, queue)).map(({ body, sequence }) => [body, sequence]));
  return bodies.map((body) => all.get(body) ?? "none");
};

const without = (all: readonly string[], some: readonly string[]): string[] => all.filter((one) => !some.includes(one));

/** A queue whose messages were all rejected, and where they are now. */
const rejected = async (bodies: readonly string[], settings: QueueSettings = {}) => {
  const letters = await newQueue(c);
  const queue = await newQueue(c, bodies, { deadLetterQueue: letters, ...settings });
  expectOk(await c.reject(idsOf(await take(c, queue, 500))));
  return { queue, letters };
};

describe("a redrive of chosen messages", () => {
  it("moves only these, in queue order and once", async () => {
    const bodies = numbered(120);
    const { queue, letters } = await rejected(bodies);
    const chosen = ["m-3", "m-50", "m-101", "m-119"];
    const sequences = await sequencesOf(letters, chosen.toReversed());
    expect(expectOk(await c.redrive(letters, undefined, sequences))).toEqual({ redriven: 4, left: 0, more: false });
    expect(await bodiesOf(c, queue)).toEqual(chosen);
    expect(await bodiesOf(c, letters)).toEqual(without(bodies, chosen));
    expect(expectOk(await c.redrive(letters, undefined, sequences))).toEqual({ redriven: 0, left: 0, more: false });
    expect(await bodiesOf(c, queue)).toEqual(chosen);
  });

  it("to another queue leaves those that a consumer has, and those that don't fit", async () => {
    const queue = await newQueue(c, ["leased", "1", "2", "3"]);
    const other = await newQueue(c, [], { maxMessages: 1 });
    const sequences = await sequencesOf(queue, ["leased", "1", "2"]);
    await take(c, queue);
    expect(expectOk(await c.redrive(queue, other, sequences))).toEqual({ redriven: 1, left: 1, more: false });
    expect([await bodiesOf(c, other), await bodiesOf(c, queue)]).toEqual([["1"], ["2", "3"]]);
  });

  it("keeps the order of a session whose queue has grown", async () => {
    const queue = await newQueue(c, [], { partitions: 2 });
    const session = await newSession(c);
    await enqueueBodies(session, queue, ["1", "2"]);
    expectOk(await c.changeQueue(queue, { partitions: 3 }));
    await enqueueBodies(session, queue, ["3", "4"]);
    const other = await newQueue(c);
    const sequences = await sequencesOf(queue, ["4", "3", "1"]);
    expect(expectOk(await c.redrive(queue, other, sequences)).redriven).toBe(3);
    expect([await bodiesOf(c, other), await bodiesOf(c, queue)]).toEqual([["1", "3", "4"], ["2"]]);
  });
});

describe("a purge of chosen messages", () => {
  it("removes only these, and none that a consumer or a branch has", async () => {
    const bodies = ["held", "leased", "delayed", ...numbered(300)];
    const queue = await newQueue(c, bodies);
    const chosen = ["held", "leased", "delayed", "m-0", "m-98", "m-299"];
    const sequences = await sequencesOf(queue, chosen);
    const session = await newSession(c);
    const xid = newXid();
    const worker = await begin(session, xid, 3600);
    await acceptAll(worker, await take(worker, queue));
    const leased = await take(c, queue);
    expectOk(await c.release(idsOf(await take(c, queue)), { delaySeconds: 60 }));
    expect(expectOk(await c.purge(queue, [...sequences, "12345"]))).toEqual({ purged: 3, more: false });
    expect(expectOk(await c.purge(queue, sequences))).toEqual({ purged: 0, more: false });
    expect(await countsOf(c, queue)).toEqual({ available: 297, leased: 2, held: 1 });
    await endAndPrepare(session, xid);
    expectXa(await c.rollback(xid), "XA_OK");
    await c.release(idsOf(leased));
    service.wait(60_100);
    expect(await bodiesOf(c, queue)).toEqual(without(bodies, ["m-0", "m-98", "m-299"]));
  });

  it("frees the room that they took", async () => {
    const queue = await newQueue(c, ["1", "2"], { maxMessages: 2 });
    expectOk(await c.purge(queue, await sequencesOf(queue, ["1"])));
    await enqueueBodies(c, queue, ["3"]);
    expect(await bodiesOf(c, queue)).toEqual(["2", "3"]);
  });
});

it("an empty or wrong choice is refused, and does not mean all messages", async () => {
  const [queue, other] = [await newQueue(c, ["1"]), await newQueue(c)];
  for (const sequences of [[], ["x"], null as never]) {
    for (const answer of [await c.purge(queue, sequences), await c.redrive(queue, other, sequences)]) {
      expectRefused(answer, "invalid-argument");
      expect(answer.problem?.errors?.[0]?.path).toMatch(/^sequences/);
    }
  }
  expect(await bodiesOf(c, queue)).toEqual(["1"]);
});
