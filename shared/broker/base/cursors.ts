/** Lets a scheduled job spread its work over several runs. */
import { ignoreUnavailable } from "../../domain/refusal.ts";
import { type Cursor, putCursor, readCursor } from "../../records/cursor.ts";
import { cursorKey, keyOf } from "../../records/keys.ts";
import type { Item } from "../../records/write.ts";
import type { Query } from "../../store/port.ts";
import type { Context } from "./context.ts";
import { FIRST_NAME, queryPages } from "./paging.ts";

/** A list of names that a job goes through in a circle. */
export interface Round {
  /** Of its cursor. */
  readonly name: string;
  readonly pks: readonly string[];
  /** Other records are neither visited nor counted. */
  readonly isWanted?: (item: Item) => boolean;
  /** The records of one run. */
  readonly most?: number;
  readonly atOnce?: number;
}

/** Visits each record at most once, beginning behind the last one of the run before. Returns false if the time ran out. */
export const continueRound = async (
  context: Context,
  round: Round,
  visit: (item: Item) => Promise<unknown>,
): Promise<boolean> => {
  const { name, most = Number.POSITIVE_INFINITY } = round;
  const isLate = (): boolean => context.now() >= context.stopAtMs;
  let visited = 0;
  let last: Item | undefined;
  let isComplete = false;
  try {
    for await (const items of itemsFrom(context, round, await loadCursor(context, name))) {
      if (isLate()) return false;
      if (visited >= most) return true;
      const before = last;
      // Before the visit: a record that always fails must not stop each run at the same place.
      last = items.at(-1);
      await Promise.all(items.map(visit));
      visited += items.length;
      if (isLate()) {
        // The next run begins with these records, unless they have had the time of a whole run.
        last = before ?? last;
        return false;
      }
    }
    isComplete = true;
    return true;
  } finally {
    if (!isComplete && last !== undefined) await saveCursor(context, name, { [keyOf(last).pk]: keyOf(last).sk });
  }
};

/** An outdated cursor only repeats some work. */
export const loadCursor = async ({ store }: Context, name: string): Promise<Cursor> =>
  readCursor(await store.read(cursorKey(name), "eventual"));

export const saveCursor = async (
  { store, now }: Context,
  name: string,
  cursor: Cursor,
  keptSeconds?: number,
): Promise<void> => {
  await store.commit([putCursor(name, cursor, now(), keptSeconds)]).catch(ignoreUnavailable);
};

/** A run that stops early should read few names that it does not visit. */
const NAMES_PER_QUERY = 250;

async function* itemsFrom(
  { store }: Context,
  { pks, isWanted = () => true, atOnce = 1 }: Round,
  cursor: Cursor,
): AsyncGenerator<readonly Item[]> {
  const wanted: Item[] = [];
  for (const range of rangesFrom(pks, cursor)) {
    for await (const page of queryPages(store, { ...range, from: FIRST_NAME, limit: NAMES_PER_QUERY })) {
      wanted.push(...page.filter(isWanted));
      while (wanted.length >= atOnce) yield wanted.splice(0, atOnce);
    }
  }
  if (wanted.length > 0) yield wanted;
}

const rangesFrom = (pks: readonly string[], cursor: Cursor): readonly Query[] => {
  const whole = pks.map((pk) => ({ pk }));
  const at = pks.findIndex((pk) => pk in cursor);
  const pk = pks[at];
  const sk = pk && cursor[pk];
  if (pk === undefined || sk === undefined || sk < FIRST_NAME) return whole;
  return [{ pk, after: sk }, ...whole.slice(at + 1), ...whole.slice(0, at), { pk, to: sk }];
};
