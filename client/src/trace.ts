/**
 * A process can have several copies of OpenTelemetry's API. A copy ignores an SDK that has registered itself with an older minor
 * version than its own. So the client depends on `@opentelemetry/api` 1.0, which works with every application's. It has another name
 * here, so that no package manager gives it to the application. Without an SDK, its calls do nothing.
 */
import {
  context,
  propagation,
  type Span,
  type SpanAttributes,
  SpanKind,
  SpanStatusCode,
  trace,
} from "opentelemetry-api-1.0";
import { nameOf, redactedMessageOf } from "./causes.ts";
import { RetryLater } from "./errors.ts";
import type { Message, SendOptions } from "./message.ts";
import { reasonOf } from "./reason.ts";
import { HEADERS_BYTES } from "./sending/limits.ts";

type Headers = Message["headers"];

/**
 * Adds the sender's trace, if the process uses OpenTelemetry. The service would take it from the call, but messages of several
 * traces share a call. Like the service, it leaves out a trace for which the headers have no room.
 */
export const withTrace = (options: SendOptions): SendOptions => {
  if (options.headers?.traceparent !== undefined) return options;
  const carried: { traceparent?: string; tracestate?: string } = {};
  const set = (_: object, name: string, value: string): void => {
    if (name === "traceparent" || name === "tracestate") carried[name] = value;
  };
  propagation.inject(context.active(), carried, { set });
  if (carried.traceparent === undefined) return options;
  const headers = { ...options.headers, ...carried };
  return Buffer.byteLength(JSON.stringify(headers)) > HEADERS_BYTES ? options : { ...options, headers };
};

/**
 * Runs the work in a "process" span of OpenTelemetry's messaging conventions, if the process has a tracer. The span links to each
 * sender. Its parent is the span of the invocation that has brought a pushed message, or else the sender of a single message.
 */
export const inProcessSpan = (
  messages: readonly Message[],
  isPushed: boolean,
  work: () => Promise<void>,
): Promise<void> => {
  // The span in which a consumer was started has nothing to do with its messages.
  const root = trace.deleteSpan(context.active());
  const senders = messages.map(({ headers }) => propagation.extract(root, headers, headerGetter));
  const links = messages.flatMap((message, i) => {
    const sender = trace.getSpanContext(senders[i] ?? root);
    return sender === undefined ? [] : [{ context: sender, attributes: idsOf(message) }];
  });
  const [first] = messages as [Message];
  const isSingle = messages.length === 1;
  const attributes = {
    "messaging.system": "cairn",
    "messaging.operation.name": "process",
    "messaging.operation.type": "process",
    "messaging.destination.name": first.queue,
    ...(isSingle ? { ...idsOf(first), ...jobOf(first) } : { "messaging.batch.message_count": messages.length }),
  };
  const isInvoked = isPushed && trace.getSpan(context.active()) !== undefined;
  const parent = isInvoked ? context.active() : ((isSingle ? senders[0] : undefined) ?? root);
  return trace
    .getTracer("cairn-client")
    .startActiveSpan(`process ${first.queue}`, { kind: SpanKind.CONSUMER, links, attributes }, parent, async (span) => {
      try {
        await work();
      } catch (error) {
        if (!(error instanceof RetryLater)) recordFailure(span, error);
        throw error;
      } finally {
        span.end();
      }
    });
};

const headerGetter = {
  keys: (headers: Headers): string[] => Object.keys(headers),
  get: (headers: Headers, name: string): string | undefined => headers[name]?.toString(),
};

const idsOf = ({ messageId, correlationId }: Message): SpanAttributes => ({
  "messaging.message.id": messageId,
  ...(correlationId !== undefined && { "messaging.message.conversation_id": correlationId }),
});

const jobOf = ({ key, deliveryCount }: Message): SpanAttributes => ({
  "cairn.attempt": deliveryCount,
  ...(key !== undefined && { "cairn.key": key }),
});

/** An error's own stack repeats its message, so the span gets the reason that Cairn stores, with its causes and frames. */
const recordFailure = (span: Span, error: unknown): void => {
  const name = nameOf(error) ?? "_OTHER";
  const message = redactedMessageOf(error);
  span.setAttribute("error.type", name);
  span.setStatus({ code: SpanStatusCode.ERROR, message });
  span.recordException({ name, code: Object(error).code, message, stack: reasonOf(error) });
};
