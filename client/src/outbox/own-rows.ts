/**
 * With the outbox, a transaction resolves before Cairn has its messages. A call for a key that follows at once would miss the new job,
 * or take the one before it. So a process notes the keys of the rows that it writes, and a call for such a key first hands them over.
 *
 * That takes a connection, which the caller may be holding. So a key is forgotten as soon as the relay has handed over all rows, for
 * whatever reason, in a run that began after the key's commit. Calls for other keys never use the database.
 *
 * The keys are noted without their queues, so until Cairn has such a job, `job(key)` says `waiting` on other queues,
 * too.
 */
import type { Coordinator } from "../coordinator/coordinator.ts";
import { endsWithin, pause, unlessAborted } from "../waiting.ts";
import type { Relay } from "./relay.ts";

/** One attempt. On a server, it may outlast the call that has asked for it. */
const ATTEMPT_MS = 5_000;
const PAUSE_MS = 100;
/** Limits the memory during an outage. Further keys are noted as `ANY_KEY`. */
export const MOST_KEYS = 10_000;
/** No message has this key. */
export const ANY_KEY = "";

export class OwnRows {
  readonly #relay: Relay;
  readonly #coordinator: Coordinator;
  /** The keys that may still have rows of this process, each with the time by which those are committed. */
  readonly #committedByMs = new Map<string, number>();
  /** The calls that wait. Each is told when a key may have been forgotten. */
  readonly #waiting = new Set<() => void>();
  #running = Promise.resolve(true);
  /** For each queue, the attempt that has yet to begin. All calls that arrive until then share it. */
  readonly #next = new Map<string, Promise<boolean>>();

  constructor(relay: Relay, coordinator: Coordinator) {
    this.#relay = relay;
    this.#coordinator = coordinator;
    relay.onHandedOver = (startMs) => this.#forgetBefore(startMs);
  }

  /** Rows with these keys were committed, or may be within this time. */
  note(keys: readonly string[], withinMs = 0): void {
    const noted = this.#committedByMs;
    for (const given of keys) {
      const key = noted.size < MOST_KEYS ? given : ANY_KEY;
      noted.set(key, Math.max(noted.get(key) ?? 0, performance.now() + withinMs));
      this.#coordinator.connection.outboxes.add(this);
    }
  }

  /**
   * Returns whether the key's rows that were committed before this call were handed over in time. It is undefined if rows still wait,
   * but too many to tell whether one has this key.
   */
  handOver(key: string, untilMs: number, signal: AbortSignal | undefined, queue: string): Promise<boolean | undefined> {
    return this.#coordinator.background.guard.call(() => this.#handOver(key, untilMs, signal, queue));
  }

  async #handOver(...[key, untilMs, signal, queue]: Parameters<OwnRows["handOver"]>): Promise<boolean | undefined> {
    const { background } = this.#coordinator;
    // After `stop`, the pool may have ended, and each transaction hands over itself.
    while (this.#mayHave(key) && !background.isStopped) {
      signal?.throwIfAborted();
      const leftMs = untilMs - performance.now();
      if (leftMs <= 0) return this.#committedByMs.has(key) ? false : undefined;
      // A function is frozen after it has returned, so there no attempt may outlast its call.
      const attempt = background.freezes ? this.#attempt(leftMs, queue) : this.#share(key, queue, leftMs, signal);
      if (await attempt) return true;
      if (this.#mayHave(key)) await pause(Math.max(0, Math.min(PAUSE_MS, untilMs - performance.now())), signal);
    }
    return true;
  }

  #mayHave(key: string): boolean {
    return this.#committedByMs.has(key) || this.#committedByMs.has(ANY_KEY);
  }

  #forgetBefore(startMs: number): void {
    for (const [key, committedByMs] of this.#committedByMs)
      if (committedByMs < startMs) this.#committedByMs.delete(key);
    if (this.#committedByMs.size === 0) this.#coordinator.connection.outboxes.delete(this);
    for (const tell of this.#waiting) tell();
  }

  /** Waits for the next attempt. A hand-over that is already running may be enough, and may be the last to get a connection. */
  async #share(key: string, queue: string, withinMs: number, signal: AbortSignal | undefined): Promise<boolean> {
    if (!this.#next.has(queue)) {
      this.#running = this.#running.then(() => this.#next.delete(queue) && this.#attempt(ATTEMPT_MS, queue));
      this.#next.set(queue, this.#running);
    }
    const attempt = this.#next.get(queue) as Promise<boolean>;
    let tell = (): void => {};
    const ended = new Promise<boolean>((resolve) => {
      tell = () => void (this.#mayHave(key) || resolve(true));
      void attempt.then(resolve);
    });
    this.#waiting.add(tell);
    return (
      (await endsWithin(withinMs, unlessAborted(signal, ended)).finally(() => this.#waiting.delete(tell))) && ended
    );
  }

  /** Never rejects. The relay reports the causes, because it fails in the same way. */
  async #attempt(withinMs: number, queue: string): Promise<boolean> {
    let isDone = false;
    await this.#coordinator.background.run(async () => {
      isDone = await this.#relay.drain(Math.min(withinMs, ATTEMPT_MS), { queue }).then(
        () => true,
        () => false,
      );
    });
    return isDone;
  }
}
