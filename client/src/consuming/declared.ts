/** The defaults that a consumer applies to each job. */
import { HANDLER_TIMEOUT_SECONDS } from "../retry-policy.ts";
import { RESULTS_PER_TRANSACTION } from "../sending/limits.ts";
import type { Item } from "./failures.ts";

/** `unguarded`: a handler without a transaction. `connected`: one that has a connection of the pool, unless it is a last step. */
export type CallKind = "unguarded" | "connected";

/** When a call of each kind gets a warning. An unguarded one has no timeout by default, because a new attempt would repeat its work. */
export const SLOW_CALLS: Readonly<Record<CallKind, { readonly seconds: number; readonly text: string }>> = {
  unguarded: {
    seconds: HANDLER_TIMEOUT_SECONDS,
    text: "has run for 15 minutes, and has no time limit, because it has no transaction. If it may hang, set handlerTimeoutSeconds, and pass message.signal to its slow calls",
  },
  connected: {
    seconds: 10,
    text: "has kept its transaction open for 10 s. If it waits for anything but the database, use db.consumeLong() or db.longHandler()",
  },
};

/** The end of each job with a key takes room in its transaction. One that is too large would be refused only after its handler has run. */
export const fittingParts = <T>(items: readonly Item<T>[]): readonly (readonly Item<T>[])[] => {
  const size = RESULTS_PER_TRANSACTION;
  const keepsEnds = items.some(({ leased: { form } }) => form.key !== undefined);
  return keepsEnds && items.length > size ? [items.slice(0, size), ...fittingParts(items.slice(size))] : [items];
};
