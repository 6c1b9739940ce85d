import { brotliCompressSync, brotliDecompressSync, constants } from "node:zlib";
import type { Message } from "../../../domain/message.ts";
import type { MessageBatch, Payload } from "../../../domain/message-batch.ts";
import { ignoreUnavailable } from "../../../domain/refusal.ts";
import { expiryAttributes } from "../../../records/expiring.ts";
import { payloadKey } from "../../../records/keys.ts";
import {
  chunkBytes,
  chunksFor,
  decode,
  deleteChunk,
  expireChunk,
  putChunk,
  splitIntoChunks,
} from "../../../records/payload.ts";
import type { Write } from "../../../records/write.ts";
import type { Consistency } from "../../../store/port.ts";
import type { Context } from "../../base/context.ts";
import { forEachConcurrently } from "../../base/lists.ts";

/**
 * Stores encoded messages before a record refers to them, or a message in the command queue. `ttlSeconds`: when the table may expire
 * them, since the epoch.
 */
export const storeChunks = async (
  context: Context,
  owner: string,
  encoded: readonly Uint8Array[],
  ttlSeconds: number | undefined,
  referrer: "record" | "message" = "record",
): Promise<Payload> => {
  const chunks = splitIntoChunks(encoded);
  // A call that didn't wait for many chunks could fill the memory with them.
  const hint = referrer === "record" && chunks.length === 1 && ({ precedesCommit: true } as const);
  await forEachConcurrently(chunks, ({ bytes }, number) =>
    context.store.commit([{ ...putChunk(owner, number, bytes, ttlSeconds), ...hint }]),
  );
  return { kind: "chunks", owner, firsts: chunks.map(({ first }) => first) };
};

/**
 * The messages with these indexes. Reads chunks eventually consistent, at half the price, and again strongly if one is missing.
 * Leaves out messages that are still missing.
 */
export const loadMessages = async (
  context: Context,
  payload: Payload,
  indexes: readonly number[],
): Promise<ReadonlyMap<number, Message>> => {
  if (payload.kind === "inline") return decode(payload, new Map(), indexes);
  return decode(payload, await loadChunks(context, payload.owner, chunksFor(payload.firsts, indexes)), indexes);
};

/** The same for the messages of a lease or a run. A payload of one chunk may come from the process's cache. */
export const loadLeasedMessages = async (
  context: Context,
  { payload, messageIdBase }: MessageBatch,
  indexes: readonly number[],
): Promise<ReadonlyMap<number, Message>> => {
  const { chunkCache } = context;
  if (chunkCache === undefined || payload.kind === "inline" || payload.firsts.length > 1) {
    return loadMessages(context, payload, indexes);
  }
  // The owner may be just a position, which a restore or a failover can give to another batch. The id is random.
  const name = [messageIdBase, payload.owner].join(" ");
  const chunk = chunkCache.get(name) ?? (await loadChunks(context, payload.owner, [0])).get(0);
  if (chunk === undefined) return new Map();
  chunkCache.add(name, chunk);
  return decode(payload, new Map([[0, chunk]]), indexes);
};

/** All messages of a payload, or an empty map if a chunk is missing. */
export const loadAllMessages = async (
  context: Context,
  payload: Extract<Payload, { kind: "chunks" }>,
): Promise<ReadonlyMap<number, Message>> => {
  const chunks = new Map<number, Uint8Array>();
  const numbers = payload.firsts.map((_, number) => number);
  await readChunks(context, payload.owner, numbers, "strong", chunks);
  return chunks.size === numbers.length ? decode(payload, chunks) : new Map();
};

/** A batch, an operation of a branch or a command. */
export interface WithPayload {
  readonly payload?: Payload | undefined;
}

/**
 * Deletes chunks that no record refers to. Leftover chunks only cost storage, so a call whose work is done must not fail here.
 */
export const deletePayloads = (context: Context, records: readonly WithPayload[]): Promise<void> =>
  writeChunks(context, records, deleteChunk);

/** Far longer than a call that may still read them. */
const READERS_SECONDS = 300;

/** The same, but the table deletes them later: after a day, if a backup may need them. It costs as much. */
export const expirePayloads = (context: Context, records: readonly WithPayload[]): Promise<void> => {
  const nowMs = context.now();
  const ttl = context.hasSnapshots ? Math.ceil(nowMs / 1_000) + READERS_SECONDS : expiryAttributes(nowMs).ttl;
  return writeChunks(context, records, (owner, number) => expireChunk(owner, number, ttl));
};

const writeChunks = async (
  context: Context,
  records: readonly WithPayload[],
  write: (owner: string, number: number) => Write,
): Promise<void> => {
  const chunks = records.flatMap(({ payload }) =>
    payload?.kind === "chunks" ? payload.firsts.map((_, number) => ({ owner: payload.owner, number })) : [],
  );
  const writing = forEachConcurrently(chunks, ({ owner, number }) => context.store.commit([write(owner, number)]));
  await writing.catch(ignoreUnavailable);
};

const loadChunks = async (
  context: Context,
  owner: string,
  numbers: readonly number[],
): Promise<ReadonlyMap<number, Uint8Array>> => {
  const chunks = new Map<number, Uint8Array>();
  await readChunks(context, owner, numbers, "eventual", chunks);
  const missing = numbers.filter((number) => !chunks.has(number));
  await readChunks(context, owner, missing, "strong", chunks);
  return chunks;
};

const readChunks = (
  context: Context,
  owner: string,
  numbers: readonly number[],
  consistency: Consistency,
  into: Map<number, Uint8Array>,
): Promise<void> =>
  forEachConcurrently(numbers, async (number) => {
    const item = await context.store.read(payloadKey(owner, number), consistency);
    const bytes = item && chunkBytes(item);
    if (bytes !== undefined) into.set(number, bytes);
  });

/**
 * Compresses a value for a record. The results for several messages are similar; the window is large enough for the longest
 * one, so that 4 MB fit into a record of 400 KB.
 */
export const compress = (value: object): Uint8Array => {
  const text = JSON.stringify(value);
  // Setting up the large window takes longer than compressing a short text.
  const windowBits = text.length < 2 ** 15 ? 16 : 22;
  return brotliCompressSync(text, {
    params: { [constants.BROTLI_PARAM_QUALITY]: 5, [constants.BROTLI_PARAM_LGWIN]: windowBits },
  });
};

export const decompress = (bytes: Uint8Array): unknown => JSON.parse(brotliDecompressSync(bytes).toString("utf8"));
