// tags: not-on-postgres-store
import { describe, expect, test } from "vitest";
import { type Client, clientOf } from "../support/http/client.ts";
import { useInProcessService } from "../support/in-process.ts";
import { newQueue, newSession } from "../support/steps/moves.ts";

const service = useInProcessService();
const traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
const trace = { traceparent, tracestate: "vendor=1" };

/** A client whose calls belong to a trace. */
const traced = async (headers: Readonly<Record<string, string>> = trace): Promise<Client> => {
  const { fetch } = await service.process("one");
  return clientOf((path, request) =>
    fetch(path, { ...request, headers: { ...(request?.headers as Record<string, string>), ...headers } }),
  );
};

const takeHeaders = async (c: Client, queue: string) =>
  (await c.acquire(queue, { maxMessages: 10, settle: "none" })).body.deliveries.map(({ headers }) => headers);

describe("a message has the trace of the call that sent it", () => {
  test("with its other headers, unless it has a trace of its own", async () => {
    const c = await traced();
    const queue = await newQueue(c);
    const own = { traceparent: traceparent.replace("4bf9", "aaaa") };
    await c.enqueue(queue, [
      { body: "a", headers: { kind: "order" } },
      { body: "b", headers: own },
      { body: "c", headers: { tracestate: "own=1" } },
    ]);

    expect(await takeHeaders(c, queue)).toEqual([{ kind: "order", ...trace }, own, { tracestate: "own=1" }]);
  });

  test("through a branch, a rejection and a redrive", async () => {
    const c = await traced();
    const letters = await newQueue(c);
    const queue = await newQueue(c, [], { deadLetterQueue: letters });
    const session = await newSession(c);
    await session.start("1.0a.");
    await session.within("1.0a.").enqueue(queue, [{ body: "a" }]);
    await session.end("1.0a.");
    await c.commit("1.0a.", { onePhase: true });
    const { deliveries } = (await c.acquire(queue)).body;
    await c.reject(deliveries.map(({ deliveryId }) => deliveryId));
    await c.redrive(letters);

    expect(await takeHeaders(c, queue)).toEqual([trace]);
  });

  test("also if it comes with a commit, over an exchange, as a command, or is transient", async () => {
    const c = await traced();
    const queue = await newQueue(c);
    await c.commit("1.0b.", { onePhase: true, enqueue: [{ queue, messages: [{ body: "a" }] }] });
    await c.bind("amq.fanout", { queue });
    await c.publish("amq.fanout", [{ body: "b" }]);
    const session = await newSession(c);
    await session.later.enqueue(queue, [{ body: "c" }]);
    await c.enqueue(queue, [{ body: "d", deliveryMode: "transient" }]);
    await (await service.process("one")).runWorker();

    expect(await takeHeaders(c, queue)).toEqual([trace, trace, trace, trace]);
  });

  test("unless the trace is invalid, or the headers would be larger than a sender's may be", async () => {
    const plain = await traced({});
    const queue = await newQueue(plain);
    await (await traced({ traceparent: `00-${"0".repeat(32)}-00f067aa0ba902b7-01` })).enqueue(queue, [{ body: "a" }]);
    const large = { large: "x".repeat(16 * 1024 - 20) };
    await (await traced()).enqueue(queue, [{ body: "b", headers: large }]);

    expect(await takeHeaders(plain, queue)).toEqual([undefined, large]);
  });
});

test("a repeated request with a new trace returns the first response", async () => {
  const queue = await newQueue(await traced());
  const send = async (headers: Readonly<Record<string, string>>) =>
    (await (await traced(headers)).enqueue(queue, [{ body: "a" }], { "idempotency-key": "k" })).body;
  const first = await send({ traceparent });

  expect(await send({ traceparent: traceparent.replace("4bf9", "aaaa") })).toEqual(first);
});
