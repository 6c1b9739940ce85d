/**
 * A prepared branch holds the keys of the timers that it changes, and Cairn refuses other prepares with those keys until it has ended.
 * So the transactions of one process take turns for a key, which saves most refusals. A transaction keeps its database connection
 * while it waits, although the key's holder, or a recovery, may need one to end its branch. So a waiter helps the holder on its own
 * connection, and starts a recovery if the holder seems to be dead.
 *
 * If the key is still held 2 s later, the transaction fails. That also ends a deadlock which PostgreSQL can't see: a
 * deferred constraint makes the holder's COMMIT wait for a row that the waiter has locked.
 */
import type { CallOptions } from "../http/connection.ts";
import { endsWithin, unlessAborted } from "../waiting.ts";
import { RECOVERED_AFTER_MS, type Work } from "./branch.ts";

/** A turn only saves refusals. After so long, a transaction asks Cairn, which knows whether its own keys are held. */
const TURN_MS = 2_000;
const HELP_EVERY_MS = 20;
/** Recovery takes the time from the `Date` header, which has whole seconds. */
const ABANDONED_MS = RECOVERED_AFTER_MS + 1_000;

export interface Waiter {
  readonly signal?: AbortSignal | undefined;
  /** Does, on the waiter's connection, what the holder of a key would need another connection for. */
  readonly helpHolders?: (() => Promise<void>) | undefined;
  /** Begins a recovery, and waits for it briefly. */
  readonly recoverNow?: (() => Promise<void>) | undefined;
}

export interface Turn {
  /** Undefined if no earlier transaction has one of its keys. */
  readonly begun: Promise<unknown> | undefined;
  readonly end: () => void;
}

/** Lets the transactions of one process that change the same timer prepare in the order in which they came. */
export class KeyTurns {
  readonly #last = new Map<string, Promise<void>>();

  /** Later transactions with one of these keys wait until the turn is ended. */
  take({ timers = [] }: Work): Turn {
    const keys = timers.map(({ queue, key }) => `${queue}/${key}`);
    const earlier = keys.flatMap((key) => this.#last.get(key) ?? []);
    const { promise, resolve: end } = Promise.withResolvers<void>();
    const ended: Promise<void> = promise.then(() => {
      for (const key of keys) if (this.#last.get(key) === ended) this.#last.delete(key);
    });
    for (const key of keys) this.#last.set(key, ended);
    return { begun: earlier.length > 0 ? Promise.all(earlier) : undefined, end };
  }
}

export const waitForTurn = async ({ begun }: Turn, mostMs: number, { signal, helpHolders }: Waiter): Promise<void> => {
  if (begun === undefined) return;
  for (const untilMs = Date.now() + Math.min(mostMs, TURN_MS); Date.now() < untilMs;) {
    if (await unlessAborted(signal, endsWithin(HELP_EVERY_MS, begun))) return;
    await helpHolders?.();
  }
};

/**
 * The `onHeld` of one prepare. An abandoned key gets one recovery. If it is still held then, the prepare fails, because that recovery
 * may be waiting for this transaction's connection.
 */
export const onHeldKey = (turn: Turn, { signal, helpHolders, recoverNow }: Waiter): CallOptions["onHeld"] => {
  let hasRecovered = false;
  return async (error) => {
    await helpHolders?.();
    if ((error.heldForMs ?? 0) <= ABANDONED_MS) return false;
    if (hasRecovered || recoverNow === undefined) throw error;
    hasRecovered = true;
    turn.end();
    await unlessAborted(signal, recoverNow());
    return true;
  };
};
