import { NEWEST_LEVEL, UnknownLevel } from "../../domain/level.ts";
import { SETTINGS_CACHE_MS } from "../../domain/limits.ts";
import { levelKey } from "../../records/keys.ts";
import { putLevel, readHold, readLevel } from "../../records/level.ts";
import type { Store } from "../../store/port.ts";

type StoreContext = { readonly store: Store; readonly now: () => number };

/** A held store does no work, so it can afford to notice the end of its hold soon. */
const HELD_CACHE_MS = 1_000;

/** The store's level and hold as one process knows them. */
export class StoreLevel {
  /** See `restore/hold.ts`. */
  isHeld = false;
  isOutdated = false;
  #readAtMs = Number.NEGATIVE_INFINITY;

  /** Reads the record at most every 30 s. Throws `UnknownLevel`. */
  async check({ store, now }: StoreContext): Promise<void> {
    const readAtMs = now();
    if (readAtMs - this.#readAtMs < (this.isHeld ? HELD_CACHE_MS : SETTINGS_CACHE_MS)) return;
    const { level, isHeld } = await loadLevelAndHold(store);
    this.isOutdated = level < NEWEST_LEVEL;
    this.isHeld = isHeld;
    this.#readAtMs = readAtMs;
  }
}

/** Throws `UnknownLevel` if this code must not use the store. */
export const loadLevel = async (store: Store): Promise<number> => (await loadLevelAndHold(store)).level;

export const loadLevelAndHold = async (store: Store): Promise<{ readonly level: number; readonly isHeld: boolean }> => {
  const item = await store.read(levelKey);
  return { level: known(readLevel(item)), isHeld: readHold(item) !== undefined };
};

/** Never lowers it. */
export const raiseLevel = async ({ store, now }: StoreContext): Promise<void> => {
  const item = await store.read(levelKey);
  // If this fails, another process has raised it at least as far.
  if (known(readLevel(item)) < NEWEST_LEVEL) await store.commit([putLevel(NEWEST_LEVEL, item, now())]);
};

const known = (level: number): number => {
  if (level > NEWEST_LEVEL) throw new UnknownLevel(level);
  return level;
};
