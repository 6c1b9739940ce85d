import { expect, it, vi } from "vitest";
import { enqueueApart } from "../../../../bench/load/backlog.ts";
import { acquire } from "../../../../shared/broker/queues/receive/acquire.ts";
import { readFront } from "../../../../shared/broker/queues/search/pick-list.ts";
import { MANY_PASSED } from "../../../../shared/domain/pick-list.ts";
import { shareList } from "../../../support/steps/crowd.ts";
import { declared } from "../../../support/steps/messages.ts";
import { useTable } from "../../../support/tables/table.ts";

const table = useTable();

/** A consumer has replaced the old list of a queue in which so many messages wait. */
const afterCrowd = async (waiting: number) => {
  const call = table.call();
  const queue = await declared(call);
  await enqueueApart(call.store, queue.name, waiting, (i) => ({ group: "g", delaySeconds: i === 0 ? 3_600 : 0 }));
  await shareList(call.store, queue.name, call.now, waiting);
  const poll = async () => {
    table.wait(5_000);
    const wanted = { queue: queue.name, maxMessages: 1, waitSeconds: 0, session: undefined, xid: undefined };
    expect(await acquire(call, { ...wanted, settle: "explicit" })).toEqual([]);
  };
  await poll();
  return { call, queue, poll };
};

it("the consumers of an empty queue stop renewing their pick list", async () => {
  const { call, poll } = await afterCrowd(0);
  const writes = [vi.spyOn(call.store, "commit"), vi.spyOn(call.store, "incrementCounter")];
  await poll();
  for (const write of writes) expect(write).not.toHaveBeenCalled();
});

it("they keep a list that stands behind many waiting messages", async () => {
  const { call, queue } = await afterCrowd(MANY_PASSED);
  expect((await readFront(call, queue, { ...queue, partition: 0 }, 1)).list).toMatchObject({ passed: MANY_PASSED });
});
