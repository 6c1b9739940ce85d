import type { SendOptions } from "./message.ts";

/** Version 1 of OpenTelemetry's API registers itself under this name, for all packages of the process. */
const TELEMETRY = Symbol.for("opentelemetry.js.api.1");

interface Telemetry {
  readonly context?: { active(): unknown };
  readonly propagation?: {
    inject(
      context: unknown,
      headers: object,
      setter: { set(headers: object, name: string, value: string): void },
    ): void;
  };
}

/**
 * Adds the sender's trace, if the process uses OpenTelemetry. The service would take it from the call, but messages of several
 * traces share a call.
 */
export const withTrace = (options: SendOptions): SendOptions => {
  const { context, propagation } = (globalThis as { readonly [TELEMETRY]?: Telemetry })[TELEMETRY] ?? {};
  if (context === undefined || propagation === undefined || options.headers?.traceparent !== undefined) return options;
  const trace: { traceparent?: string; tracestate?: string } = {};
  const set = (_: object, name: string, value: string): void => {
    if (name === "traceparent" || name === "tracestate") trace[name] = value;
  };
  propagation.inject(context.active(), trace, { set });
  return trace.traceparent === undefined ? options : { ...options, headers: { ...options.headers, ...trace } };
};
