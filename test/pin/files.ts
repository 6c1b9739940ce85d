import { gzipSync } from "node:zlib";

/** The contents of fixtures, by their names in the release's folder. */
export type Files = Readonly<Record<string, string | Buffer>>;

export const gzip = (content: string | Buffer): Buffer => gzipSync(content, { level: 9 });

/** JSON with one line for each field, and for each item of a list. */
export const jsonLines = (value: object): string => `${Array.isArray(value) ? listOf(value, "") : fieldsOf(value)}\n`;

const listOf = (items: readonly unknown[], indent: string): string =>
  `[\n${items.map((item) => `${indent}  ${JSON.stringify(item)}`).join(",\n")}\n${indent}]`;

const fieldsOf = (fields: object): string => {
  const lines = Object.entries(fields).map(
    ([name, value]) => `  "${name}": ${Array.isArray(value) ? listOf(value, "  ") : JSON.stringify(value)}`,
  );
  return `{\n${lines.join(",\n")}\n}`;
};
