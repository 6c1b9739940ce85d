/** A resume lists each prepared branch of its session, however the branch was made. */
import { describe, expect, it } from "vitest";
import type { Client } from "../../support/http/client.ts";
import { useInProcessService } from "../../support/in-process.ts";
import { newXid } from "../../support/names.ts";
import {
  begin,
  bodiesOf,
  endAndPrepare,
  enqueueBodies,
  expectOk,
  expectRefused,
  expectXa,
  newQueue,
  newSession,
  stateOf,
  take,
} from "../../support/steps/moves.ts";
import { packBody, packXids } from "../../support/steps/packs.ts";

const service = useInProcessService();

const stage = async () => {
  const one = await service.process("one");
  const c = one.client;
  const [s, queue] = [await newSession(c), await newQueue(c, ["in"])];
  const inDoubtOf = async ({ context }: Client) => expectOk(await c.attach(String(context.session))).recovery.inDoubt;
  return { one, c, s, queue, inDoubtOf, enqueue: [{ queue, messages: [{ body: "out", messageId: "out" }] }] };
};

describe("a resume lists a branch that its session", () => {
  it("has only joined", async () => {
    const { c, s, queue, inDoubtOf } = await stage();
    const [joiner, xid] = [await newSession(c), newXid()];
    await enqueueBodies(await begin(s, xid), queue, ["out"]);
    expectXa(await joiner.start(xid, { join: true }), "XA_OK");
    expectXa(await joiner.end(xid), "XA_OK");
    await endAndPrepare(s, xid);
    expect(await inDoubtOf(joiner)).toMatchObject([{ xid }]);
  });

  it("has prepared in one call, and no branch of another caller", async () => {
    const { c, s, queue, inDoubtOf, enqueue } = await stage();
    const [delivery] = await take(s, queue);
    const xid = newXid();
    expectXa(await s.prepare(xid, { accept: [String(delivery?.deliveryId)], enqueue }), "XA_OK");
    for (const other of [c, await newSession(c)]) expectXa(await other.prepare(newXid(), { enqueue }), "XA_OK");

    const listed = { xid, enqueues: [{ queue, messageId: "out" }], dequeues: [{ messageId: delivery?.messageId }] };
    expect(await inDoubtOf(s)).toMatchObject([listed]);
    expect(await inDoubtOf(s)).toMatchObject([listed]);
    expect(expectOk(await c.getBranch(xid))).toMatchObject({ session: s.context.session, state: "prepared" });
    expectXa(await c.commit(xid), "XA_OK");
    expect(await bodiesOf(c, queue)).toEqual(["out"]);
    expect(await inDoubtOf(s)).toEqual([]);
  });

  it("has prepared in steps", async () => {
    const { s, queue, inDoubtOf } = await stage();
    const [xid, messages] = [newXid(), Array.from({ length: 100 }, (_, i) => ({ body: "", group: `${i}` }))];
    expectXa(await s.prepare(xid, { enqueue: [{ queue, messages }], inSteps: true }), "XA_OK");
    expect(await inDoubtOf(s)).toMatchObject([{ xid, enqueues: messages.map(() => ({ queue })) }]);
  });

  it("has prepared together with others", async () => {
    const { s, inDoubtOf, enqueue } = await stage();
    const xids = [newXid(), newXid(), newXid()];
    expectOk(await s.call("POST", "/dtx", { body: { prepare: xids.map((xid) => ({ xid, enqueue })) } }));
    expect((await inDoubtOf(s)).map(({ xid }) => xid).toSorted()).toEqual(xids.toSorted());
  });

  it("has prepared in a pack, as one part with its own messages", async () => {
    const { c, s, queue, inDoubtOf } = await stage();
    const { xid, parts } = packXids(3);
    const body = packBody(parts.map((_, i) => ({ send: [[queue, { body: "", messageId: `${i}` }]] })));
    expectXa(await s.prepare(xid, body), "XA_OK");
    const listed = parts.map((part, i) => ({ xid: part, enqueues: [{ messageId: `${i}` }] }));
    expect(await inDoubtOf(s)).toMatchObject(listed);

    expectXa(await c.rollback(String(parts[0])), "XA_OK");
    expect(await inDoubtOf(s)).toMatchObject(listed.slice(1));
  });
});

/** Resumes the session while its call is about to write. */
async function overtake(verb: "prepare" | "commit") {
  const { one, c, s, queue, inDoubtOf, enqueue } = await stage();
  const xid = newXid();
  const [reached, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  one.onCall = ({ operation, input }, call) => {
    if (operation !== "TransactWriteItems" || !JSON.stringify(input).includes(xid)) return call();
    reached.resolve();
    return resumed.promise.then(call);
  };
  const work = { enqueue, ...(verb === "commit" && { onePhase: true }) };
  const slow = s[verb](xid, work);
  await reached.promise;
  expect(await inDoubtOf(s)).toEqual([]);
  resumed.resolve();
  return { c, queue, xid, answer: await slow, later: await s[verb](newXid(), work) };
}

it("a prepare in one call that a resume overtakes stores nothing", async () => {
  const { c, queue, xid, answer } = await overtake("prepare");

  expectRefused(answer, "session-fenced");
  expect(await stateOf(c, xid)).toBe("none");
  expect(await bodiesOf(c, queue)).toEqual(["in"]);
});

it("a commit in one call that a resume overtakes leaves nothing in doubt, and a later one stores nothing", async () => {
  const { c, queue, xid, answer, later } = await overtake("commit");

  expectXa(answer, "XA_OK");
  expectRefused(later, "session-fenced");
  expect((await c.recover()).map((branch) => branch.xid)).not.toContain(xid);
  expect((await bodiesOf(c, queue)).toSorted()).toEqual(["in", "out"]);
});

it("the commits of a session in one call don't share its record, on which they would conflict", async () => {
  const { one, s, enqueue } = await stage();
  const transactions: string[] = [];
  one.onCall = ({ operation, input }, call) => {
    if (operation === "TransactWriteItems") transactions.push(JSON.stringify(input));
    return call();
  };
  const xid = newXid();

  expectXa(await s.commit(xid, { enqueue, onePhase: true }), "XA_OK");

  expect(transactions.filter((input) => input.includes(xid))).toEqual([expect.not.stringContaining("SESSION#")]);
});
