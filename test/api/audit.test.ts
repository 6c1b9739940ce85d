// tags: not-on-postgres-store
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { isAudited } from "../../shared/api/description.ts";
import { routes } from "../../shared/api/routes.ts";
import { useInProcessService } from "../support/in-process.ts";
import { newQueue } from "../support/steps/moves.ts";

const service = useInProcessService();
const operator = "arn:aws:iam::000000000000:user/local";
const requestId = expect.stringMatching(/^[\da-f-]{36}$/);
let logged: object[] = [];

beforeEach(() => {
  logged = [];
  vi.spyOn(console, "info").mockImplementation((line) => logged.push(line));
});
afterEach(() => {
  vi.restoreAllMocks();
});

describe("the audit log", () => {
  test("has a line for each purge, with the operator, the queue and the outcome", async () => {
    const { client } = await service.process("one");
    const queue = await newQueue(client);
    await client.enqueue(queue, [{ body: "a" }, { body: "b" }]);
    await client.purge(queue);

    const route = "POST /queues/{queue}/purge";
    expect(logged).toEqual([
      { operator, request: {}, outcome: { httpStatus: 200, purged: 2, more: false }, requestId, route, queue },
    ]);
  });

  test("has only the end of the id of a database that is forgotten", async () => {
    const { client } = await service.process("one");
    await client.call("DELETE", "/outboxes/0123456789abcdef");
    expect(logged).toMatchObject([{ id: "…cdef" }]);
    expect(JSON.stringify(logged)).not.toContain("0123456789ab");
  });

  test("says how an operator decided a branch, and why", async () => {
    const { client } = await service.process("one");
    const xid = "1.0a.";
    const inSession = await client.attached("billing");
    await inSession.start(xid);
    await inSession.end(xid);
    await client.prepare(xid);
    await client.heuristic(xid, "rollback", "the transaction manager is lost");
    await client.heuristic(xid, "commit", "a mistake");

    expect(logged).toEqual([
      expect.objectContaining({
        xid,
        request: { outcome: "rollback", reason: "the transaction manager is lost" },
        outcome: { httpStatus: 200, xa: "XA_OK", state: "heuristically-rolled-back" },
      }),
      expect.objectContaining({
        xid,
        request: { outcome: "commit", reason: "a mistake" },
        outcome: { refusal: "illegal-state", detail: expect.any(String) },
      }),
    ]);
  });

  test("says that a queue was deleted by force", async () => {
    const { client } = await service.process("one");
    const queue = await newQueue(client);
    await client.deleteQueue(queue, { force: true });

    expect(logged).toEqual([
      expect.objectContaining({
        queue,
        request: { force: true, ifEmpty: false, ifUnused: false },
        outcome: { httpStatus: 204 },
      }),
    ]);
  });

  test("has a line for an action that failed, because it may have had an effect", async () => {
    vi.spyOn(console, "error").mockReturnValue();
    const one = await service.process("one");
    const queue = await newQueue(one.client);
    one.onCall = () => Promise.reject(new Error("a defect"));
    await one.fetch(`/queues/${queue}/purge`, { method: "POST" });
    one.onCall = undefined;

    expect(logged).toEqual([expect.objectContaining({ queue, outcome: { error: "Error: a defect" } })]);
  });

  test("covers all changes that the cairn command can make", () => {
    expect(routes.filter(isAudited).map(({ call }) => call)).toEqual([
      "PATCH /queues/{queue}",
      "DELETE /queues/{queue}",
      "POST /queues/{queue}/purge",
      "POST /queues/{queue}/redrive",
      "POST /queues/{queue}/leases/end",
      "POST /queues/{queue}/delays/end",
      "DELETE /sessions/{session}",
      "DELETE /outboxes/{id}",
      "POST /dtx/{xid}/forget",
      "POST /dtx/{xid}/heuristic",
      "POST /recovery",
    ]);
  });
});
