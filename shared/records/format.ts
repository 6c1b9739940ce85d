/**
 * The store's format. It is not in the store's own record, because that one is not replicated. This record also has the hold of a
 * restored store and the home of one in PostgreSQL, because each process reads it regularly anyway.
 */
import { FIRST_FORMAT, FORMAT } from "../domain/format.ts";
import type { Hold, HoldReason } from "../domain/restore.ts";
import { integer, json } from "./item-reader.ts";
import { formatKey } from "./keys.ts";
import { versionOf } from "./replication/metadata.ts";
import { attributes, hasValue, type Item, mustExist, put, update, type Write } from "./write.ts";

export const readFormat = (item: Item | undefined): number => (item === undefined ? FIRST_FORMAT : integer(item, "l"));

/** Fails if the format is that high already. It always has a version, so that replicas take it from any writer. */
export const putFormat = (format: number, read: Item | undefined, nowMs: number): Write & { kind: "put" } =>
  put(formatKey, formatItem(format, readHold(read), read, nowMs), {
    is: "lacks-or-at-most",
    path: ["l"],
    value: format - 1,
  });

export const readHold = (item: Item | undefined): Hold | undefined =>
  item?.hd === undefined ? undefined : (json(item, "hd") as Hold);

/** It raises the format, too, so that a concurrent `putFormat` can't put back the hold that it has read. Fails on a newer format. */
export const putHold = (hold: Hold | undefined, read: Item | undefined, nowMs: number): Write =>
  put(formatKey, formatItem(FORMAT, hold, read, nowMs), { is: "lacks-or-at-most", path: ["l"], value: FORMAT });

/** Where a store in PostgreSQL lives. See `local/storage/postgres/home.ts`. */
export interface NotedHome {
  readonly json: string;
  /** By this, a client recognizes its own database. */
  readonly id: string;
  /** The store is held, and the home is that of its original. */
  readonly isCopy: boolean;
}

export const readHome = (item: Item | undefined): NotedHome | undefined =>
  item?.hm === undefined ? undefined : (json(item, "hm") as NotedHome);

/** Fails if another process has changed it since the `read`. */
export const setHome = (home: NotedHome, read: Item | undefined): Write =>
  update(formatKey, { set: attributes({ hm: JSON.stringify(home) }) }, mustExist, hasValue("hm", read?.hm));

export const readHoldReason = (item: Item | undefined): HoldReason | undefined => {
  if (readHome(item)?.isCopy) return "copy";
  const hold = readHold(item);
  return hold && (hold.isNoticed ? "gone-back" : "restore");
};

const formatItem = (format: number, hold: Hold | undefined, read: Item | undefined, nowMs: number): Item => ({
  l: format,
  ...(hold && { hd: JSON.stringify(hold) }),
  // An operator who ends a hold has reconciled the store, and means to use it where it is now.
  ...(read?.hm !== undefined && (hold || !readHold(read)) && { hm: read.hm }),
  rv: Math.max(nowMs * 1_000, versionOf(read) + 1),
});
