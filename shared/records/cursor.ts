/** Where a scheduled job continues in its next run. Any value is safe: without one, the job begins at the start. */
import { isMap } from "./item-reader.ts";
import { cursorKey } from "./keys.ts";
import { type Item, put, type Write } from "./write.ts";

/** A place in each list that the job has not read to its end, by the name of the list. */
export type Cursor = Readonly<Record<string, string>>;

/** Each run that needs a cursor writes it again. */
const KEPT_SECONDS = 86_400;

export const putCursor = (name: string, cursor: Cursor, nowMs: number, keptSeconds = KEPT_SECONDS): Write =>
  put(cursorKey(name), { p: cursor, ttl: Math.ceil(nowMs / 1000) + keptSeconds });

export const readCursor = (item: Item | undefined): Cursor =>
  Object.fromEntries(Object.entries(isMap(item?.p) ? item.p : {}).map(([list, place]) => [list, String(place)]));
