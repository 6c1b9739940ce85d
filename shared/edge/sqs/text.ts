/** SQS allows only the characters of XML 1.0, in both protocols. */
export const isXmlText = (text: string): boolean => !/[^\t\n\r -\ufffd]/.test(text) && text.isWellFormed();

/** Undefined if the text is not JSON. */
export function jsonIn(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
