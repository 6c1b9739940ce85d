/**
 * A row that is set aside holds back its group. Each later row of that group, a follower, is set aside too, with a reason that names
 * the first row. When that row is resolved, its followers wait again, and the next hand-over takes them in the order of their ids.
 * A row that has expired holds nothing back, like a job that expires on its queue.
 */
import type { HeldOutbox } from "./port.ts";
import { groupIn, type Row } from "./rows.ts";

/** How the reason of each follower begins. It is stored, and statements select by it. */
export const FOLLOWS = "its group waits for row ";

/** Sets the followers among these rows aside. Returns the others, for the same hand-over, so a busy group can't hold them up. */
export const withoutFollowers = async (lock: HeldOutbox, rows: readonly Row[]): Promise<readonly Row[]> => {
  const groups = rows.map(({ options }) => groupIn(options));
  const named = [...new Set(groups)].filter((group) => group !== undefined);
  if (named.length === 0) return rows;
  const aside = await lock.groupsSetAside(named, (rows.at(-1) as Row).id);
  const byFirst = Map.groupBy(
    rows,
    (row, i) => aside.find((one) => one.group === groups[i] && mayPrecede(one, row))?.id,
  );
  for (const [first, followers] of byFirst) {
    const ids = followers.map(({ id }) => id);
    if (first !== undefined) await lock.setAside(ids, FOLLOWS + first);
  }
  return byFirst.get(undefined) ?? [];
};

type Placed = Pick<Row, "id" | "destination">;

/** An exchange may lead to any queue. */
const mayPrecede = (one: Placed, other: Placed): boolean =>
  BigInt(one.id) < BigInt(other.id) &&
  (one.destination === other.destination || [one, other].some(({ destination }) => !destination.startsWith("queue ")));
