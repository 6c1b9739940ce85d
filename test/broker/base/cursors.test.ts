import { describe, expect, it } from "vitest";
import { enqueueApart } from "../../../bench/load/backlog.ts";
import { continueRound, type Round } from "../../../shared/broker/base/cursors.ts";
import { sweepAll } from "../../../shared/broker/messages/upkeep/sweep-job.ts";
import { tick } from "../../../shared/broker/push/tick.ts";
import { SWEEP_BUDGET } from "../../../shared/domain/limits.ts";
import { put as putItem } from "../../../shared/records/write.ts";
import { bodiesOn, declared, freshName, messageOf, put } from "../../support/steps/messages.ts";
import { useTable } from "../../support/tables/table.ts";

const small = { queues: 100, oldestBatches: 10, laterBatches: 20 };
const expiring = (body: string) => messageOf(body, { ttlSeconds: 5 });

describe("the recovery job on a deep queue", () => {
  const table = useTable();
  const deep = async (batches: number, partitions = 1) => {
    const dead = await declared(table.call());
    const queue = await declared(table.call(), { deadLetterQueue: dead.name, partitions });
    const fill = () => enqueueApart(table.call().store, queue.name, batches);
    return { queue, fill, deadLetters: () => bodiesOn(table.call(), dead) };
  };

  it("reads no more when the queue is deeper", async () => {
    const { fill } = await deep(SWEEP_BUDGET.oldestBatches + SWEEP_BUDGET.laterBatches + 50);
    const cost = async () => {
      const call = table.call();
      expect(await sweepAll(call)).toEqual({ more: false, unreadable: [] });
      return call.store.receipt.rru;
    };
    await fill();
    const before = await cost();
    await fill();
    expect(await cost()).toBeLessThanOrEqual(before + 1);
  });

  it("reaches the end in several runs, and then begins again", async () => {
    const { queue, fill, deadLetters } = await deep(30);
    await fill();
    await put(table.call(), queue, [messageOf("middle", { ttlSeconds: 600 })]);
    await fill();
    await put(table.call(), queue, [expiring("last")]);
    table.wait(5_000);
    const afterRuns = async (runs: number) => {
      for (let run = 0; run < runs; run++) await sweepAll(table.call(), false, small);
      return deadLetters();
    };
    expect(await afterRuns(2)).toEqual([]);
    expect(await afterRuns(1)).toEqual(["last"]);
    table.wait(600_000);
    expect(await afterRuns(2)).toEqual(["last", "middle"]);
  });

  it("removes all expired messages at the front of each partition in every run", async () => {
    const { queue, fill, deadLetters } = await deep(100, 2);
    for (let i = 0; i < 40; i++) await put(table.call(), queue, [expiring("old")], i % 2);
    await fill();
    for (let run = 0; run < 2; run++) await sweepAll(table.call(), false, small);
    table.wait(5_000);
    await sweepAll(table.call(), false, small);
    expect(await deadLetters()).toHaveLength(40);
  });
});

describe("the recovery job with many queues", () => {
  const table = useTable();

  it("sweeps some in each run, and each of them once a round", async () => {
    const queues = await Promise.all(
      Array.from({ length: 12 }, () => declared(table.call(), { maxDeliveries: 1, partitions: 2 })),
    );
    for (const queue of queues) await put(table.call(), queue, [expiring("m")]);
    table.wait(5_000);
    const left = [];
    for (let run = 0; run < 3; run++) {
      expect(await sweepAll(table.call(), false, { ...small, queues: 4 })).toMatchObject({ more: false });
      left.push((await Promise.all(queues.map((queue) => bodiesOn(table.call(), queue)))).flat().length);
    }
    expect(left).toEqual([8, 4, 0]);
  });
});

describe("a round", () => {
  const table = useTable();
  const newRound = async (): Promise<Round> => {
    const pks = [freshName("LIST"), freshName("LIST")];
    const keys = [..."abcd"].map((sk, i) => ({ pk: pks[i >> 1] ?? "", sk }));
    await table.call().store.commit(keys.map((key) => putItem(key, {})));
    return { name: freshName("round"), pks };
  };
  const visitedIn = async (round: Round, visit: (name: string) => void = () => {}) => {
    let names = "";
    await continueRound(table.call(), round, async ({ sk }) => {
      names += String(sk);
      visit(String(sk));
    });
    return names;
  };

  it("begins with the record that ran out of time, and passes it after a whole run", async () => {
    const round = await newRound();
    const slowAtC = (name: string) => table.wait(name === "c" ? 20_000 : 0);
    const runs = [];
    for (let run = 0; run < 3; run++) runs.push(await visitedIn(round, slowAtC));
    expect(runs).toEqual(["abc", "c", "dabc"]);
  });

  it("continues behind a record that has failed", async () => {
    const round = await newRound();
    const failure = new Error("broken");
    await expect(continueRound(table.call(), round, () => Promise.reject(failure))).rejects.toBe(failure);
    expect(await visitedIn(round)).toBe("bcda");
  });

  it("lets the ticks reach all subscribed queues when each has time for only some", async () => {
    const rung = new Set<string>();
    const ring = async (queue: string) => {
      rung.add(queue);
      table.wait(20_000);
    };
    const push = { target: { function: "f" }, paused: false, concurrency: 1, batchSize: 1, timeoutSeconds: 1 };
    for (let i = 0; i < 24; i++) await put(table.call(), await declared(table.call(), { push }), ["m"]);
    for (let run = 0; run < 3; run++) {
      table.wait(60_000);
      await tick({ ...table.call(), dispatcher: { ring, check: async () => undefined } });
    }
    expect(rung.size).toBe(24);
  });
});
