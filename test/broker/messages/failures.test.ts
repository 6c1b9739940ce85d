import { describe, expect, it, vi } from "vitest";
import { browse } from "../../../shared/broker/queues/inspect/browse.ts";
import { release } from "../../../shared/broker/queues/settle/settle.ts";
import { putNewBatch } from "../../../shared/records/batch.ts";
import { batchKey } from "../../../shared/records/keys.ts";
import { remove } from "../../../shared/records/write.ts";
import { Unavailable } from "../../../shared/store/port.ts";
import { answered } from "../../support/steps/branches.ts";
import { declared, freshName, put, take } from "../../support/steps/messages.ts";
import { useTable } from "../../support/tables/table.ts";

const table = useTable();

const nobody = { session: undefined, xid: undefined };

const failuresOn = async (name: string) =>
  answered(await browse(table.call(), name, { limit: 10, withFailures: true })).messages.map((one) => one.lastFailure);

describe("the reason of a failure", () => {
  it("costs one write unit, however long it and the queue's name are", async () => {
    const queue = await declared(table.call(), {}, freshName("q".repeat(120)));
    const batch = await put(table.call(), queue, ["a"]);
    const costs = [];
    for (const reason of [undefined, "€".repeat(1_024)]) {
      const call = table.call();
      await release(call, { deliveries: await take(table.call(), batch), ...nobody }, 0, reason);
      costs.push(call.store.receipt.wru);
    }
    expect(costs).toEqual([1, 2]);
  });

  it("is there as soon as the message has returned", async () => {
    const call = table.call();
    const queue = await declared(call);
    const deliveries = await take(call, await put(call, queue, ["a"]));
    const commit = call.store.commit.bind(call.store);
    const seen: unknown[] = [];
    vi.spyOn(call.store, "commit").mockImplementation((writes) =>
      commit(writes).finally(async () => seen.push(...(await failuresOn(queue.name)))),
    );
    await release(call, { deliveries, ...nobody }, 0, "why");
    expect(seen).toMatchObject([{ reason: "why" }]);
  });

  it("is left out if the table is busy, and the release succeeds", async () => {
    const call = table.call();
    const queue = await declared(call);
    const deliveries = await take(call, await put(call, queue, ["a"]));
    const commit = call.store.commit.bind(call.store);
    vi.spyOn(call.store, "commit").mockImplementation((writes) =>
      writes[0]?.key.sk === "FAILURE" ? Promise.reject(new Unavailable("throttled")) : commit(writes),
    );
    expect(await release(call, { deliveries, ...nobody }, 0, "why")).toEqual(["ok"]);
    expect(await failuresOn(queue.name)).toEqual([undefined]);
  });

  it("is not shown for another message that gets the same position after a restore", async () => {
    const call = table.call();
    const queue = await declared(call);
    const batch = await put(call, queue, ["a"]);
    await release(call, { deliveries: await take(call, batch), ...nobody }, 0, "why");
    expect(await failuresOn(queue.name)).toMatchObject([{ reason: "why" }]);
    await call.store.commit([remove(batchKey(batch.key))]);
    await call.store.commit([putNewBatch({ ...batch, messageIdBase: "other" })]);
    await release(call, { deliveries: await take(call, batch), ...nobody }, 0, undefined);
    expect(await failuresOn(queue.name)).toEqual([undefined]);
  });
});
