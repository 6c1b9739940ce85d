/**
 * A transaction waits only a moment for Cairn's commit, which then continues in the background. A call for a key that follows at once
 * would miss the new job, or take the one before it. So a connection knows which of its branches send to which keys, and such a call
 * first ends the branches of its key.
 *
 * A branch is listed from its prepare until Cairn has committed it, or until it is known to be rolled back. Calls wait for it only once
 * its transaction has ended, because they may be a part of that transaction.
 */
import { pause } from "./waiting.ts";

const PAUSE_MS = 250;

interface Listed {
  readonly keys: readonly string[];
  /** Waits at most so long for the running attempt to end the branch, or makes one. Rejects only with the signal's reason. */
  attempt?: (withinMs: number, signal: AbortSignal | undefined) => Promise<unknown>;
  /** The database has committed it. */
  isCommitted?: true;
}

export class OwnCommits {
  /** By gtrid. Branches without keys are not listed. */
  readonly #branches = new Map<string, Listed>();

  notePrepared(gtrid: string, keys: readonly string[]): void {
    if (keys.length > 0) this.#branches.set(gtrid, { keys });
  }

  note(gtrid: string, news: Omit<Listed, "keys">): void {
    const branch = this.#branches.get(gtrid);
    if (branch !== undefined) Object.assign(branch, news);
  }

  forget(gtrid: string): void {
    this.#branches.delete(gtrid);
  }

  /** Whether the database has committed a send to this key that Cairn has not confirmed. */
  isUnconfirmed(key: string): boolean {
    return [...this.#branches.values()].some(({ keys, isCommitted }) => isCommitted && keys.includes(key));
  }

  /** Returns whether the branches of the transactions that had ended before this call have ended in time, too. */
  async finish(key: string, untilMs: number, signal?: AbortSignal): Promise<boolean> {
    const attempts = [...this.#branches].flatMap(([gtrid, { keys, attempt }]) =>
      attempt !== undefined && keys.includes(key) ? { gtrid, attempt } : [],
    );
    for (const { gtrid, attempt } of attempts) {
      while (this.#branches.has(gtrid)) {
        signal?.throwIfAborted();
        if (performance.now() >= untilMs) return false;
        await attempt(untilMs - performance.now(), signal);
        if (this.#branches.has(gtrid))
          await pause(Math.max(0, Math.min(PAUSE_MS, untilMs - performance.now())), signal);
      }
    }
    return true;
  }
}
