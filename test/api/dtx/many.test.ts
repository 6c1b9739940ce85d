import { expect, it } from "vitest";
import type { ManyResults } from "../../../client/src/api.ts";
import { useApi } from "../../support/api.ts";
import { newXid } from "../../support/names.ts";
import { countsOf, drain, expectOk, expectRefused, newQueue, newSession } from "../../support/steps/moves.ts";

const service = useApi();

const many = (body: object, c = service.client) => c.call<ManyResults>("POST", "/dtx", { body });
const run = async (verb: "prepare" | "commit", branches: readonly { xid: string }[], c = service.client) => {
  const entries = verb === "commit" ? branches.map(({ xid }) => ({ xid })) : branches;
  const results = expectOk(await many({ [verb]: entries }, c))[verb];
  expect(results.map(({ xid }) => xid)).toEqual(branches.map(({ xid }) => xid));
  return results.map((result) => ("problem" in result ? result.problem.code : result.xa));
};
const texts = (count: number) => Array.from({ length: count }, (_, i) => `m${10 + i}`);
const ok = (count: number) => Array(count).fill("XA_OK");
const sending = (queue: string, body: string, more = {}) => ({
  xid: newXid(),
  enqueue: [{ queue, messages: [{ body, ...more }] }],
});
const accepting = async (queue: string, maxMessages: number) =>
  expectOk(await service.client.acquire(queue, { maxMessages, leaseSeconds: 600 })).deliveries.map(
    ({ deliveryId }) => ({
      xid: newXid(),
      accept: [deliveryId],
    }),
  );
const bodiesOn = async (queue: string) => (await drain(service.client, queue)).map(({ body }) => body).sort();

it.each([2, 25])(
  "prepares and commits %i branches that empty one batch, once however often it is called",
  async (count) => {
    const c = service.client;
    const [from, to] = [await newQueue(c, texts(count)), await newQueue(c)];
    const branches = (await accepting(from, count)).map((one, i) => ({ ...sending(to, `m${10 + i}`), ...one }));
    const twice = (verb: "prepare" | "commit") => Promise.all([run(verb, branches), run(verb, branches)]);

    expect(await twice("prepare")).toEqual([ok(count), ok(count)]);
    expect(await countsOf(c, from)).toMatchObject({ held: count, leased: 0 });
    expect(await bodiesOn(to)).toEqual([]);
    expect(await twice("commit")).toEqual([ok(count), ok(count)]);
    expect(await countsOf(c, from)).toMatchObject({ held: 0, leased: 0, available: 0 });
    expect(await bodiesOn(to)).toEqual(texts(count));
  },
);

it("makes ordinary branches, which the other routes repeat and end one by one", async () => {
  const c = service.client;
  const queue = await newQueue(c, texts(3));
  const branches = await accepting(queue, 3);
  await run("prepare", branches);
  const { xid = "", ...body } = { ...branches[1] };

  expect(expectOk(await c.call("POST", `/dtx/${xid}/prepare`, { body }))).toMatchObject({ remembered: true });
  expectOk(await c.rollback(xid));
  expect(await run("commit", [...branches, { xid: newXid() }])).toEqual([
    "XA_OK",
    "other-outcome",
    "XA_OK",
    "not-found",
  ]);
  expect(await bodiesOn(queue)).toEqual(["m11"]);
});

it("refuses only the branches that are wrong, also if they share a record with others", async () => {
  const queue = await newQueue(service.client, texts(4));
  const used = sending(queue, "used");
  await run("prepare", [used]);
  const [a, b, c] = await accepting(queue, 3);
  const branches = [
    { ...a, xid: used.xid },
    ...[b, c, c].map((one) => ({ ...one, xid: newXid() })),
    sending("missing", "x"),
  ];

  expect(await run("prepare", branches)).toEqual(["not-allowed", "XA_OK", "XA_OK", "delivery-lost", "not-found"]);
  expect(await countsOf(service.client, queue)).toMatchObject({ held: 2, leased: 1, available: 1 });
});

it("keeps a queue's limit, and its deduplication", async () => {
  const queue = await newQueue(service.client, [], { maxMessages: 3 });
  const branches = texts(5).map((body) => sending(queue, body, { deduplicationId: "same" }));

  expect(await run("prepare", branches)).toEqual([...ok(3), "resource-limit-exceeded", "resource-limit-exceeded"]);
  expect(await run("commit", branches.slice(0, 3))).toEqual(ok(3));
  expect(await bodiesOn(queue)).toHaveLength(1);
  expect(
    await run(
      "prepare",
      texts(4).map((body) => sending(queue, body)),
    ),
  ).toEqual([...ok(3), "resource-limit-exceeded"]);
});

it("makes room for each branch on a full ring", async () => {
  const queue = await newQueue(service.client, texts(20), { maxMessages: 20, overflow: "ring" });
  const branches = texts(12).map((body) => sending(queue, body));
  expect(await run("prepare", branches)).toEqual(ok(12));
  expect(await bodiesOn(queue)).toEqual(texts(20).slice(12));
});

it("refuses more than 1 MiB", async () => {
  expectRefused(await many({ prepare: [1, 2].map(() => sending("q", "x".repeat(600_000))) }), "payload-too-large");
});

it("does nothing for a session that was replaced", async () => {
  const queue = await newQueue(service.client);
  const [prepared, session] = [sending(queue, "a"), await newSession(service.client)];
  await run("prepare", [prepared]);
  await service.client.attach(session.context.session ?? "");

  expect(await run("prepare", [sending(queue, "b")], session)).toEqual(["session-fenced"]);
  expect(await run("commit", [prepared], session)).toEqual(["session-fenced"]);
});

it.each([
  [{ commit: ["1.00."] }, "commit[0] must be an object with an xid"],
  [{ commit: [{ xid: "x" }] }, "commit[0].xid"],
  [{ prepare: [{ xid: "1.00." }], commit: [{ xid: "1.00." }] }, "each xid only once"],
  [{ commit: texts(26).map(() => ({ xid: newXid() })) }, "at most 25"],
  [{ prepare: Array(2).fill({ xid: "1.00.", accept: texts(251) }) }, "502 messages"],
])("refuses a wrong request as a whole: %#", async (body, detail) => {
  const answer = await many(body);
  expectRefused(answer, "invalid-argument");
  expect(answer.problem).toMatchObject({ detail: expect.stringContaining(detail) });
});
