/**
 * DynamoDB applies the records of a transaction one by one, and only its own caller knows when the last one is there. A repeated call
 * could thus see the stored answer before the messages, and its caller's next message would overtake them. So such a record names the
 * batches that have an order, and whoever relies on it waits for those.
 */
import { RECORDS_PER_COMMIT } from "../../domain/limits.ts";
import type { MessageBatch } from "../../domain/message-batch.ts";
import { readAddedBatches, withAddedBatches } from "../../records/added-batches.ts";
import { keyText } from "../../records/keys.ts";
import { check, type Item, mustNotExist, type Write } from "../../records/write.ts";
import { type CommitResult, retryOnConflict } from "../../store/port.ts";
import type { Context } from "./context.ts";

/** An older transaction counts as applied. This is twice the time of a call. */
const LONGEST_TRANSACTION_MS = 60_000;

/** Commits `writes`, which add these batches. */
export const commitBatches = async (
  context: Context,
  writes: readonly Write[],
  batches: readonly MessageBatch[],
): Promise<CommitResult> => {
  if (context.hasSnapshots) return context.store.commit(writes);
  const named = withAddedBatches(writes, batches, context.now());
  const commit = await context.store.commit(named);
  if (commit.done) return commit;
  await waitForBatchesOf(
    context,
    commit.failures.map(({ found }) => found),
  );
  const failures = commit.failures.map((one) => ({ ...one, write: writes[named.indexOf(one.write)] ?? one.write }));
  return { ...commit, failures };
};

/** A missing batch is either consumed or not yet applied. Only in the second case does a check conflict, and the store then repeats it. */
export const waitForBatchesOf = async (context: Context, records: readonly (Item | undefined)[]): Promise<void> => {
  const named = records.flatMap((record) => readAddedBatches(record, context.now() - LONGEST_TRANSACTION_MS));
  const keys = [...new Map(named.map((key) => [keyText(key), key])).values()];
  if (keys.length === 0) return;
  const items = await context.store.readAll(keys);
  const missing = keys.filter((_, i) => items[i] === undefined);
  while (missing.length > 0) {
    let checks = missing
      .splice(0, RECORDS_PER_COMMIT)
      .map((key): Write => ({ ...check(key, mustNotExist), needsToken: true }));
    await retryOnConflict(context, async () => {
      const commit = await context.store.commit(checks);
      checks = commit.done ? [] : checks.filter((one) => !commit.failures.some(({ write }) => write === one));
      return checks.length === 0 ? undefined : "conflict";
    });
  }
};
