/** A longer manual is not read. To add to it, shorten something else. */
const WORDS_MAX = 42_000;

/** Counts as `wc -w` does, so each `|` of a table is a word. */
export function excessOfWords(pages: readonly string[]): string[] {
  const words = pages.join("\n").match(/\S+/g)?.length ?? 0;
  if (words <= WORDS_MAX) return [];
  return [`docs/README.md:1: the manual has ${words} words without its ADRs, but may have ${WORDS_MAX}: shorten it`];
}
