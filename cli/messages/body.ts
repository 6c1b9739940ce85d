/** Finds out what kind of body the user has given to `cairn send`. */
import { isUtf8 } from "node:buffer";
import { Failure } from "../failure.ts";

export interface Body {
  readonly body: string;
  readonly bodyEncoding: "utf8" | "base64";
  readonly contentType: string;
  /** What the user may not expect. */
  readonly warning?: string;
}

const BYTES = "application/octet-stream";
const JSON_TYPE = "application/json";
const BEGINS_LIKE_JSON = /^\s*(\{|\[\s*[{"])/;
/** Other texts begin with a bracket, too, so the whole text must be the list. */
const LIKE_LIST = /^\s*\[\s*(?:-?[\d.]+|-?Infinity|NaN|true|false|null)\s*,[^\]]*\]\s*$/;
/** Comments as editors, shells and SQL write them, and the fence of a block in Markdown. */
const COMMENTS = /^(?:\s*(?:(?:\/\/|#|--|```).*|\/\*[\s\S]*?\*\/))+/;

export function bodyOf(bytes: Buffer, contentType: string | undefined): Body {
  const asBytes: Body = { body: bytes.toString("base64"), bodyEncoding: "base64", contentType: contentType ?? BYTES };
  if (contentType === BYTES) return asBytes;
  if (isUtf8(bytes) && !bytes.includes(0)) {
    const body = bytes.toString();
    return { body, bodyEncoding: "utf8", contentType: contentType ?? typeOfText(body) };
  }
  // Other types may name their own charset.
  if (contentType !== undefined && contentType !== JSON_TYPE) return asBytes;
  const text = asUtf16(bytes);
  if (text !== undefined && errorIn(text) === undefined) {
    const warning = `the body is JSON in UTF-16, and is sent in UTF-8. To send its bytes, add --content-type ${BYTES}`;
    return { body: text, bodyEncoding: "utf8", contentType: JSON_TYPE, warning };
  }
  if (text === undefined && !BEGINS_LIKE_JSON.test(bytes.toString("latin1"))) return asBytes;
  return {
    ...asBytes,
    warning: "the body looks like text, but is not UTF-8, and is sent as bytes. To send text, save it as UTF-8",
  };
}

/** As Windows PowerShell writes files. Without a byte order mark, only the first character of JSON shows the encoding. */
function asUtf16(bytes: Buffer): string | undefined {
  const start = bytes.toString("latin1", 0, 2);
  const isLittleEndian = ["\xff\xfe", "{\0", "[\0"].includes(start);
  if (!isLittleEndian && !["\xfe\xff", "\0{", "\0["].includes(start)) return undefined;
  try {
    return new TextDecoder(isLittleEndian ? "utf-16le" : "utf-16be", { fatal: true }).decode(bytes);
  } catch {
    return undefined;
  }
}

function typeOfText(given: string): string {
  const text = given.replace(/^\uFEFF/, "");
  const error = errorIn(text);
  if (error === undefined) return JSON_TYPE;
  if (isJsonWithComments(text)) {
    throw new Failure([
      "the body is JSON with a comment or a code fence, which JSON doesn't allow",
      "remove it, or add --content-type text/plain",
    ]);
  }
  if (!BEGINS_LIKE_JSON.test(text) && !LIKE_LIST.test(text)) return "text/plain";
  const lines = text.split("\n").filter((line) => line.trim() !== "");
  if (lines.every((line) => errorIn(line) === undefined)) {
    throw new Failure([
      `the body has ${lines.length} lines of JSON, but a call sends one message`,
      "run the command once for each line, or add --content-type application/jsonl to send them as one text",
    ]);
  }
  // Most likely the shell has removed the quotes, and the consumer expects an object.
  throw new Failure([
    `the body begins like JSON, but is none: ${error}`,
    "put it in single quotes and correct it, or add --content-type text/plain",
  ]);
}

/** Finds a comment before an object or a list, or behind a list of any values. */
function isJsonWithComments(text: string): boolean {
  const rest = text.replace(COMMENTS, "");
  if (rest !== text && BEGINS_LIKE_JSON.test(rest)) return true;
  return /^\s*\[/.test(rest) && errorIn(rest.replaceAll(/(?:\/\/|```).*|\/\*.*?\*\//g, "")) === undefined;
}

function errorIn(json: string): string | undefined {
  try {
    JSON.parse(json);
    return undefined;
  } catch (error) {
    return (error as SyntaxError).message;
  }
}
