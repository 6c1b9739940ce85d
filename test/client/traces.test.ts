// tags: nightly nightly-on-mariadb
/** With OpenTelemetry's own API and SDK. */
import { once } from "node:events";
import { context, propagation, type Span, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import { afterAll, beforeEach, expect, it } from "vitest";
import type { Message } from "../../client/src/index.ts";
import { RetryLater } from "../../client/src/index.ts";
import type { Transactions } from "../../client/src/postgres.ts";
import { type Bench, handlerKinds, ormKinds, useBenches } from "./support/benches.ts";
import { byDialect } from "./support/sql/database.ts";

const { newBench, forEach } = useBenches();
const exporter = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
beforeEach(() => exporter.reset());
afterAll(() => {
  for (const api of [trace, context, propagation]) api.disable();
});

const inSpan = <R>(work: () => Promise<R> | R) =>
  trace.getTracer("shop").startActiveSpan("work", { root: true }, async (span: Span) => {
    await work();
    span.end();
    return span.spanContext();
  });

const processSpans = () => exporter.getFinishedSpans().filter(({ name }) => name === "process work");
const spanOf = async (messageId: string) => {
  const find = () => processSpans().find(({ attributes }) => attributes["messaging.message.id"] === messageId);
  await expect.poll(find, { timeout: 120_000 }).toBeDefined();
  return find() as ReturnType<typeof processSpans>[number];
};
const headerOf = ({ traceId, spanId }: { traceId: string; spanId: string }) => `00-${traceId}-${spanId}-01`;
const tracesOut = async ({ messagesOn }: Bench) => (await messagesOn("out")).map(({ headers }) => headers?.traceparent);

async function expectOneTrace(bench: Bench, send?: (tx: unknown) => Promise<unknown>) {
  const { kind, queue, cairn } = bench;
  const { traceId, spanId } = await inSpan(() =>
    queue.send("a", { messageId: kind, correlationId: "order-1", key: kind }),
  );
  // The span in which a consumer starts is not that of its messages.
  await inSpan(() =>
    bench.start((_, { outgoing }) => send?.(outgoing) ?? outgoing?.send("out", 1) ?? cairn.queue("out").send(1)),
  );
  const span = await spanOf(kind);

  expect(span).toMatchObject({
    kind: SpanKind.CONSUMER,
    status: { code: SpanStatusCode.UNSET },
    parentSpanContext: { traceId, spanId },
    links: [{ context: { traceId, spanId } }],
  });
  expect(span.attributes).toEqual({
    "messaging.system": "cairn",
    "messaging.operation.name": "process",
    "messaging.operation.type": "process",
    "messaging.destination.name": "work",
    "cairn.attempt": 1,
    "cairn.key": kind,
    "messaging.message.id": kind,
    "messaging.message.conversation_id": "order-1",
  });
  await expect.poll(() => tracesOut(bench)).toEqual([headerOf({ traceId, spanId: span.spanContext().spanId })]);
}

it("a handler runs in a child of the sender's span, and its sends carry that on", () =>
  forEach([...handlerKinds, ...ormKinds], {}, (bench) => expectOneTrace(bench)));

it("the trace goes through the outbox", () =>
  forEach(
    ["SQL: consume", "SQL: handler", ...ormKinds.filter((kind) => kind === "Prisma: consume")],
    { postgres: { outbox: true } },
    (bench) => expectOneTrace(bench),
  ));

it("the trace goes through db.within", async () => {
  const bench = await newBench(byDialect({ postgres: "knex: consume", mysql: "SQL: consume" }), {
    postgres: { outbox: true },
  });

  await expectOneTrace(bench, (tx) => (bench.db as Transactions<unknown>).within(Object(tx).client).send("out", 1));
});

it("a job whose headers have no room for the trace is sent without it", async () => {
  const { queue, messagesOn } = await newBench("SQL: consume");
  const headers = { note: "x".repeat(16 * 1024 - '{"note":""}'.length) };

  await inSpan(() => queue.send("a", { headers }));

  expect((await messagesOn("work")).map((message) => message.headers)).toEqual([headers]);
});

it("a batch has a trace of its own, with a link to each sender", async () => {
  const bench = await newBench("SQL: consumeBatch");
  const senders = [];
  for (const messageId of "ab") senders.push(await inSpan(() => bench.queue.send(messageId, { messageId })));
  await bench.queue.send("untraced", { headers: { traceparent: "nonsense" } });
  await inSpan(() => bench.start(() => {}));
  await expect.poll(processSpans).toHaveLength(1);

  expect(processSpans()).toMatchObject([
    {
      parentSpanContext: undefined,
      attributes: { "messaging.batch.message_count": 3 },
      links: senders.map(({ spanId }, i) => ({ context: { spanId }, attributes: { "messaging.message.id": "ab"[i] } })),
    },
  ]);
});

it("in the span of an invocation, a pushed message's span is a child of that, and links to the sender", async () => {
  const { db, queue, cairn } = await newBench("SQL: consume");
  const sender = await inSpan(() => queue.send("a", { messageId: "a" }));
  const { deliveries } = await cairn.connection.call<{ deliveries: [{ deliveryId: string; body: string }] }>(
    "POST",
    "/queues/work/deliveries",
    { body: { leaseSeconds: 600 } },
  );
  const [delivery] = deliveries;
  const attributes = { ApproximateReceiveCount: "1", SentTimestamp: "0" };
  const record = { messageId: "1", receiptHandle: delivery.deliveryId, body: delivery.body, attributes };
  const handler = (db as Transactions<unknown>).handler(() => {});
  const invocation = await inSpan(() =>
    handler({ Records: [{ ...record, cairn: { ...delivery, queue: "work", countsIfBlocked: false } }] }),
  );

  expect(await spanOf("a")).toMatchObject({
    parentSpanContext: { spanId: invocation.spanId },
    links: [{ context: { spanId: sender.spanId } }],
  });
});

it("a failure and a timeout are errors of the span, and RetryLater is none", async () => {
  const bench = await newBench("queue: consume");
  const work: Record<string, (message: Message) => unknown> = {
    fails: () => Promise.reject(new RangeError("no milk")),
    hangs: ({ signal }) => once(signal, "abort"),
    waits: () => Promise.reject(new RetryLater(900)),
  };
  await bench.queue.sendAll(Object.keys(work).map((body) => ({ body, messageId: body })));
  bench.start((message) => work[message.body]?.(message), { handlerTimeoutSeconds: 0.1 });

  expect(await spanOf("fails")).toMatchObject({
    status: { code: SpanStatusCode.ERROR, message: "no milk" },
    attributes: { "error.type": "RangeError" },
    events: [{ name: "exception" }],
    links: [],
  });
  expect((await spanOf("hangs")).attributes["error.type"]).toBe("HandlerTimeoutError");
  expect((await spanOf("waits")).status).toEqual({ code: SpanStatusCode.UNSET });
});

it("a failed span has no parameter of SQL and no token of a URL", async () => {
  const bench = await newBench("queue: consume");
  await bench.queue.send("a", { messageId: "leaks" });
  bench.start(() => Promise.reject(new Error("no https://shop.example/hook?token=hunter2\nparams: hunter2")));

  const { status, events } = await spanOf("leaks");
  expect(status.message).toBe("no https://shop.example");
  expect(events[0]?.attributes?.["exception.stacktrace"]).toContain("traces.test.ts");
  expect(JSON.stringify(events)).not.toContain("hunter2");
});

it("the message of a timer continues the trace in which it was set", async () => {
  const bench = await newBench("queue: consume");
  const { cairn, service } = bench;
  const sender = await inSpan(async () => {
    await cairn.queue("out").schedule("a", 1, { inSeconds: 60 });
    await cairn.transaction((tx) => tx.schedule("out", "b", 2, { inSeconds: 60 }));
  });
  await service.advanceTime(61);

  expect(await tracesOut(bench)).toEqual([headerOf(sender), headerOf(sender)]);
});
