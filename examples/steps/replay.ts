/**
 * Finds out what a run must do next. The workflow's function runs from its beginning, and each step that has a stored result returns
 * it at once. The first step without one never returns, so no `catch` or `finally` of the function mistakes the pause for an end.
 */
import type { Tx } from "./runs.ts";

export interface Call {
  /** The same in each attempt of this step. */
  readonly idempotencyKey: string;
  readonly signal: AbortSignal;
}

/** A run may use each name once. Results are stored as JSON. */
export interface Steps {
  /** Work outside the database, which holds no connection. It may run more than once. */
  call<R>(name: string, work: (call: Call) => R): Promise<Awaited<R>>;
  /** Rows and jobs, which commit exactly once. */
  transaction<R>(name: string, work: (tx: Tx) => R): Promise<Awaited<R>>;
  sleep(name: string, seconds: number): Promise<void>;
  /** Returns the event's value, even if the event came before this step. Undefined after the timeout. */
  waitFor<R = unknown>(event: string, timeoutSeconds: number): Promise<R | undefined>;
}

export type Step =
  | { readonly kind: "call"; readonly name: string; readonly work: (call: Call) => unknown }
  | { readonly kind: "transaction"; readonly name: string; readonly work: (tx: Tx) => unknown }
  | { readonly kind: "wait"; readonly name: string; readonly seconds: number };

/** The prefix keeps an event from becoming the result of another step. */
export const eventName = (event: string): string => `event:${event}`;

/** Undefined if the function has returned. */
export function nextStep(
  define: (steps: Steps) => Promise<unknown>,
  results: ReadonlyMap<string, unknown>,
): Promise<Step | undefined> {
  return new Promise((resolve, reject) => {
    const used = new Set<string>();
    let isInStep = false;

    async function reach<R>(step: Step): Promise<R> {
      if (used.has(step.name)) reject(new Error(`${step.name} is used twice: give each step its own name`));
      if (isInStep) reject(new Error(`${step.name} began beside another step: await each step before the next`));
      used.add(step.name);
      // The other steps of a Promise.all begin during this pause.
      isInStep = true;
      await Promise.resolve();
      isInStep = false;
      if (results.has(step.name)) return results.get(step.name) as R;
      resolve(step);
      return new Promise(() => {});
    }

    define({
      call: (name, work) => reach({ kind: "call", name: `step:${name}`, work }),
      transaction: (name, work) => reach({ kind: "transaction", name: `step:${name}`, work }),
      sleep: (name, seconds) => reach({ kind: "wait", name: `step:${name}`, seconds }),
      waitFor: (event, seconds) => reach({ kind: "wait", name: eventName(event), seconds }),
    }).then(() => resolve(undefined), reject);
  });
}
