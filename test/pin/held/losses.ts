/**
 * A held store, and the databases whose redo logs have what it lacks. It was lost and restored twice. The release has reconciled the
 * first loss, so the logs also have transactions that must not be repeated again.
 *
 * This story runs on the real clock, because the databases give their records that time.
 */
import assert from "node:assert/strict";
import { keyOf } from "../../../shared/records/keys.ts";
import { put, remove } from "../../../shared/records/write.ts";
import { allRecords } from "../../support/tables/all-records.ts";
import type { Story } from "../stage.ts";
import type { NewStore } from "../stores.ts";
import { createTables, dumpTables, inEachDatabase } from "./databases.ts";
import { afterBackup, beforeBackup, declareQueues, firstLoss, inDoubt, recovery } from "./jobs.ts";
import { pythonAfterBackup, pythonBeforeBackup } from "./python.ts";

export const twoLosses: Story = async (serve, store, { code, urls }) => {
  await serve(createTables, inEachDatabase(declareQueues));
  const restoreFirst = await backUp(store);
  await serve(inEachDatabase(firstLoss));
  await restoreFirst();
  await code.reconcile({ ...store.place, from: Object.values(urls) });
  assert.equal(await code.loadHold(store.storage.store()), undefined, "the first loss is reconciled");

  await serve(inEachDatabase(beforeBackup), pythonBeforeBackup, inEachDatabase(inDoubt));
  const restoreSecond = await backUp(store);
  await serve(inEachDatabase(recovery), inEachDatabase(afterBackup), pythonAfterBackup);
  await restoreSecond();
  return serve(dumpTables);
};

/** Returns a function that puts the present records in the place of all others, and holds the store. */
async function backUp({ storage, reopen }: NewStore): Promise<() => Promise<void>> {
  const atMs = Date.now();
  const items = await allRecords(storage.store());
  return async () => {
    const store = storage.store();
    const removals = (await allRecords(store)).map((item) => remove(keyOf(item)));
    for (const write of [...removals, ...items.map((item) => put(keyOf(item), item))]) {
      assert((await store.commit([write])).done);
    }
    await reopen(atMs);
  };
}
