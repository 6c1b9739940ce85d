/** The list of queues with a subscription, and the record that says whether a queue's dispatcher is awake. */
import type { PushFailure } from "../domain/push.ts";
import { integer, integerOrZero, text } from "./item-reader.ts";
import { dispatcherKey, pushedKey } from "./keys.ts";
import { type Condition, hasValue, type Item, put, remove, type Write } from "./write.ts";

export const listPushed = (queue: string): Write => put(pushedKey(queue), {});

export const unlistPushed = (queue: string): Write => remove(pushedKey(queue));

export interface DispatcherState {
  /** Until then a dispatcher runs, or has been invoked. */
  readonly untilMs: number;
  /** Random, of the dispatcher that runs. */
  readonly owner: string | undefined;
  readonly failure: PushFailure | undefined;
}

export const readDispatcher = (item: Item = {}): DispatcherState => ({
  untilMs: integerOrZero(item, "u"),
  owner: item.o === undefined ? undefined : text(item, "o"),
  failure: item.f === undefined ? undefined : { reason: text(item, "f"), sinceMs: integer(item, "fs") },
});

/** Nothing deletes the record. It is kept this long for the failure that it names. */
const KEPT_SECONDS = 30 * 86_400;

export const putDispatcher = (
  queue: string,
  { untilMs, owner, failure }: DispatcherState,
  nowMs: number,
  conditions: readonly Condition[],
): Write =>
  put(
    dispatcherKey(queue),
    {
      ...(untilMs !== 0 && { u: untilMs }),
      ...(owner !== undefined && { o: owner }),
      ...(failure !== undefined && { f: failure.reason, fs: failure.sinceMs }),
      ttl: Math.ceil(nowMs / 1000) + KEPT_SECONDS,
    },
    ...conditions,
  );

export const isOwnedBy = (owner: string | undefined): Condition => hasValue("o", owner);

export const isUnchanged = ({ untilMs, owner }: DispatcherState): readonly Condition[] => [
  hasValue("u", untilMs || undefined),
  isOwnedBy(owner),
];
