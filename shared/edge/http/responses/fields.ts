/** Fields that several responses have. */
import { encodeCursor } from "../../../api/requests/fields.ts";

export const isoTime = (atMs: number): string => new Date(atMs).toISOString();

/** What follows a list: the records that it omits because they can't be read, and the position where it continues. */
export const listEnd = (unreadable: readonly (string | number)[], next?: string) => ({
  ...(unreadable.length > 0 && { unreadable: unreadable.map((key) => ({ key: String(key) })) }),
  ...(next !== undefined && { cursor: encodeCursor(next) }),
});
