/** A placeholder, or a token in which `$1` is only text. Block comments can be nested, so only their start is matched. */
const TOKENS = [
  String.raw`\$(?<number>\d+)`,
  String.raw`[eE]'(?:[^'\\]|\\[^]|'')*'`,
  "'[^']*'",
  '"[^"]*"',
  String.raw`(?<tag>\$[\w\u0080-\uffff]*\$)[^]*?\k<tag>`,
  String.raw`[\w\u0080-\uffff][\w$\u0080-\uffff]*`,
  String.raw`--[^\n\r]*`,
  String.raw`/\*`,
].join("|");

/** Rewrites a statement so that it names each placeholder once and in order, for adapters that bind values by position. */
export const inOrder = (text: string, given: readonly unknown[]): [text: string, values: readonly unknown[]] => {
  const tokens = new RegExp(TOKENS, "g");
  const numbers: number[] = [];
  let rewritten = "";
  let copied = 0;
  for (let token = tokens.exec(text); token !== null; token = tokens.exec(text)) {
    if (token[0] === "/*") tokens.lastIndex = endOfComment(text, token.index);
    if (token.groups?.number === undefined) continue;
    rewritten += `${text.slice(copied, token.index)}$${numbers.push(Number(token.groups.number))}`;
    copied = tokens.lastIndex;
  }
  // The statement may use the ORM's own placeholders.
  if (numbers.length === 0) return [text, given];
  if (new Set(numbers).size !== given.length || numbers.some((number) => number < 1 || number > given.length)) {
    throw new TypeError(
      `the statement has ${given.length} values, so it must name each of $1 to $${given.length} and no other`,
    );
  }
  return [rewritten + text.slice(copied), numbers.map((number) => given[number - 1])];
};

const endOfComment = (text: string, start: number): number => {
  let depth = 0;
  for (const { 0: edge, index } of text.slice(start).matchAll(/\/\*|\*\//g)) {
    depth += edge === "/*" ? 1 : -1;
    if (depth === 0) return start + index + edge.length;
  }
  return text.length;
};
