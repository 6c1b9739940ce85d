/** Reads the body of a request as JSON. A refusal names the cause, and where it is. */
import { isUtf8 } from "node:buffer";
import { REQUEST_BYTES } from "../../domain/limits.ts";
import { type Refusal, refuseFields } from "../../domain/refusal.ts";
import { excessIn } from "../json-excess.ts";
import { requestTooLarge } from "./problem.ts";

interface Sent {
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly body?: string;
  readonly isBase64Encoded: boolean;
}

/** The value is wrapped, because a caller's JSON may look like a refusal. */
interface Json {
  readonly value: unknown;
  readonly mayHaveNull?: boolean;
}

/** A missing body is an empty object. */
export const readJson = ({ headers, body = "", isBase64Encoded }: Sent): Json | Refusal => {
  if (body === "") return { value: {} };
  const bytes = isBase64Encoded ? Buffer.from(body, "base64") : undefined;
  const text = bytes?.toString() ?? body;
  if (isTooLarge(text)) return requestTooLarge;
  if (!JSON_TYPE.test(headers["content-type"] ?? "application/json")) {
    return refuseFields({ path: "headers.Content-Type", message: "must be application/json in UTF-8" });
  }
  const refuse = (cause: string): Refusal => {
    const format = otherFormat(bytes ?? Buffer.from(text), headers["content-encoding"]);
    return refuseFields({ path: "", message: `the body ${format ?? cause}` });
  };
  if (bytes !== undefined && !isUtf8(bytes)) return refuse(encodingError(bytes));
  const json = text.replace(/^\ufeff/, "");
  const excess = excessIn(json);
  if (excess !== undefined) return refuse(excess);
  try {
    let value: unknown = JSON.parse(json);
    const marked = withRoundedAsInfinite(json);
    // The heap must not hold both values.
    if (marked !== json) value = undefined;
    return { value: value ?? JSON.parse(marked), mayHaveNull: json.includes("null") };
  } catch (error) {
    if (error instanceof SyntaxError) return refuse(syntaxError(json, error));
    throw error;
  }
};

const JSON_TYPE = /^\s*application\/json\s*(;\s*charset\s*=\s*"?utf-8"?\s*)?$/i;

/** Lambda receives the body as a string in a JSON event, so escapes count towards its limit. The longest has six bytes. */
const isTooLarge = (text: string): boolean =>
  text.length * 6 > REQUEST_BYTES && Buffer.byteLength(JSON.stringify(text)) - '""'.length > REQUEST_BYTES;

/** Searches in JSON match each string as a whole, so that they find nothing inside one. */
const STRING = /"[^"\\]*(?:\\.[^"\\]*)*"/;

/** The value of a field that has an exponent or more than 15 digits. A double holds all other numbers. */
const LONG_NUMBER = /:\s*-?((?:[\d.]{16}|[\d.]{1,15}e)[\d.e+-]*)/i;
const longNumbers = new RegExp(`${STRING.source}|${LONG_NUMBER.source}`, "gi");

/** `JSON.parse` rounds numbers silently. No schema allows an infinite one, so the refusal names the field. */
const withRoundedAsInfinite = (json: string): string =>
  LONG_NUMBER.test(json)
    ? json.replace(longNumbers, (match, number?: string) => (number === undefined || isKept(number) ? match : ":1e999"))
    : json;

/** Whether a consumer would get the number that the sender meant. */
const isKept = (number: string): boolean => {
  const digits = digitsOf(number);
  const value = Number(number);
  if (digits === digitsOf(String(value))) return true;
  // Some libraries print doubles with 17 digits: 0.10000000000000001 for 0.1.
  return /[.e]/i.test(number) && digits.length <= 17 && digits === digitsOf(value.toPrecision(digits.length));
};

const digitsOf = (number: string): string => /^0*(\d*[1-9])?/.exec(number.replace(".", ""))?.[1] ?? "";

const otherFormat = (bytes: Buffer, contentEncoding = "identity"): string | undefined => {
  const start = bytes.toString("hex", 0, 2);
  const compression = start === "1f8b" ? "gzip" : /\b(gzip|deflate|br|zstd)\b/i.exec(contentEncoding)?.[0];
  if (compression !== undefined) return `is compressed with ${compression}: send it uncompressed`;
  return /^(fffe|feff|00..|..00)$/.test(start) ? "is UTF-16 or UTF-32: send it in UTF-8" : undefined;
};

const encodingError = (bytes: Buffer): string => {
  const repaired = Buffer.from(bytes.toString());
  const end = repaired.findIndex((byte, i) => byte !== bytes[i]);
  const before = new TextDecoder().decode(bytes.subarray(0, end), { stream: true });
  return `is not UTF-8 at ${positionAfter(before)}: convert it from its encoding, such as Latin-1, to UTF-8`;
};

const syntaxError = (json: string, { message }: SyntaxError): string => {
  const [, said = "there must be a JSON value", position] =
    /^(.+?)(?: in JSON)? at position (\d+) \(line.*\)$/.exec(message) ?? [];
  const at = position === undefined ? missingValueAt(json) : Number(position);
  const before = json.slice(0, at);
  const cause =
    commonMistake(before, json.slice(at)) ??
    said
      .replace("Expected", "there must be")
      .replace("Unexpected", "misplaced")
      .replace(/^./, (first) => first.toLowerCase());
  return `is not JSON at ${positionAfter(before)}: ${cause}`;
};

const NO_VALUE = /(?:^|[:,]|\[(?![ \t\r\n]*\]))[ \t\r\n]*(?![ \t\r\n"{[\d-]|true|false|null)/;

/** `JSON.parse` names no position for this error. */
const missingValueAt = (json: string): number => {
  for (const { 0: match, index } of json.matchAll(new RegExp(`${STRING.source}|${NO_VALUE.source}`, "g"))) {
    if (!match.startsWith('"')) return index + match.length;
  }
  return json.length;
};

const commonMistake = (before: string, rest: string): string | undefined => {
  if (rest === "") return "it ends too early";
  if (/^[\]}]/.test(rest) && before.trimEnd().endsWith(",")) return "remove the trailing comma";
  if (/^(\/[/*]|#)/.test(rest)) return "remove the comment";
  if (/^['“‘]/.test(rest)) return "use straight double quotes";
  return /^(NaN|Infinity)/.test(rest) ? "send NaN and Infinity as strings" : undefined;
};

const positionAfter = (before: string): string =>
  `line ${before.split("\n").length}, column ${before.length - before.lastIndexOf("\n")}`;
