/** Chunks of payloads then need a few megabytes of memory. */
const AT_ONCE = 8;

export const forEachConcurrently = async <T>(
  all: readonly T[],
  work: (one: T, index: number) => Promise<unknown>,
): Promise<void> => {
  await mapConcurrently(all, work);
};

export const mapConcurrently = async <T, R>(
  all: readonly T[],
  work: (one: T, index: number) => Promise<R>,
  atOnce = AT_ONCE,
): Promise<readonly R[]> => {
  const results: R[] = [];
  for (let at = 0; at < all.length; at += atOnce) {
    results.push(...(await Promise.all(all.slice(at, at + atOnce).map((one, i) => work(one, at + i)))));
  }
  return results;
};

/** Splits a list into groups of neighbours. An element joins the last group if it `fits`. */
export const splitWhile = <T>(
  all: readonly T[],
  fits: (group: readonly [T, ...T[]], next: T) => boolean,
): readonly (readonly [T, ...T[]])[] => {
  const groups: [T, ...T[]][] = [];
  for (const one of all) {
    const last = groups.at(-1);
    if (last !== undefined && fits(last, one)) last.push(one);
    else groups.push([one]);
  }
  return groups;
};
