/** The service uses this file too, so it imports nothing. */

/** A name with a few slips of the keyboard, or else one that is longer or shorter by a word. */
export const nearest = (given: string, names: readonly string[]): string | undefined => {
  // The distance takes quadratic time, and a request may have a name of any length.
  if (given === "" || given.length > 64) return undefined;
  const word = given.toLowerCase();
  const ranked = names
    .map((name) => ({ name, other: name.toLowerCase(), edits: editDistance(word, name.toLowerCase()) }))
    .sort((a, b) => a.edits - b.edits);
  const found =
    ranked.find(({ other, edits }) => edits <= Math.max(word.length, other.length) / 3) ??
    ranked.find(
      ({ name, other }) => hasWords(given, other) || hasWords(name, word.replace(/(?<=...)_?(ms|seconds)$/, "")),
    );
  return found?.name;
};

/** Whether `part`, in lower case, is one or more whole words of the name. So `at` is in `runAt`, and not in `correlationId`. */
const hasWords = (name: string, part: string): boolean => {
  const words = name.split(/[_-]|(?<=[a-z\d])(?=[A-Z])/);
  const letters = words.join("").toLowerCase();
  const edges = [0];
  for (const { length } of words) edges.push(Number(edges.at(-1)) + length);
  return edges.some((start) => letters.startsWith(part, start) && edges.includes(start + part.length));
};

/** Options of pg-boss and BullMQ, each with our name, what takes it, and how it differs. Only the client's sends take `at`. */
const EQUIVALENTS: readonly (readonly [theirs: readonly string[], ours: string, of: string, difference?: string])[] = [
  [["attempts"], "maxDeliveries", "the queue or its consumer"],
  [["retryLimit"], "maxDeliveries", "the queue or its consumer", "includes the first attempt"],
  [["backoff", "retryDelay", "retryBackoff", "retryDelayMax"], "retryDelaySeconds", "a consumer"],
  [["at", "delay", "startAfter"], "delaySeconds", "a send"],
  [["jobId", "singletonKey"], "key", "a send"],
  [["expireInSeconds"], "handlerTimeoutSeconds", "a consumer"],
  [["lockDuration", "heartbeatSeconds"], "leaseSeconds", "a consumer"],
  [["localConcurrency"], "concurrency", "a consumer"],
  [["groupConcurrency"], "maxPerTenant", "the queue"],
  [["deadLetter"], "deadLetterQueue", "the queue"],
  [["limiter"], "rateLimit", "the queue"],
  [["removeOnComplete", "deleteAfterSeconds"], "history", "the queue"],
];

/** What to write instead of an unknown name. Undefined if it has no equivalent, and none of the `names` is near. */
export const adviceFor = (given: string, names: readonly string[]): string | undefined => {
  const [, ours, of, difference] = EQUIVALENTS.find(([theirs]) => theirs.includes(given)) ?? [];
  const meant = ours ?? nearest(given, names);
  if (meant === undefined) return undefined;
  const place = names.includes(meant) ? "" : `, an option of ${of}`;
  return `did you mean ${meant}${place}${difference ? `, which ${difference}` : ""}?`;
};

/** The end of an error about an unknown name. It is empty if there is no advice. */
export const didYouMean = (given: string, names: readonly string[]): string => {
  const advice = adviceFor(given, names);
  return advice === undefined ? "" : `: ${advice}`;
};

const editDistance = (from: string, to: string): number => {
  let row = Array.from({ length: to.length + 1 }, (_, i) => i);
  for (const [i, letter] of [...from].entries()) {
    const next = [i + 1];
    for (const [j, other] of [...to].entries()) {
      next.push(Math.min(Number(next[j]) + 1, Number(row[j + 1]) + 1, Number(row[j]) + Number(letter !== other)));
    }
    row = next;
  }
  return Number(row.at(-1));
};
