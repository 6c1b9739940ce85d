/** For tests of packs. */

/** The fewest transactions that wait for each other. */
export const PARTS = ["a", "b", "c", "d"];

/** Calls of the result resolve together, once there are so many. */
export const meetingOf = (count: number): (() => Promise<void>) => {
  const { promise, resolve } = Promise.withResolvers<void>();
  let arrived = 0;
  return () => {
    if (++arrived === count) resolve();
    return promise;
  };
};

export const isPack = (xid: string): boolean => /^\d+\.[0-9a-f]{42}\.$/.test(xid);

export const isPart = (xid: string): boolean => /^\d+\.[0-9a-f]{44}\.$/.test(xid);

/** The last byte of a pack's gtrid is the number of its parts. */
export const partsOf = (pack: string): readonly string[] =>
  Array.from(
    { length: Number.parseInt(pack.slice(-3, -1), 16) },
    (_, number) => `${pack.slice(0, -1)}${number.toString(16).padStart(2, "0")}.`,
  );

/** Gives a commit that also acquires the path of a plain one, so that it meets the same faults and checks. */
export const pathOfBranch = (path: string, body: string): string =>
  path.startsWith("/consumers/") ? `/dtx/${JSON.parse(body).xid}/commit` : path;
