/** As much of PostgreSQL's and MySQL's protocols as the wire needs: where a statement begins, and what the server says of its transaction. */
import { byDialect } from "../support/sql/database.ts";

export const CONNECT = "a new connection";
export const CANCEL = "a cancel request";

/** One message of the client. */
export interface Request {
  readonly bytes: Buffer;
  /** Only the first message of a statement has one. */
  readonly text: string | undefined;
  readonly getsAnswer: boolean;
  /** It interrupts a statement. The server keeps that statement's locks until the client goes on. */
  readonly pauses?: boolean;
}

/** The end of an answer. Not each says whether the connection is in a transaction. */
interface Answer {
  readonly isInTransaction: boolean | undefined;
}

/** Reads the two directions of one connection. */
interface Protocol {
  requestsIn(chunk: Buffer): readonly Request[];
  answersIn(chunk: Buffer): readonly Answer[];
}

/** Cuts a stream into messages. `lengthOf` gets at least four bytes, and returns Infinity if it needs more. */
const framing = (lengthOf: (bytes: Buffer) => number) => {
  let rest: Buffer = Buffer.alloc(0);
  return function* (chunk: Buffer): Generator<Buffer> {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= 4 && lengthOf(rest) <= rest.length) {
      const message = rest.subarray(0, lengthOf(rest));
      rest = rest.subarray(message.length);
      yield message;
    }
  };
};

const CANCEL_CODE = 80_877_102;

function postgres(): Protocol {
  // A connection's first message has no type, so it begins with the highest byte of its length.
  const lengthOf = (bytes: Buffer): number => {
    if (bytes[0] === 0) return bytes.readInt32BE(0);
    return bytes.length < 5 ? Number.POSITIVE_INFINITY : 1 + bytes.readInt32BE(1);
  };
  const [requests, answers] = [framing(lengthOf), framing(lengthOf)];
  const prepared = new Map<string, string>();
  let isParsed = false;
  const requestOf = (bytes: Buffer): Request => {
    if (bytes[0] === 0)
      return { bytes, text: bytes.readInt32BE(4) === CANCEL_CODE ? CANCEL : CONNECT, getsAnswer: true };
    const type = bytes.toString("latin1", 0, 1);
    const [first = "", second = ""] = bytes.toString("latin1", 5).split("\0", 2);
    // Parse, and Bind of a statement that an earlier request has parsed. postgres.js waits for the types in between, with Flush.
    const text = { Q: first, P: second, B: isParsed ? undefined : prepared.get(second) }[type];
    if (type === "P") prepared.set(first, second);
    isParsed = type === "P" || (isParsed && type === "D");
    return { bytes, text, getsAnswer: type === "Q" || type === "S", pauses: type === "H" };
  };
  return {
    requestsIn: (chunk) => [...requests(chunk)].map(requestOf),
    answersIn: (chunk) =>
      [...answers(chunk)]
        .filter((bytes) => bytes.toString("latin1", 0, 1) === "Z")
        .map((bytes) => ({ isInTransaction: bytes.toString("latin1", 5) !== "I" })),
  };
}

const COMMANDS = { quit: 1, query: 3, prepare: 22, execute: 23, close: 25 };

function mysql(): Protocol {
  const lengthOf = (bytes: Buffer): number => 4 + bytes.readUIntLE(0, 3);
  const [requests, answers] = [framing(lengthOf), framing(lengthOf)];
  /** The commands without an answer so far. The first packet of an answer has the number 1. */
  const asked: number[] = [];
  let prepared = "";
  const requestOf = (bytes: Buffer): Request => {
    const [number, command = 0] = bytes.subarray(3);
    if (number !== 0) return { bytes, text: number === 1 ? CONNECT : undefined, getsAnswer: false };
    // MySQL's query attributes come before the text.
    const sql = bytes.toString("latin1", bytes[5] === 0 ? 7 : 5);
    if (command === COMMANDS.prepare) prepared = sql;
    const text = { [COMMANDS.query]: sql, [COMMANDS.prepare]: sql, [COMMANDS.execute]: prepared }[command];
    const getsAnswer = command !== COMMANDS.quit && command !== COMMANDS.close;
    if (getsAnswer) asked.push(command);
    return { bytes, text, getsAnswer };
  };
  /** An OK packet has its status behind two numbers of variable length. */
  const answerOf = (bytes: Buffer): Answer => {
    if (asked.shift() === COMMANDS.prepare || bytes[4] !== 0) return { isInTransaction: undefined };
    const after = (at: number): number => at + ({ 252: 3, 253: 4, 254: 9 }[Number(bytes[at])] ?? 1);
    return { isInTransaction: (bytes.readUInt16LE(after(after(5))) & 1) === 1 };
  };
  return {
    requestsIn: (chunk) => [...requests(chunk)].map(requestOf),
    answersIn: (chunk) => [...answers(chunk)].filter((bytes) => bytes[3] === 1 && asked.length > 0).map(answerOf),
  };
}

export const newProtocol: () => Protocol = byDialect({ postgres, mysql });
