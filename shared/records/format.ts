/**
 * The store's format. It is not in the store's own record, because that one is not replicated. This record also has the hold of a
 * restored store and the home of one in PostgreSQL, because each process reads it regularly anyway.
 */
import { FIRST_FORMAT, FORMAT } from "../domain/format.ts";
import type { Hold, HoldReason } from "../domain/restore.ts";
import { integer, json, text } from "./item-reader.ts";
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

/** For a new store in PostgreSQL, which belongs to the environment of the process that creates it. */
export const firstFormat = (name: string | undefined, nowMs: number): Write & { kind: "put" } =>
  putFormat(FORMAT, { en: name ?? "" }, nowMs);

export const readHold = (item: Item | undefined): Hold | undefined =>
  item?.hd === undefined ? undefined : (json(item, "hd") as Hold);

/** It raises the format, too, so that a concurrent `putFormat` can't put back the hold that it has read. Fails on a newer format. */
export const putHold = (hold: Hold | undefined, read: Item | undefined, nowMs: number): Write =>
  put(formatKey, formatItem(FORMAT, hold, read, nowMs), { is: "lacks-or-at-most", path: ["l"], value: FORMAT });

/** Where a store in PostgreSQL lives, and its environment. See `local/storage/postgres/home.ts`. */
export const readHome = (item: Item): { readonly json: string | undefined; readonly name: string | undefined } => ({
  json: item.hm === undefined ? undefined : (json(item, "hm") as { json: string }).json,
  name: item.en ? text(item, "en") : undefined,
});

/** Fails if another process has changed them since the `read`. */
export const setHome = (home: string, name: string | undefined, read: Item): Write =>
  update(
    formatKey,
    { set: attributes({ hm: JSON.stringify({ json: home }), en: name ?? "" }) },
    mustExist,
    hasValue("hm", read.hm),
    hasValue("en", read.en),
  );

export const readHoldReason = (item: Item | undefined): HoldReason | undefined => {
  const hold = readHold(item);
  return hold && (hold.isNoticed ? "gone-back" : "restore");
};

const formatItem = (format: number, hold: Hold | undefined, read: Item | undefined, nowMs: number): Item => ({
  l: format,
  ...(hold && { hd: JSON.stringify(hold) }),
  // An operator who ends a hold has reconciled the store, and means to use it where it is now.
  ...(read?.hm !== undefined && (hold || !readHold(read)) && { hm: read.hm }),
  ...(read?.en !== undefined && { en: read.en }),
  rv: Math.max(nowMs * 1_000, versionOf(read) + 1),
});
