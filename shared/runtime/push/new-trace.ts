import { randomBytes } from "node:crypto";

/**
 * A middleware of the SDK. Lambda ends a chain of 16 invocations in one trace as a loop, and a busy dispatcher continues the trace of
 * its first message forever. So each call of a target begins a trace.
 */
export const newTrace =
  <Args extends { readonly request: unknown }, Result>(next: (args: Args) => Result) =>
  (args: Args): Result => {
    const { headers } = args.request as { headers: Record<string, string> };
    headers["X-Amzn-Trace-Id"] =
      `Root=1-${Math.floor(Date.now() / 1000).toString(16)}-${randomBytes(12).toString("hex")}`;
    return next(args);
  };
