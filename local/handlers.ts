import { randomUUID } from "node:crypto";
import type { Context as LambdaContext } from "aws-lambda";
import type { Invocation } from "../shared/runtime/invocation.ts";
import { oneLine, StartFailure } from "./start-failure.ts";

/** The part of Lambda's context that the handlers use. */
export type Context = Pick<LambdaContext, "awsRequestId" | "functionName"> & Invocation;

/** A Lambda handler. The caller validates its result. */
export type Handler = (event: unknown, context: Context) => unknown;

/** `lambda` is the function's file in `lambdas/`, such as `queues/declare`. */
export type LoadHandler = (lambda: string) => Promise<Handler>;

/** The handlers, working for this service or feed. */
export const handlersOf =
  (owner: Pick<Invocation, "service" | "feed" | "targets">): LoadHandler =>
  async (lambda) => {
    const handler = await loadLambda(lambda);
    return (event, context) => handler(event, { ...context, ...owner });
  };

/** Throws `StartFailure` if `lambdas/<lambda>.ts` does not export a handler. */
export async function loadLambda(lambda: string): Promise<Handler> {
  // esbuild bundles all files that match this pattern, so a new function needs no entry in a list here.
  const { handler } = await import(/* @vite-ignore */ `../lambdas/${lambda}.ts`).catch((error) => {
    throw new StartFailure(`cannot load lambdas/${lambda}.ts: ${oneLine(error)}`);
  });
  if (typeof handler !== "function") throw new StartFailure(`lambdas/${lambda}.ts exports no handler`);
  return handler;
}

/** `hasHungUp`: the caller has closed its connection. Then no time remains. */
export function contextOf(lambda: string, timeoutMs: number, hasHungUp = () => false): Context {
  const deadlineMs = performance.now() + timeoutMs;
  return {
    awsRequestId: randomUUID(),
    functionName: `cairn-${lambda.replaceAll("/", "-")}`,
    getRemainingTimeInMillis: () => (hasHungUp() ? 0 : Math.max(0, Math.round(deadlineMs - performance.now()))),
  };
}
