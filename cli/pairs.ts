import { misuse } from "./failure.ts";

/** Reads the values of a repeated option such as `--header color=red`. */
export const pairsOf = (flag: string, texts: readonly string[]): Record<string, string> =>
  Object.fromEntries(
    texts.map((text) => {
      const at = text.indexOf("=");
      if (at < 1) throw misuse(`${flag} needs NAME=VALUE, not "${text}"`);
      return [text.slice(0, at), text.slice(at + 1)];
    }),
  );
