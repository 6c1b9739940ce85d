/**
 * Where a redrive has put a job that had not ended, so that a caller who waits for the job can follow it. It is a record beside that
 * of the job's result.
 */
import { REMEMBERED_SECONDS } from "../domain/limits.ts";
import type { MessageBatch } from "../domain/message-batch.ts";
import type { QueueRef } from "../domain/queue.ts";
import { expiryAttributes, unlessExpired } from "./expiring.ts";
import { resultKey } from "./keys.ts";
import { type Pointer, pointersTo, readKeyRecord } from "./message-key.ts";
import { type Item, type Key, put, type Write } from "./write.ts";

export const jobMoveKey = (queue: QueueRef, job: string): Key => ({ ...resultKey(queue, job), sk: "MOVE" });

/** The write needs no condition, because that of the batch `from` has one. */
export const putJobMove = (from: MessageBatch, to: MessageBatch): Write =>
  put(jobMoveKey(from.key, from.messageIdBase), {
    at: to.createdAtMs,
    m: pointersTo([to]),
    ...expiryAttributes(to.createdAtMs, REMEMBERED_SECONDS),
  });

export const readJobMove = (item: Item | undefined, nowMs: number): Pointer | undefined =>
  readKeyRecord(unlessExpired(item, nowMs)).pointers[0];
