/** The store's level. It is not in the store's own record, because that one is not replicated. */
import { LOWEST_LEVEL } from "../domain/level.ts";
import { integer } from "./item-reader.ts";
import { levelKey } from "./keys.ts";
import { versionOf } from "./replication/metadata.ts";
import { type Item, put, type Write } from "./write.ts";

export const readLevel = (item: Item | undefined): number => (item === undefined ? LOWEST_LEVEL : integer(item, "l"));

/** Fails if the level is that high already. It always has a version, so that replicas take it from any writer. */
export const putLevel = (level: number, read: Item | undefined, nowMs: number): Write & { kind: "put" } =>
  put(
    levelKey,
    { l: level, rv: Math.max(nowMs * 1_000, versionOf(read) + 1) },
    { is: "lacks-or-at-most", path: ["l"], value: level - 1 },
  );
