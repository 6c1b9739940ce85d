/**
 * With the outbox, a transaction resolves before Cairn has its messages. A call for a key that follows at once would miss the new job,
 * or take the one before it. So a process that has written rows registers with its connection, and such calls first hand them over.
 * It leaves again after a hand-over that began after its last commit, so that later calls don't need the database.
 */
import type { Coordinator } from "../coordinator/coordinator.ts";
import { endsWithin, pause, unlessAborted } from "../waiting.ts";
import type { Relay } from "./relay.ts";

/** One attempt, which may outlast the call that has asked for it. */
const ATTEMPT_MS = 5_000;
const PAUSE_MS = 100;

export class OwnRows {
  readonly #relay: Relay;
  readonly #coordinator: Coordinator;
  /** All rows of this process are committed by then. */
  #committedByMs = 0;
  #running: Promise<unknown> = Promise.resolve();
  /** The attempt that begins after the running one. All calls that arrive until then share it. */
  #next: Promise<boolean> | undefined;

  constructor(relay: Relay, coordinator: Coordinator) {
    this.#relay = relay;
    this.#coordinator = coordinator;
  }

  /** Rows were committed, or may be within this time. */
  note(withinMs = 0): void {
    this.#committedByMs = Math.max(this.#committedByMs, performance.now() + withinMs);
    this.#coordinator.connection.outboxes.add(this);
  }

  /** Returns whether the rows that were committed before this call were handed over in time. */
  handOver(untilMs: number, signal?: AbortSignal): Promise<boolean> {
    return this.#coordinator.background.guard.call(() => this.#handOver(untilMs, signal));
  }

  async #handOver(untilMs: number, signal?: AbortSignal): Promise<boolean> {
    // After `stop`, the pool may have ended, and each transaction hands over itself.
    while (!this.#coordinator.background.isStopped) {
      this.#next ??= this.#running.then(() => this.#attempt());
      const attempt = this.#next;
      this.#running = attempt;
      if (!(await endsWithin(untilMs - performance.now(), unlessAborted(signal, attempt)))) return false;
      if (await attempt) return true;
      await pause(PAUSE_MS, signal);
      if (performance.now() >= untilMs) return false;
    }
    return true;
  }

  /** Never rejects. The relay reports the causes, because it fails in the same way. */
  async #attempt(): Promise<boolean> {
    const { background, connection } = this.#coordinator;
    this.#next = undefined;
    const startMs = performance.now();
    let isDone = false;
    await background.run(async () => {
      isDone = await this.#relay.drain(ATTEMPT_MS).then(
        () => true,
        () => false,
      );
    });
    if (isDone && startMs > this.#committedByMs) connection.outboxes.delete(this);
    return isDone;
  }
}
