// tags: nightly
import { expect, it } from "vitest";
import { queueId } from "../../../shared/domain/queue.ts";
import { cursorKey, pickListKey, spanGroupsKey } from "../../../shared/records/keys.ts";
import { createService } from "../../../shared/runtime/service.ts";
import { useCluster } from "../../support/cluster.ts";
import { eventually } from "../../support/poll.ts";
import { fillBehindBusyGroups, storeDerivedRecords, useDerivedRecords } from "../../support/tables/derived-records.ts";
import { callOn } from "../restore/half.ts";

const { cluster } = useCluster();

it("a replica gets a pick list, its digests and a cursor; once promoted, it keeps the order of groups and continues the sweep", async () => {
  const { primary, replicas, open, join, promote } = await cluster(1);
  const [replica] = replicas;
  if (replica === undefined) throw new Error("there is no replica");
  const nowMs = Date.now();
  const service = createService({
    store: () => primary,
    commandQueue: () => ({ ...callOn(primary).commandQueue, drain: async () => {} }),
    openMember: open,
    isReplicated: true,
  });
  const onPrimary = () => ({ ...service.openCall(() => 120_000), now: () => nowMs });
  const queues = await fillBehindBusyGroups(onPrimary());
  replica.start();
  await join(replica, 60);

  await storeDerivedRecords(onPrimary(), queues);
  const listKey = pickListKey({ ...queues.queue, partition: 0 });
  const keys = [listKey, spanGroupsKey(String((await primary.read(listKey))?.gi)), cursorKey(queueId(queues.queue))];
  const records = await primary.readAll(keys);
  expect(records).not.toContain(undefined);
  await eventually(async () => expect(await replica.store.readAll(keys)).toEqual(records));
  await replica.stop();

  await promote(replica);
  expect(await useDerivedRecords({ ...callOn(replica.store), now: () => nowMs }, queues)).toBe(1);
});
