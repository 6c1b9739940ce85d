/** The interface to the ordered command queue. `sqs.ts` implements it for AWS, `sqlite.ts` for one machine. */
import type { Delivered } from "../domain/delivery.ts";
import type { Push, PushOutcome, Target } from "../domain/push.ts";

export interface QueuedMessage {
  /** The ordering key: messages of one group are consumed in order, one batch at a time. Any text. */
  readonly group: string;
  /** The deduplication id: the queue may drop a message that is sent again with it within some minutes. Any text. */
  readonly id: string;
  /** JSON, at most `QUEUED_BYTES` bytes of UTF-8. */
  readonly body: string;
}

export interface ReceivedFrom {
  readonly queueArn: string;
  readonly receipt: string;
}

export interface CommandQueue {
  /**
   * Sends all messages, those of one group in the order given. Throws `Unavailable` if some may not have been sent;
   * others may have been. The caller may repeat it: the worker ignores duplicates.
   */
  send(messages: readonly QueuedMessage[]): Promise<void>;
  /**
   * Makes the queue deliver a received message again after `seconds` if it is not deleted by then. Errors are ignored:
   * the queue's own, longer timeout then applies.
   */
  redeliverAfter(message: ReceivedFrom, seconds: number): Promise<void>;
}

/** Tells waiting acquires of writes. They poll as well, so a lost wake-up only delays a message. */
export interface WakeUps {
  /** Makes one acquire of the queue search again. Call after the write. `messages`: how many it has added, if that is known. */
  wake(queue: string, cause: WakeCause, messages?: number): void;
  /** Call before the first search, so that no write falls between a search and a wait. After `endOfWait`, no wait lasts. */
  watch(queue: string, endOfWait?: AbortSignal): Waiter;
  /** Called with each queue that is woken for its `settings`, before an acquire searches it again. */
  onSettings?: (queue: string) => void;
  /** Without them, each acquire polls by itself. */
  readonly ticks?: Ticks;
}

/** Lets the idle acquires of a process poll together: see `local/storage/postgres/ticking-wake-ups.ts`. */
export interface Ticks {
  /** Whether the wake-ups of other processes arrive. */
  readonly isNotified: boolean;
  /** Keeps the rest of an expired call for its consumer's next one, unless the queue is woken in between. */
  leave(queue: string, rest: Rest): void;
  takeOver(queue: string): Rest | undefined;
}

/** No search finds a message before `untilMs`, unless one of these reads has another result. */
export interface Rest<Reading = unknown> {
  readonly readings: readonly Reading[];
  /** The tick that finds a change sets it to 0. */
  untilMs: number;
}

/** A pause that a tick ends: the next one or, with a rest, the first at which that has changed, or `mustPoll` is true. */
export interface Idle {
  readonly rest: Rest | undefined;
  mustPoll(): boolean;
}

/**
 * `message`: one may be available now. `commit`: messages were settled, which only matters to those that wait for their group
 * or their tenant's limit. `settings`: the queue was changed or deleted.
 */
export type WakeCause = "message" | "commit" | "settings";

export interface Waiter {
  /** Resolves with true when it is woken, or else with false after `ms`. */
  wait(ms: number, isBehindGroup: boolean, idle?: Idle): Promise<boolean>;
  /** Whether its last pause was idle, and was ended by a single message. If it takes that, it leaves none behind. */
  isWokenForOne?(): boolean;
  /** `mayBeMore`: the acquire may leave available messages behind, so the next one is woken. */
  close(mayBeMore: boolean): void;
}

/** How other functions reach the one that pushes messages. */
export interface Dispatcher {
  /** Starts it for a queue, and does not wait for it. The start may be lost or repeated. */
  ring(queue: string): Promise<void>;
  /** Why it could not call the target. Undefined if it could. */
  check(target: Target): Promise<string | undefined>;
  /** By queue: the subscription that it gets when it is declared without one. */
  readonly presets?: ReadonlyMap<string, Push>;
}

export type DispatcherEvent = { readonly queue: string } | { readonly check: Target };

/** How the dispatcher reaches targets. */
export interface Targets extends Pick<Dispatcher, "check"> {
  /**
   * Makes one call, and returns an outcome for each message. Does not throw. `suspects` were blocked so often that their deliveries
   * count if they are blocked again.
   */
  call(push: Push, messages: readonly Delivered[], suspects?: readonly Delivered[]): Promise<readonly PushOutcome[]>;
  /** Whether an operator has stopped the service. Only where that doesn't end the dispatcher's process. */
  isStopped?(): Promise<boolean>;
}
