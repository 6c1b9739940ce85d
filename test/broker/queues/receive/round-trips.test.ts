import { setImmediate as turn } from "node:timers/promises";
import { expect, it } from "vitest";
import { changeQueue } from "../../../../shared/broker/queues/queues.ts";
import { acquire } from "../../../../shared/broker/queues/receive/acquire.ts";
import { partitionAfterGrowth, type Queue } from "../../../../shared/domain/queue.ts";
import { isRefusal } from "../../../../shared/domain/refusal.ts";
import { Unavailable } from "../../../../shared/store/port.ts";
import { declared, put } from "../../../support/steps/messages.ts";
import { useTable } from "../../../support/tables/table.ts";

const table = useTable();

const take = async (queue: Queue, maxMessages: number) => {
  const how = { maxMessages, waitSeconds: 0, settle: "explicit", session: undefined, xid: undefined } as const;
  const delivered = await acquire(table.call(), { queue: queue.name, ...how });
  if (isRefusal(delivered)) throw new Error(delivered.detail);
  return delivered.map(({ message }) => String(Buffer.from(message.body)));
};

/** How many queries each round trip has. */
const countWaves = (): readonly number[] => {
  const waves: number[] = [];
  let open = 0;
  table.around(async (operation, send) => {
    if (operation !== "Query") return send();
    waves.push(open++ === 0 ? 1 : (waves.pop() ?? 0) + 1);
    await turn();
    return send().finally(() => open--);
  });
  return waves;
};

it("an acquire reads an empty queue that has grown in few round trips, one layout after the other", async () => {
  const queue = await declared(table.call());
  for (const partitions of [4, 16, 64]) await changeQueue(table.call(), queue.name, { partitions });
  const waves = countWaves();
  expect(await take(queue, 1)).toEqual([]);
  expect(waves).toEqual([1, 4, 16, 1, 2, 4, 8, 16, 32, 1]);
});

it("an acquire reads one partition if that has enough", async () => {
  const queue = await declared(table.call(), { partitions: 4 });
  for (let partition = 0; partition < 4; partition++) await put(table.call(), queue, ["m"], partition);
  const waves = countWaves();
  expect(await take(queue, 1)).toEqual(["m"]);
  expect(waves).toEqual([1]);
});

it("an acquire takes the messages of old partitions first, and no more than it was asked for", async () => {
  const queue = await declared(table.call(), { partitions: 4 });
  for (let partition = 0; partition < 4; partition++) await put(table.call(), queue, ["old"], partition);
  await changeQueue(table.call(), queue.name, { partitions: 8 });
  for (let hash = 0; hash < 8; hash++) await put(table.call(), queue, ["new"], partitionAfterGrowth(8, hash));
  expect(await take(queue, 6)).toEqual(["old", "old", "old", "old", "new", "new"]);
  expect(await take(queue, 10)).toHaveLength(6);
});

it("a failed read does not keep back the messages of an earlier partition of its wave", async () => {
  const queue = await declared(table.call(), { partitions: 3 });
  for (let partition = 0; partition < 3; partition++) await put(table.call(), queue, ["m"], partition);
  let queries = 0;
  table.around(async (operation, send) => {
    if (operation === "Query" && ++queries === 3) throw new Unavailable("throttled");
    return send();
  });
  expect(await take(queue, 3)).toEqual(["m", "m"]);
});
