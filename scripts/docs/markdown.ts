import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

/** `path` is relative to the repository. */
export const page = (path: string): string =>
  readFileSync(fileURLToPath(new URL(`../../${path}`, import.meta.url)), "utf8");

/** The text below a second-level heading. Throws if there is no such heading. */
export function section(text: string, heading: string): string {
  const found = text.split(/^## /m).find((part) => part.startsWith(`${heading}\n`));
  if (found === undefined) throw new Error(`the page has no section "${heading}"`);
  return found;
}

/** A fenced code block. */
export interface Block {
  readonly language: string;
  readonly lines: readonly string[];
}

export const blocks = (text: string): readonly Block[] =>
  [...text.matchAll(/^```(\w*)\n(.*?)^```$/gms)].map(([, language = "", body = ""]) => ({
    language,
    lines: body.trimEnd().split("\n"),
  }));

/** The rows of all tables, including headings. */
export const codeRows = (text: string): readonly (readonly string[])[] =>
  text
    .split("\n")
    .filter((line) => /^\|.*\|$/.test(line) && !/^\|[-:| ]+\|$/.test(line))
    .map((line) =>
      line
        .slice(1, -1)
        .split(/(?<!\\)\|/)
        .map((cell) => cell.trim().replaceAll("\\|", "|")),
    );

/** Removes backticks. */
export const tableRows = (text: string): readonly (readonly string[])[] =>
  codeRows(text).map((row) => row.map((cell) => cell.replaceAll("`", "")));

/** An item of a list that begins with one or more names in bold, and a colon. */
interface Definition {
  readonly name: string;
  readonly says: string;
}

/** One for each name. */
export const definitions = (text: string): readonly Definition[] =>
  [...text.matchAll(/^- (\*\*.+?\*\*): (.+)$/gm)].flatMap(([, names = "", says = ""]) =>
    names.split(/(?<=\*\*), /).map((name) => ({ name: name.slice(2, -2), says })),
  );
