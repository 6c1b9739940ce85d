/** Remembers the settings of the queues that a client sends to, for as long as a service does. While Cairn is down, the last answer stands. */
import type { Queue } from "../api.ts";
import { isUnavailable } from "../errors.ts";
import { joinable } from "../platform.ts";

const KNOWN_MS = 30_000;
/** How long a look-up that has failed is not repeated. */
const FAILED_MS = 2_000;
const MOST_KNOWN = 10_000;

/** `refused`: the queue is missing, or this client has no right to it. */
type Found = Queue | "refused" | "unanswered";

interface Entry {
  untilMs: number;
  found: Found;
  asking?: Promise<void> | undefined;
}

export class KnownQueues {
  readonly #read: (path: string) => Promise<Queue>;
  readonly #known = new Map<string, Entry>();

  constructor(read: (path: string) => Promise<Queue>) {
    this.#read = read;
  }

  /** This client has changed or deleted what is at this path. */
  forget(path: string): void {
    this.#known.delete(path);
  }

  async find(queue: string): Promise<Found> {
    const path = `/queues/${queue}`;
    if (this.#known.size >= MOST_KNOWN) this.#known.clear();
    const entry = this.#known.get(path) ?? { untilMs: 0, found: "unanswered" };
    this.#known.set(path, entry);
    if (performance.now() < entry.untilMs) return entry.found;
    entry.asking = joinable(entry.asking) ?? this.#ask(path, entry);
    await entry.asking;
    return entry.found;
  }

  async #ask(path: string, entry: Entry): Promise<void> {
    try {
      entry.found = await this.#read(`${path}/settings`);
      entry.untilMs = performance.now() + KNOWN_MS;
    } catch (error) {
      if (!isUnavailable(error)) entry.found = "refused";
      entry.untilMs = performance.now() + FAILED_MS;
    }
    entry.asking = undefined;
  }
}
