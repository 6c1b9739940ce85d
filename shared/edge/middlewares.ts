/** What the functions of all triggers share. */
import type middy from "@middy/core";
import type { Context } from "aws-lambda";
import { withLogFields } from "../telemetry/log.ts";

export interface Drainable {
  /** Resolves when all writes and sends have finished. */
  drain(): Promise<void>;
}

/** Creates the scope of one call. */
export type Open<C> = (invocation: { getRemainingTimeInMillis(): number }) => C | Promise<C>;

export type Scoped<C> = Context & { scope: C };

export type Handler<Event, Result> = (event: Event, context: Context) => Promise<Result>;

/** Sets `context.scope`, and drains it before the function returns: Lambda then freezes the process. */
export const scope = <C extends Drainable, Event, Result>(
  open: Open<C>,
): middy.MiddlewareObj<Event, Result, Error, Scoped<C>> => ({
  before: async ({ context }) => {
    context.scope = await open(context);
  },
  after: ({ context }) => context.scope.drain(),
  // There is none if `open` has failed.
  onError: ({ context }) => context.scope?.drain(),
});

/** Adds fields to all lines that `stack` logs. A middleware can't: it runs before or after the others, not around them. */
export const logging =
  <Event, Result, C extends Context>(
    fieldsOf: (event: Event, context: Context) => Readonly<Record<string, unknown>>,
    stack: (event: Event, context: C) => Promise<Result>,
  ): Handler<Event, Result> =>
  (event, context) =>
    withLogFields(fieldsOf(event, context), () => stack(event, context as C));
