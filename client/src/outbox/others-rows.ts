/**
 * A job of `outboxOf` or of a trigger waits in the outbox until the next poll. A call for its key would miss it: `cancelJob` would
 * answer `none`, and the job would run. So with `openCairn`, such a call first reads the keys of the waiting rows. If its key is among
 * them, it hands them over like rows of its own process. All calls that arrive during one read share the next.
 *
 * The caller, or the very job that it wants to cancel, may be holding the pool's last connection. So a slow read is repeated beside
 * the pool, and a call never waits long for it.
 *
 * If the read fails or takes two seconds, the call goes on without it, but `cancelJob` throws instead of answering
 * `none`. If the outbox is too long to tell (`serving.ts`), `job` and `retryJob` wait for `retryForMs`, and then throw.
 */
import { joinable } from "../platform.ts";
import { endsWithin, pause, unlessAborted } from "../waiting.ts";
import { ANY_KEY, type OwnRows } from "./own-rows.ts";
import type { ReadKeys, Source, WaitingKeys } from "./port.ts";
import type { Relay } from "./relay.ts";

const POOL_MS = 200;
const READ_MS = 2_000;
const ROOM_MS = 250;

type Keys = WaitingKeys | undefined;

interface Parts extends Pick<Source, "identity" | "coordinator"> {
  readonly readKeys: ReadKeys;
  readonly relay: Relay;
  readonly ownRows: OwnRows;
}

export class OthersRows {
  readonly #parts: Parts;
  #running: Promise<unknown> | undefined;
  #next: Promise<Keys> | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** A function may make a `db` for each request, and never stop it. So there, the newest replaces the others of its database. */
  serve(): void {
    const { outboxes } = this.#parts.coordinator.connection;
    for (const other of outboxes) {
      if (!(other instanceof OthersRows)) continue;
      const { isStopped, freezes } = other.#parts.coordinator.background;
      if (isStopped || (freezes && other.#parts.identity.id === this.#parts.identity.id)) outboxes.delete(other);
    }
    outboxes.add(this);
  }

  /** Like that of `OwnRows`. Returns `unknown` if the outbox could not be read. */
  async handOver(
    key: string,
    untilMs: number,
    signal: AbortSignal | undefined,
    queue: string,
  ): Promise<boolean | "unknown" | undefined> {
    const { ownRows, relay, coordinator } = this.#parts;
    if (coordinator.background.isStopped) return true;
    this.#next = joinable(this.#next) ?? Promise.resolve(joinable(this.#running)).then(() => this.#read());
    this.#running = this.#next;
    const waiting = await unlessAborted(signal, this.#next);
    if (waiting === undefined) return "unknown";
    const { keys, queues } = waiting;
    if (!queues.includes(queue) && !queues.includes(null)) return true;
    if (!keys.includes(key) && !keys.includes(ANY_KEY)) return true;
    ownRows.note([key]);
    if (!(await ownRows.handOver(key, untilMs, signal, queue))) return keys.includes(key) ? false : undefined;
    if (!keys.includes(key) || !relay.isFull(queue)) return true;
    // The row may still be waiting for room.
    await pause(ROOM_MS, signal);
    return performance.now() < untilMs && this.handOver(key, untilMs, signal, queue);
  }

  async #read(): Promise<Keys> {
    const { readKeys, relay, coordinator } = this.#parts;
    const { background } = coordinator;
    this.#next = undefined;
    let keys: Keys;
    const read = async (): Promise<void> => {
      const pooled = readKeys("pool");
      const found = await ((await endsWithin(POOL_MS, pooled)) ? pooled : Promise.any([pooled, readKeys("beside")]));
      // Another process may have deleted the key's row, and not yet have committed its branch.
      await relay.commit(found);
      keys = found;
    };
    // Each recovery reports the cause.
    await background.guard.call(() => background.run(() => endsWithin(READ_MS, read()).catch(() => {})));
    return keys;
  }
}
