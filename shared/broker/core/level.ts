import { adviceToRaise, LOWEST_LEVEL, levelTooLow, NEWEST_LEVEL, UnknownLevel } from "../../domain/level.ts";
import { SETTINGS_CACHE_MS } from "../../domain/limits.ts";
import type { Refusal } from "../../domain/refusal.ts";
import { levelKey } from "../../records/keys.ts";
import { putLevel, readHold, readLevel } from "../../records/level.ts";
import type { Store } from "../../store/port.ts";
import { logWarning } from "../../telemetry/log.ts";

/** Not taken from `Context`, which has the level. */
type StoreContext = { readonly store: Store; readonly now: () => number };

/** A held store does no work, so it can afford to notice the end of its hold soon. */
const HELD_CACHE_MS = 1_000;

/** The store's level as one process knows it. A level never goes down, so a cached one is at worst too low. */
export class StoreLevel {
  readonly #risesWithUse: boolean;
  #level = LOWEST_LEVEL;
  #readAtMs = Number.NEGATIVE_INFINITY;
  #hasSuggested = false;
  #isHeld = false;

  /** `risesWithUse`: only this process serves the store, so no older code can be running. */
  constructor(risesWithUse: boolean) {
    this.#risesWithUse = risesWithUse;
  }

  /** The level that was read last. */
  get cached(): number {
    return this.#level;
  }

  /** Whether the store was held when its level was read last: see `restore/hold.ts`. */
  get isHeld(): boolean {
    return this.#isHeld;
  }

  /** Call if an optimization would save much, but is off. A process logs only its first suggestion. */
  suggest(level: number, problem: string, queue: string): void {
    if (this.#hasSuggested) return;
    this.#hasSuggested = true;
    const remedy = adviceToRaise(level);
    logWarning(`${problem}, because the store has level ${this.#level} instead of ${level}: ${remedy}`, { queue });
  }

  /** The level of at most 30 s ago. An optimization that needs a level asks this, and keeps its old way below it. */
  async recent({ store, now }: StoreContext): Promise<number> {
    if (now() - this.#readAtMs >= (this.#isHeld ? HELD_CACHE_MS : SETTINGS_CACHE_MS)) await this.#read({ store, now });
    return this.#level;
  }

  /** Call before a feature writes what older code would misread. Never for a commit or a rollback, which must not be refused. */
  async require(context: StoreContext, level: number, feature: string): Promise<Refusal | undefined> {
    if (this.#level >= level) return undefined;
    if (this.#risesWithUse) await raiseLevel(context, level);
    await this.#read(context);
    return this.#level >= level ? undefined : levelTooLow(feature, level, this.#level);
  }

  async #read({ store, now }: StoreContext): Promise<void> {
    const readAtMs = now();
    const { level, isHeld } = await loadLevelAndHold(store);
    this.#level = Math.max(this.#level, level);
    this.#isHeld = isHeld;
    this.#readAtMs = readAtMs;
  }
}

/** Throws `UnknownLevel` if this code must not use the store. */
export const loadLevel = async (store: Store): Promise<number> => (await loadLevelAndHold(store)).level;

export const loadLevelAndHold = async (store: Store): Promise<{ readonly level: number; readonly isHeld: boolean }> => {
  const item = await store.read(levelKey);
  return { level: known(readLevel(item)), isHeld: readHold(item) !== undefined };
};

/** Returns the level before. Never lowers it. */
export const raiseLevel = async ({ store, now }: StoreContext, level = NEWEST_LEVEL): Promise<number> => {
  const item = await store.read(levelKey);
  const before = known(readLevel(item));
  // If this fails, another process has raised it at least as far.
  if (before < level) await store.commit([putLevel(level, item, now())]);
  return before;
};

const known = (level: number): number => {
  if (level > NEWEST_LEVEL) throw new UnknownLevel(level);
  return level;
};
