/** A terminal executes control characters, and format characters can hide or reorder text. Line feeds and tabs are harmless. */
const UNSAFE = /(?![\n\t])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** Escapes them as JSON does, so that JSON keeps its value. `JSON.stringify` escapes only those below U+0020. */
export const printable = (text: string): string =>
  text.replaceAll(UNSAFE, (character) =>
    character.replaceAll(/./gs, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`),
  );

export const print = (text: string): void => {
  process.stdout.write(printable(text));
};

export const jsonOf = (document: object): string => `${JSON.stringify(document, null, 2)}\n`;
