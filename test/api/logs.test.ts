// tags: not-on-postgres-store
import { PutItemCommand } from "@aws-sdk/client-dynamodb";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import type { Xid } from "../../shared/domain/xid.ts";
import { branchKey, deletedQueuePk } from "../../shared/records/keys.ts";
import { logProblem, withLog } from "../../shared/telemetry/log.ts";
import { useInProcessService } from "../support/in-process.ts";
import { newQueue } from "../support/steps/moves.ts";

const service = useInProcessService("dynamodb");
const secret = "the body of a message";
let logged: object[] = [];

beforeEach(() => {
  logged = [];
  vi.spyOn(console, "error").mockImplementation((line) => logged.push(line));
});
afterEach(() => {
  vi.restoreAllMocks();
});

/** As the SDK throws it: with records in it. */
const refused = (name: string, message: string) =>
  Object.assign(new Error(message), { name, CancellationReasons: [{ Item: { b: secret } }] });

describe("the log", () => {
  test.each([
    [
      "503 with its cause",
      503,
      refused("TimeoutError", "no answer within 5 s"),
      "Unavailable: the table is unreachable",
    ],
    ["500 with its stack", 500, refused("ValidationException", "one is wrong"), "ValidationException: one is wrong"],
  ])("tells a %s, for the request and its route, and no message", async (_what, status, failure, error) => {
    const one = await service.process("one");
    await one.restart();
    const queue = await newQueue(one.client);
    one.onCall = async () => {
      throw failure;
    };
    const body = JSON.stringify({ messages: [{ body: secret }] });
    const headers = { "content-type": "application/json" };
    const answer = await one.fetch(`/queues/${queue}/messages`, { method: "POST", headers, body });

    expect(answer.status).toBe(status);
    expect(logged).toEqual([
      {
        problem: `the call was answered ${status}`,
        requestId: expect.stringMatching(/^[\da-f-]{36}$/),
        route: "POST /queues/{queue}/messages",
        queue,
        error: expect.stringContaining(error),
        ...(status === 503
          ? { cause: "TimeoutError: no answer within 5 s" }
          : { stack: expect.arrayContaining([expect.stringMatching(/^at /)]) }),
      },
    ]);
    expect(JSON.stringify(logged)).not.toContain(secret);
  });

  test("names the trace, session, branch and queue of each of two concurrent calls", async () => {
    const one = await service.process("one");
    await one.restart();
    const queue = await newQueue(one.client);
    const { epoch } = (await one.client.attach("billing")).body;
    const traceId = "4bf92f3577b34da6a3ce929d0e0e4736";
    const traceparent = `00-${traceId}-00f067aa0ba902b7-01`;
    let calls = 0;
    let release = () => {};
    const bothStarted = new Promise<void>((resolve) => {
      release = resolve;
    });
    one.onCall = async () => {
      calls += 1;
      if (calls === 2) release();
      await bothStarted;
      throw refused("TimeoutError", "no answer within 5 s");
    };
    const send = (path: string, headers: Record<string, string>) =>
      one.fetch(path, {
        method: "POST",
        headers: { "content-type": "application/json", traceparent, ...headers },
        body: "{}",
      });
    await Promise.all([
      send(`/queues/${queue}/deliveries`, { session: "billing", "session-epoch": String(epoch), xid: "1.0a." }),
      send("/dtx/1.0b./rollback", {}),
    ]);

    expect(logged).toHaveLength(2);
    expect(logged).toContainEqual(expect.objectContaining({ traceId, session: "billing", xid: "1.0a.", queue }));
    expect(logged).toContainEqual(expect.objectContaining({ route: "POST /dtx/{xid}/rollback", xid: "1.0b." }));
    expect(logged).toContainEqual(expect.not.objectContaining({ session: "billing" }));
  });

  test("has one line of what a scheduled recovery could not read, and none when there is nothing", async () => {
    const one = await service.process("one");
    await one.restart(await service.newTable());
    await one.runSchedule();
    expect(logged).toEqual([]);

    const xid = "1.0a." as Xid;
    const { pk, sk } = branchKey(xid);
    const TableName = service.tableName;
    await service.table.send(new PutItemCommand({ TableName, Item: { pk: { S: pk }, sk: { S: sk } } }));
    await service.table.send(
      new PutItemCommand({ TableName, Item: { pk: { S: deletedQueuePk }, sk: { S: "orders" } } }),
    );
    await one.runSchedule();
    expect(logged).toEqual([
      {
        problem: "recovery left work for its next run",
        requestId: expect.stringMatching(/^[\da-f-]{36}$/),
        function: "cairn-schedule-recovery",
        isCutShort: false,
        unreadable: 2,
        left: 0,
        names: [expect.stringMatching(/^1\.0a\.: Unreadable: /), `record ${deletedQueuePk} orders`],
      },
    ]);
  });

  test("of the local service has a line for each object", () => {
    const lines: unknown[] = [];
    withLog(
      (line) => lines.push(line),
      () => logProblem("one", { stack: ["at a", "at b"], cause: "x".repeat(100) }),
    );

    expect(lines).toEqual([`{"problem":"one","stack":["at a","at b"],"cause":"${"x".repeat(100)}"}`]);
  });
});
