import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { PAYLOAD_CHUNK_BYTES } from "../../../shared/domain/limits.ts";
import type { DeadLetter, Message, Properties } from "../../../shared/domain/message.ts";
import type { Payload } from "../../../shared/domain/message-batch.ts";
import {
  chunkBytes,
  chunksFor,
  decode,
  deleteChunk,
  encodeMessage,
  putChunk,
  splitIntoChunks,
} from "../../../shared/records/payload.ts";
import { names, times } from "../../support/arbitraries.ts";
import { plain, stored } from "./stored.ts";

const deadLetters: fc.Arbitrary<DeadLetter> = fc.record(
  {
    queue: names,
    reason: fc.constantFrom("rejected", "max-deliveries", "expired", "queue-deleted"),
    note: fc.string(),
    deliveryCount: fc.nat(),
    deadLetteredAtMs: times,
  },
  { requiredKeys: ["queue", "reason", "deliveryCount", "deadLetteredAtMs"] },
);

const texts = fc.string({ unit: "binary", maxLength: 255 });

const properties: fc.Arbitrary<Properties> = fc.record(
  {
    bodyEncoding: fc.constantFrom("utf8", "base64"),
    messageId: texts,
    contentType: texts,
    correlationId: texts,
    replyTo: texts,
    headers: fc.dictionary(fc.string(), fc.oneof(fc.string(), fc.integer(), fc.boolean()), { noNullPrototype: true }),
    deliveryMode: fc.constantFrom("persistent", "transient"),
    ttlSeconds: fc.nat(),
    priority: fc.nat(9),
    deduplicationId: texts,
    deadLetter: deadLetters,
  },
  { requiredKeys: ["bodyEncoding", "deliveryMode"] },
);

const bodies = fc.oneof(
  fc.uint8Array({ maxLength: 300 }),
  fc.constantFrom(0, 1, 127, 128, 16_383, 16_384, PAYLOAD_CHUNK_BYTES, 2 * PAYLOAD_CHUNK_BYTES + 1).map(bytesOf),
);

/** Different bytes, in this number. */
function bytesOf(length: number): Uint8Array {
  const period = Uint8Array.from({ length: 251 }, (_, i) => (i * 31 + length) % 251);
  return new Uint8Array(Buffer.alloc(length, period));
}

const messages: fc.Arbitrary<Message> = fc.record({ properties, body: bodies });
const lists = fc.array(messages, { minLength: 1, maxLength: 12 });

/** Compares without printing megabytes on a failure. */
const same = (read: Message | undefined, written: Message | undefined): boolean =>
  read !== undefined &&
  written !== undefined &&
  JSON.stringify(plain(read.properties)) === JSON.stringify(plain(ordered(written.properties))) &&
  Buffer.compare(read.body, written.body) === 0;

/** The reader returns the fields in another order. */
const ordered = (given: Properties): Properties => {
  const { bodyEncoding, deliveryMode, messageId, contentType, correlationId, replyTo, headers, ...rest } = given;
  const { ttlSeconds, priority, deduplicationId, deadLetter } = rest;
  const all = { bodyEncoding, deliveryMode, messageId, contentType, correlationId, replyTo, headers };
  return { ...all, ttlSeconds, priority, deduplicationId, deadLetter } as Properties;
};

const inChunks = (list: readonly Message[]) => {
  const chunks = splitIntoChunks(list.map(encodeMessage));
  const payload: Payload = { kind: "chunks", owner: "o", firsts: chunks.map(({ first }) => first) };
  return { chunks, payload, firsts: payload.firsts };
};

describe("messages in a payload", () => {
  it("read back as they were written, inline", async () => {
    await fc.assert(
      fc.property(lists, (list) => {
        const read = decode({ kind: "inline", bytes: Buffer.concat(list.map(encodeMessage)) }, new Map());
        expect(read.size).toBe(list.length);
        expect(list.every((message, i) => same(read.get(i), message))).toBe(true);
      }),
      { numRuns: 30 },
    );
  });

  it("read back as they were written, in chunks that fit into a record", async () => {
    await fc.assert(
      fc.property(lists, (list) => {
        const { chunks, payload } = inChunks(list);
        expect(chunks.every(({ bytes }) => bytes.length <= PAYLOAD_CHUNK_BYTES)).toBe(true);
        const read = decode(payload, new Map(chunks.map(({ bytes }, i) => [i, bytes])));
        expect(read.size).toBe(list.length);
        expect(list.every((message, i) => same(read.get(i), message))).toBe(true);
      }),
      { numRuns: 30 },
    );
  });

  it("can be read from only their own chunks", async () => {
    await fc.assert(
      fc.property(lists, fc.nat(11), (list, any) => {
        const index = any % list.length;
        const { chunks, payload, firsts } = inChunks(list);
        const wanted = chunksFor(firsts, [index]);
        const read = decode(payload, new Map(wanted.map((number) => [number, chunks[number]?.bytes ?? bytesOf(0)])));
        expect(same(read.get(index), list[index])).toBe(true);
      }),
      { numRuns: 30 },
    );
  });

  it("are left out if their chunk is missing", () => {
    const list = [300, 2 * PAYLOAD_CHUNK_BYTES, 300].map(
      (length): Message => ({
        properties: { bodyEncoding: "base64", deliveryMode: "persistent" },
        body: bytesOf(length),
      }),
    );
    const { chunks, payload } = inChunks(list);
    const without = (missing: number) => {
      const there = chunks.flatMap(({ bytes }, i) => (i === missing ? [] : [[i, bytes] as const]));
      return [...decode(payload, new Map(there)).keys()];
    };
    expect(chunks.map(({ first }) => first)).toEqual([0, 1, 1, 1, 2]);
    expect([0, 1, 2, 3, 4].map(without)).toEqual([
      [1, 2],
      [0, 2],
      [0, 2],
      [0, 2],
      [0, 1],
    ]);
  });

  it.each([
    ["in the middle of a length", Uint8Array.of(0x80)],
    ["in the middle of a body", Uint8Array.of(0, 5, 1, 2)],
    ["after the properties", Uint8Array.of(0)],
  ])("throw if they end %s", (_, bytes) => {
    expect(() => decode({ kind: "inline", bytes }, new Map())).toThrow(/ends in the middle/);
  });

  it("take two more bytes than their body if they have no properties", () => {
    const bare: Message = { properties: { bodyEncoding: "utf8", deliveryMode: "persistent" }, body: bytesOf(100) };
    expect(encodeMessage(bare)).toHaveLength(102);
    const encoded = [100, 127].map((length) => encodeMessage({ ...bare, body: bytesOf(length) }));
    expect(encoded.map(({ length }) => length)).toEqual([102, 129]);
    const read = decode({ kind: "inline", bytes: Buffer.concat(encoded) }, new Map());
    expect([...read.values()].map((message) => message.properties)).toStrictEqual([bare.properties, bare.properties]);
  });
});

describe("a chunk's record", () => {
  it("has its bytes, and a time to live only if one is given", () => {
    const read = (ttlSeconds: number | undefined) => {
      const write = putChunk("o", 3, bytesOf(10), ttlSeconds);
      return write.kind === "put" ? stored(write.key, write.item) : {};
    };
    expect(chunkBytes(read(undefined))).toEqual(bytesOf(10));
    expect(read(undefined).ttl).toBeUndefined();
    expect(read(99)).toMatchObject({ pk: "PAYLOAD#o", sk: "0003", ttl: 99 });
    expect(chunkBytes({ b: "text" })).toBeUndefined();
  });

  it("is written and deleted without a condition", () => {
    const common = { key: { pk: "PAYLOAD#o", sk: "0003" }, require: [] };
    const b = bytesOf(3);
    expect(putChunk("o", 3, b, undefined)).toStrictEqual({ kind: "put", item: { b }, ...common });
    expect(deleteChunk("o", 3)).toEqual({ kind: "delete", ...common });
  });
});

describe("splitting into chunks", () => {
  const cut = (...lengths: readonly number[]) =>
    splitIntoChunks(lengths.map(bytesOf)).map(({ first, bytes }) => [first, bytes.length]);
  const most = PAYLOAD_CHUNK_BYTES;

  it.each<[string, readonly number[], readonly (readonly number[])[]]>([
    ["no messages need no chunk", [], []],
    ["messages of exactly a chunk's size need one", [most - 1, 1], [[0, most]]],
    [
      "one byte more starts another chunk at a message",
      [most - 1, 2],
      [
        [0, most - 1],
        [1, 2],
      ],
    ],
    [
      "a message of a chunk's size has its own chunk",
      [most, 1],
      [
        [0, most],
        [1, 1],
      ],
    ],
    [
      "a larger message has several chunks of its own",
      [1, most + 1, 1, 1],
      [
        [0, 1],
        [1, most],
        [1, 1],
        [2, 2],
      ],
    ],
    [
      "a message of exactly two chunks has two",
      [2 * most],
      [
        [0, most],
        [0, most],
      ],
    ],
  ])("%s", (_, lengths, chunks) => {
    expect(cut(...lengths)).toEqual(chunks);
  });

  it.each<[readonly number[], readonly number[], readonly number[]]>([
    [[0], [0, 5], [0]],
    [[0, 3, 7], [2], [0]],
    [
      [0, 3, 7],
      [3, 9],
      [1, 2],
    ],
    [[0, 3, 3, 3, 4], [3], [1, 2, 3]],
    [[0, 3], [], []],
  ])("with first messages %j: messages %j are in chunks %j", (firsts, indexes, chunks) => {
    expect(chunksFor(firsts, indexes)).toEqual(chunks);
  });
});
