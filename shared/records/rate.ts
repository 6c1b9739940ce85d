/** The counter of one window of a rate limit. It may be too high, but never too low, however often a write is repeated. */
import type { QueueRef } from "../domain/queue.ts";
import type { RateWindow } from "../domain/rate-limit.ts";
import { integerOrZero } from "./item-reader.ts";
import { rateKey } from "./keys.ts";
import { attributes, hasValue, type Item, type UpdateWrite, update } from "./write.ts";

/** No function runs longer, so none can begin the window again after its record is gone. */
const KEPT_SECONDS = 16 * 60;

/**
 * A caller that returns permits increments one of these counters, on the condition that it is unchanged. So the write applies at
 * most once. With a single one, callers that return permits at the same moment would make each other fail.
 */
export const RETURN_GUARDS = 64;

/** What a caller needs to return permits. */
export interface Drawn {
  readonly window: RateWindow;
  readonly guard: number;
  /** The counters after the draw. */
  readonly counted: Item;
}

export const permitsLeft = ({ quota }: RateWindow, item: Item = {}): number =>
  Math.max(0, quota - integerOrZero(item, "n"));

/** Fails if fewer are left. Adding 0 to the guard returns its value. */
export const drawPermits = (queue: QueueRef, window: RateWindow, permits: number, guard: number): UpdateWrite =>
  update(
    rateKey(queue, window),
    { add: attributes({ n: permits, [`g${guard}`]: 0 }), set: [[["ttl"], window.endMs / 1000 + KEPT_SECONDS]] },
    { is: "lacks-or-at-most", path: ["n"], value: window.quota - permits },
  );

export const returnPermits = (queue: QueueRef, { window, guard, counted }: Drawn, permits: number): UpdateWrite => {
  const name = `g${guard}`;
  const isFirstReturn = hasValue(name, integerOrZero(counted, name));
  return update(rateKey(queue, window), { add: attributes({ n: -permits, [name]: 1 }) }, isFirstReturn);
};
