/**
 * Bun runs a limited number of fetches at once in a process, and queues the others. Calls that wait at the service could take all of
 * them, and would then hold up sends and the renewals of leases. So under Bun, two kinds of calls get only a share of that limit:
 *
 * - Calls that wait get half. One that finds this share used up asks without waiting, so its caller polls.
 * - The polls of `outcome`, of which a process may have thousands, get a quarter, and queue for it.
 *
 * `BUN_CONFIG_MAX_HTTP_REQUESTS` raises the limit. Other runtimes have none, so there no call waits for another.
 */
import { sharedByCopies } from "../brand.ts";
import { unlessAborted } from "../waiting.ts";

const BUN_DEFAULT = 256;

const limit = (): number =>
  "Bun" in globalThis ? Number(process.env.BUN_CONFIG_MAX_HTTP_REQUESTS) || BUN_DEFAULT : Number.POSITIVE_INFINITY;

/** A part of the requests that the process can run at once. */
class Share {
  readonly #part: number;
  /** The oldest first. */
  readonly #queued = new Set<() => void>();
  #running = 0;

  constructor(part: number) {
    this.#part = part;
  }

  get isUsedUp(): boolean {
    return this.#running >= limit() * this.#part;
  }

  /** Begins the request at once, unless the share is used up. */
  async run<T>(request: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    if (this.isUsedUp) await this.#turn(signal);
    else this.#running++;
    try {
      return await unlessAborted(signal, request());
    } finally {
      const [next] = this.#queued;
      if (next === undefined) this.#running--;
      else next();
    }
  }

  /** Resolves when a request that has ended passes its place on. */
  #turn(signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const begin = (): void => {
        this.#queued.delete(begin);
        resolve();
      };
      this.#queued.add(begin);
      signal?.addEventListener("abort", () => this.#queued.delete(begin) && reject(signal.reason));
    });
  }
}

export const shares = sharedByCopies("requestShares", { waits: new Share(1 / 2), polls: new Share(1 / 4) });
