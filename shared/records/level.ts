/**
 * The store's level. It is not in the store's own record, because that one is not replicated. This record also has the hold of a
 * restored store, because each process reads it regularly anyway.
 */
import { LOWEST_LEVEL } from "../domain/level.ts";
import type { Hold } from "../domain/restore.ts";
import { integer, json } from "./item-reader.ts";
import { levelKey } from "./keys.ts";
import { versionOf } from "./replication/metadata.ts";
import { type Item, put, type Write } from "./write.ts";

export const readLevel = (item: Item | undefined): number => (item === undefined ? LOWEST_LEVEL : integer(item, "l"));

/** Fails if the level is that high already. It always has a version, so that replicas take it from any writer. */
export const putLevel = (level: number, read: Item | undefined, nowMs: number): Write & { kind: "put" } =>
  put(levelKey, levelItem(level, readHold(read), read, nowMs), {
    is: "lacks-or-at-most",
    path: ["l"],
    value: level - 1,
  });

export const readHold = (item: Item | undefined): Hold | undefined =>
  item?.hd === undefined ? undefined : (json(item, "hd") as Hold);

/** Fails if the level has risen since it was read. */
export const putHold = (hold: Hold | undefined, read: Item | undefined, nowMs: number): Write => {
  const level = readLevel(read);
  return put(levelKey, levelItem(level, hold, read, nowMs), { is: "lacks-or-at-most", path: ["l"], value: level });
};

const levelItem = (level: number, hold: Hold | undefined, read: Item | undefined, nowMs: number): Item => ({
  l: level,
  ...(hold && { hd: JSON.stringify(hold) }),
  rv: Math.max(nowMs * 1_000, versionOf(read) + 1),
});
