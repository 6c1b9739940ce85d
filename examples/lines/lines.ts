import { isUtf8 } from "node:buffer";

/** A line of the file, or a part of one that is too long for a message. All pieces joined are the file. */
export interface Piece {
  readonly line: number;
  readonly part: number;
  /** Includes the line's end, CRLF or LF, if it has one. */
  readonly bytes: Uint8Array;
}

/** A message in the form of the API. Its headers say where in the file it belongs. */
export interface Message {
  readonly messageId: string;
  readonly body: string;
  readonly bodyEncoding: "utf8" | "base64";
  readonly headers: { readonly line: number; readonly part: number };
}

/** Below the limit of 1 MiB for a message. */
const PIECE_BYTES = 512 * 1024;
/** Below the limit of 5 MiB for a request, even if all quotes and backslashes are escaped. */
const REQUEST_BYTES = 4 * 1024 * 1024;
/** Below the limit of 500 messages for a call. */
const REQUEST_MESSAGES = 400;

/** Splits a file at its line feeds. Text after the last one is a line too. */
export function piecesOf(file: Uint8Array): readonly Piece[] {
  const pieces: Piece[] = [];
  for (let start = 0, line = 0; start < file.length; line += 1) {
    const feed = file.indexOf(0x0a, start);
    const end = feed === -1 ? file.length : feed + 1;
    for (let part = 0; start < end; part += 1) {
      const bytes = file.subarray(start, Math.min(end, start + PIECE_BYTES));
      pieces.push({ line, part, bytes });
      start += bytes.length;
    }
  }
  return pieces;
}

/** Groups whole lines into batches of this size, in order. */
export function batchesOf(pieces: readonly Piece[], lines: number): readonly (readonly Piece[])[] {
  return [...Map.groupBy(pieces, (piece) => Math.floor(piece.line / lines)).values()];
}

/** Sends text as text. Binary data, and text that escapes would make much longer, is sent as base64. */
export function messageOf({ line, part, bytes }: Piece): Message {
  const raw = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const text = isUtf8(raw) ? raw.toString("utf8") : undefined;
  const isText = text !== undefined && Buffer.byteLength(JSON.stringify(text)) < raw.length * 1.3 + 16;
  return {
    messageId: `line-${line}-${part}`,
    ...(isText ? { body: text, bodyEncoding: "utf8" } : { body: raw.toString("base64"), bodyEncoding: "base64" }),
    headers: { line, part },
  };
}

export function pieceOf({ body, bodyEncoding, headers }: Message): Piece {
  return { ...headers, bytes: Buffer.from(body, bodyEncoding) };
}

/** Splits messages into requests that the service accepts. */
export function requestsOf(messages: readonly Message[]): readonly (readonly Message[])[] {
  const requests: Message[][] = [];
  let bytes = Number.POSITIVE_INFINITY;
  for (const message of messages) {
    const size = Buffer.byteLength(JSON.stringify(JSON.stringify(message)));
    const last = requests.at(-1);
    if (last === undefined || bytes + size > REQUEST_BYTES || last.length === REQUEST_MESSAGES) {
      requests.push([message]);
      bytes = size;
    } else {
      last.push(message);
      bytes += size;
    }
  }
  return requests;
}
