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
    ranked.find(({ other }) => word.includes(other) || other.includes(word.replace(/(?<=...)(ms|seconds)$/, "")));
  return found?.name;
};

/** The end of an error about an unknown name. Empty if no name is near. */
export const didYouMean = (given: string, names: readonly string[]): string => {
  const meant = nearest(given, names);
  return meant === undefined ? "" : `: did you mean ${meant}?`;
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
