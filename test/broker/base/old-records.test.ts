// tags: slow
import { describe, expect, it } from "vitest";
import { listCompletions } from "../../../shared/broker/async/completions.ts";
import { bind, declareExchange, listBindings } from "../../../shared/broker/exchanges/exchanges.ts";
import { compress } from "../../../shared/broker/messages/batches/payloads.ts";
import { sweepAll } from "../../../shared/broker/messages/upkeep/sweep-job.ts";
import { listQueues } from "../../../shared/broker/queues/inspect/list.ts";
import { getQueue } from "../../../shared/broker/queues/inspect/statistics.ts";
import { attachSession, getSession } from "../../../shared/broker/sessions/sessions.ts";
import { isRefusal, type Refusal } from "../../../shared/domain/refusal.ts";
import { completionBytes } from "../../../shared/edge/http/responses/results.ts";
import { putCompletion } from "../../../shared/records/command.ts";
import { bindingKey, branchPk, branchPrefix, completionKey, settingsKey } from "../../../shared/records/keys.ts";
import type { Key, Path, Value } from "../../../shared/records/write.ts";
import { declared, freshName, put } from "../../support/steps/messages.ts";
import { type TestCall, useTable } from "../../support/tables/table.ts";

const table = useTable();

const answered = <T extends object>(answer: T | Refusal): T => {
  if (isRefusal(answer)) throw new Error(answer.detail);
  return answer;
};

const change = async (
  call: TestCall,
  key: Key,
  set: readonly (readonly [Path, Value])[],
  remove: readonly Path[] = [],
) => {
  const commit = await call.store.commit([{ kind: "update", key, change: { set, remove }, require: [] }]);
  expect(commit.done).toBe(true);
};

describe("a queue that was stored before a setting was invented", () => {
  it("is read, listed and used with the setting's default", async () => {
    const call = table.call();
    const { name } = await declared(call, { leaseSeconds: 7 }, freshName("older"));
    const lacking = ["overflow", "strictOrder", "partitions", "maxDeliveries", "maxBytes"] as const;
    await change(
      call,
      settingsKey(name),
      [],
      lacking.map((setting) => ["settings", setting]),
    );
    const { queue } = answered(await getQueue(table.call(), name));
    expect(queue.settings).toMatchObject({ leaseSeconds: 7, overflow: "reject", strictOrder: false, partitions: 1 });
    expect(queue.settings).toMatchObject({ maxDeliveries: 0, maxBytes: null });
    await put(table.call(), queue, ["a"]);
    expect((await listQueues(table.call(), { prefix: name, limit: 1 })).queues).toEqual([
      { queue, depth: 1, enqueued: 1, oldestAgeSeconds: 0, mostDeliveries: 0, hasStuck: false },
    ]);
  });
});

describe("a list leaves out a record that can't be read, and names it:", () => {
  it("queues", async () => {
    const call = table.call();
    const prefix = freshName("broken.");
    for (const end of ["a", "b", "c"]) await declared(call, {}, `${prefix}${end}`);
    await change(call, settingsKey(`${prefix}b`), [[["settings"], "broken"]]);
    const all = await listQueues(table.call(), { prefix, limit: 10 });
    expect(all.queues.map(({ queue }) => queue.name)).toEqual([`${prefix}a`, `${prefix}c`]);
    expect(all.unreadable).toEqual([`${prefix}b`]);
    const swept = await sweepAll(table.call());
    expect(swept.unreadable).toContainEqual(settingsKey(`${prefix}b`));
  });

  it("bindings, page by page", async () => {
    const call = table.call();
    const exchange = freshName("exchange");
    const queue = await declared(call);
    answered(await declareExchange(call, exchange, { type: "direct", alternateExchange: null }));
    for (const key of ["a", "b", "c"]) answered(await bind(call, { exchange, queue: queue.name, key }, {}));
    await change(call, bindingKey(exchange, "b", queue.name), [[["q"], 1]]);
    const first = answered(await listBindings(table.call(), exchange, { limit: 2 }));
    expect(first.bindings.map(({ key }) => key)).toEqual(["a"]);
    expect(first.unreadable).toEqual([`b#${queue.name}`]);
    const second = answered(await listBindings(table.call(), exchange, { limit: 2, after: first.next }));
    expect(second.bindings.map(({ key }) => key)).toEqual(["c"]);
    expect(second.unreadable).toEqual([]);
  });

  it("completions, and goes on behind them", async () => {
    const call = table.call();
    const session = freshName("session");
    answered(await attachSession(call, session, 300));
    for (const id of [1, 2, 3]) {
      const outcome = compress({ kind: "deleted" });
      await call.store.commit([putCompletion({ session, id, replyTo: "session" }, outcome, call.now())]);
    }
    await change(call, completionKey(session, 2), [[["r"], new Uint8Array([1])]]);
    const found = answered(await listCompletions(table.call(), session, 0, 0, completionBytes));
    expect(found.completions.map(({ commandId }) => commandId)).toEqual([1, 3]);
    expect(found.unreadable).toEqual([2]);
  });

  it("the branches of a session", async () => {
    const call = table.call();
    const session = freshName("session");
    answered(await attachSession(call, session, 300));
    const key = { pk: branchPk("00"), sk: `${branchPrefix}1.ab.` };
    await change(call, key, [[["wk"], "broken"]]);
    expect(answered(await getSession(table.call(), session)).unreadable).toEqual(["1.ab."]);
  });
});
