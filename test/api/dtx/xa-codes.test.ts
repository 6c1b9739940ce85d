/** The field `xa` of a refusal is what an adapter throws to its transaction manager. */
import { expect, it } from "vitest";
import { problemOf } from "../../../shared/edge/http/problem.ts";
import { useApi } from "../../support/api.ts";
import { newXid, unique } from "../../support/names.ts";
import { begin, endAndPrepare, expectXa, newSession, stateOf } from "../../support/steps/moves.ts";

const service = useApi();

it.each(["unauthorized", "forbidden", "too-many-requests", "unavailable", "internal-error"] as const)(
  "%s says that Cairn is unavailable, and not that it has rolled the branch back",
  (refusal) => {
    expect(JSON.parse(problemOf({ refusal, detail: "no" }).body)).toMatchObject({ code: refusal, xa: "XAER_RMFAIL" });
  },
);

it("a session that has expired or is unknown is XAER_RMFAIL, and the prepared branch stays", async () => {
  const c = service.client;
  const [s, xid] = [await newSession(c, 5), newXid()];
  await begin(s, xid);
  await endAndPrepare(s, xid);
  service.wait(6_000);

  expect((await s.start(newXid())).problem).toMatchObject({ code: "session-fenced", xa: "XAER_RMFAIL" });
  expect((await s.commit(xid)).problem).toMatchObject({ code: "session-fenced", xa: "XAER_RMFAIL" });
  const stranger = c.with({ session: unique(), epoch: 1 });
  expect((await stranger.commit(xid)).problem).toMatchObject({ code: "not-found", xa: "XAER_RMFAIL" });
  expect(await stateOf(c, xid)).toBe("prepared");
});

it("a malformed xid or timeout, and flags that exclude each other, are XAER_INVAL", async () => {
  const s = await newSession(service.client);
  const invalid = { code: "invalid-argument", xa: "XAER_INVAL" };
  expect((await s.commit("-1.00.")).problem).toMatchObject(invalid);
  expect((await s.start(newXid(), { timeoutSeconds: 3601 })).problem).toMatchObject(invalid);
  const clash = await s.start(newXid(), { join: true, resume: true });
  expect(clash.problem).toMatchObject({ code: "command-invalid", xa: "XAER_INVAL" });
});

it("an unknown xid is XAER_NOTA, and a verb at the wrong time is XAER_PROTO", async () => {
  const [s, xid] = [await newSession(service.client), newXid()];
  expect((await s.end(xid)).problem).toMatchObject({ code: "illegal-state", xa: "XAER_NOTA" });
  expect((await s.commit(xid)).problem).toMatchObject({ code: "not-found", xa: "XAER_NOTA" });
  await begin(s, xid);
  expectXa(await s.end(xid), "XA_OK");

  expect((await s.end(xid)).problem).toMatchObject({ code: "illegal-state", xa: "XAER_PROTO" });
  expect((await s.start(xid, { resume: true })).problem).toMatchObject({ code: "command-invalid", xa: "XAER_PROTO" });
});

it.each([{ queue: "missing" }, { exchange: "missing" }])("work for %j is no unknown xid", async (destination) => {
  const c = service.client;
  const work = { enqueue: [{ ...destination, messages: [{ body: "a" }] }] };
  for (const { problem } of [await c.prepare(newXid(), work), await c.commit(newXid(), { ...work, onePhase: true })]) {
    expect([problem?.code, problem?.xa]).toEqual(["not-found", undefined]);
  }
  const branch = await begin(await newSession(c), newXid());
  expect((await branch.enqueue("missing", [{ body: "a" }])).problem).not.toHaveProperty("xa");
});

it.each(["prepare", "commit", "rollback", "forget"] as const)("a %s of an unknown xid is XAER_NOTA", async (verb) => {
  expect((await service.client[verb](newXid())).problem).toMatchObject({ code: "not-found", xa: "XAER_NOTA" });
});
