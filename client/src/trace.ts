import { nameOf } from "./causes.ts";
import { messageOf, RetryLater } from "./errors.ts";
import type { Message, SendOptions } from "./message.ts";

/** Version 1 of OpenTelemetry's API registers itself under this name, for all packages of the process. */
const TELEMETRY = Symbol.for("opentelemetry.js.api.1");
/** All copies of the API keep a context's span under this key. */
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const KIND_CONSUMER = 4;
const STATUS_ERROR = 2;

type Headers = Message["headers"];

/** This and the next two are the parts of the API that are used here. */
interface Context {
  getValue(key: typeof SPAN): Span | undefined;
  deleteValue(key: typeof SPAN): Context;
}

interface Span {
  spanContext(): object;
  setAttribute(name: string, value: string): unknown;
  setStatus(status: { readonly code: number; readonly message: string }): unknown;
  recordException(error: unknown): void;
  end(): void;
}

interface Telemetry {
  readonly context?: { active(): Context };
  readonly propagation?: {
    inject(
      context: Context,
      headers: object,
      setter: { set(headers: object, name: string, value: string): void },
    ): void;
    extract(context: Context, headers: Headers, getter: typeof headerGetter): Context;
  };
  readonly trace?: {
    getTracer(name: string): {
      startActiveSpan<R>(name: string, options: object, parent: Context, work: (span: Span) => R): R;
    };
  };
}

const telemetry = (): Telemetry => (globalThis as { readonly [TELEMETRY]?: Telemetry })[TELEMETRY] ?? {};

/**
 * Adds the sender's trace, if the process uses OpenTelemetry. The service would take it from the call, but messages of several
 * traces share a call.
 */
export const withTrace = (options: SendOptions): SendOptions => {
  const { context, propagation } = telemetry();
  if (context === undefined || propagation === undefined || options.headers?.traceparent !== undefined) return options;
  const trace: { traceparent?: string; tracestate?: string } = {};
  const set = (_: object, name: string, value: string): void => {
    if (name === "traceparent" || name === "tracestate") trace[name] = value;
  };
  propagation.inject(context.active(), trace, { set });
  return trace.traceparent === undefined ? options : { ...options, headers: { ...options.headers, ...trace } };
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
  const { context, propagation, trace } = telemetry();
  if (context === undefined || trace === undefined) return work();
  // The span in which a consumer was started has nothing to do with its messages.
  const root = context.active().deleteValue(SPAN);
  const senders = messages.map(({ headers }) => propagation?.extract(root, headers, headerGetter) ?? root);
  const links = messages.flatMap((message, i) => {
    const sender = senders[i]?.getValue(SPAN);
    return sender === undefined ? [] : [{ context: sender.spanContext(), attributes: idsOf(message) }];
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
  const isInvoked = isPushed && context.active().getValue(SPAN) !== undefined;
  const parent = isInvoked ? context.active() : ((isSingle ? senders[0] : undefined) ?? root);
  return trace
    .getTracer("cairn-client")
    .startActiveSpan(`process ${first.queue}`, { kind: KIND_CONSUMER, links, attributes }, parent, async (span) => {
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

const idsOf = ({ messageId, correlationId }: Message): object => ({
  "messaging.message.id": messageId,
  ...(correlationId !== undefined && { "messaging.message.conversation_id": correlationId }),
});

const jobOf = ({ key, deliveryCount }: Message): object => ({
  "cairn.attempt": deliveryCount,
  ...(key !== undefined && { "cairn.key": key }),
});

const recordFailure = (span: Span, error: unknown): void => {
  span.setAttribute("error.type", nameOf(error) ?? "_OTHER");
  span.setStatus({ code: STATUS_ERROR, message: messageOf(error) });
  span.recordException(error ?? messageOf(error));
};
