/**
 * After a crash, a lone job returns when its lease ends. The jobs of a round (`consuming/round.ts`) are in a prepared pack, which only a
 * recovery can end, and the next one may come later than that. So while a consumer may take rounds, its `db` also looks for abandoned
 * ones, often enough to end them within that consumer's lease. A look costs one call of Cairn, and nothing in the database.
 */
import { RECOVERED_AFTER_MS } from "./branch.ts";
import type { Coordinator } from "./coordinator.ts";
import { listInDoubt } from "./recovery.ts";

/** So much of a lease is not left for the pause between two looks: Cairn tells its time in whole seconds, and a recovery takes a moment. */
const RESERVED_MS = RECOVERED_AFTER_MS + 2_000;

/** With a shorter lease, the looks would be too frequent, or too late. */
export const SHORTEST_LEASE_SECONDS = 15;

export class RoundWatch {
  readonly #coordinator: Coordinator;
  readonly #databaseId: () => string;
  readonly #recover: () => Promise<void>;
  /** By the signal with which its consumer stops. */
  readonly #leaseSeconds = new Map<AbortSignal, number>();
  /** A `db` begins with a recovery. */
  #lookedAtMs = Date.now();
  #cancelNext = (): void => {};

  constructor(coordinator: Coordinator, databaseId: () => string, recover: () => Promise<void>) {
    this.#coordinator = coordinator;
    this.#databaseId = databaseId;
    this.#recover = recover;
  }

  add(leaseSeconds: number, stopping: AbortSignal): void {
    this.#leaseSeconds.set(stopping, leaseSeconds);
    stopping.addEventListener("abort", () => {
      this.#leaseSeconds.delete(stopping);
      this.#planNext();
    });
    this.#planNext();
  }

  #planNext(): void {
    this.#cancelNext();
    if (this.#leaseSeconds.size === 0) return;
    const everyMs = Math.min(...this.#leaseSeconds.values()) * 1_000 - RESERVED_MS;
    const leftMs = Math.min(Math.max(this.#lookedAtMs + everyMs - Date.now(), 0), everyMs);
    this.#cancelNext = this.#coordinator.background.runLater(leftMs, () => this.#look());
  }

  async #look(): Promise<void> {
    this.#lookedAtMs = Date.now();
    this.#planNext();
    const id = this.#databaseId();
    // A limited token may list only the branches of its own database.
    if (id === "") return;
    // The consumers and the recoveries report an outage.
    const inDoubt = await listInDoubt(this.#coordinator, id).catch(() => undefined);
    const isAnyAbandoned = inDoubt?.branches.some(
      ({ state, early, ageMs }) => state === "prepared" && early !== undefined && ageMs > RECOVERED_AFTER_MS,
    );
    if (isAnyAbandoned) await this.#recover();
  }
}
