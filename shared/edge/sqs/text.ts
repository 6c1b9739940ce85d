import { excessIn } from "../json-excess.ts";

/** SQS allows only the characters of XML 1.0, in both protocols. */
export const isXmlText = (text: string): boolean => !/[^\t\n\r -\ufffd]/.test(text) && text.isWellFormed();

/** Undefined if the text is not JSON, or would take too much memory. */
export function jsonIn(text: string): unknown {
  if (excessIn(text) !== undefined) return undefined;
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
