import { type Client, client, exactly, type Units } from "../support/client.ts";
import { bodies, newXid } from "../support/material.ts";
import type { CapacityService } from "./capacity-service.ts";
import { costOf, dearest, type Figure, type Row, rounds } from "./row.ts";

interface Scene {
  readonly c: Client;
  /** Work of one small message, and of one accepted delivery if `accepts`. */
  newWork(accepts: boolean): Promise<object>;
}

const newScene = async (baseUrl: string): Promise<Scene> => {
  const c = client(baseUrl);
  const [from, to] = [await c.newQueue(), await c.newQueue()];
  const newWork = async (accepts: boolean) => {
    const enqueue = [{ queue: to, messages: bodies(1, 300).map((body) => ({ body })) }];
    if (!accepts) return { enqueue };
    await c.enqueue(from, bodies(1, 300));
    return { accept: (await exactly(c, from, 1)).map(({ deliveryId }) => deliveryId), enqueue };
  };
  return { c, newWork };
};

const preparing = (
  name: string,
  accepts: boolean,
  ceilings: { readonly prepare: number; readonly commit: number },
): Row => ({
  name,
  measure: async ({ baseUrl }) => {
    const { c, newWork } = await newScene(baseUrl);
    const costs = await rounds(async () => {
      const [xid, work] = [newXid(), await newWork(accepts)];
      const prepare = await costOf(c, () => c.verb(xid, "prepare", work));
      return { prepare, commit: await costOf(c, () => c.verb(xid, "commit")) };
    });
    return (["prepare", "commit"] as const).flatMap((verb) =>
      figuresOf(
        verb,
        costs.map((cost) => cost[verb]),
        ceilings[verb],
      ),
    );
  },
});

export const preparedSend: Row = preparing("prepare with one enqueue in the call, then commit", false, {
  prepare: 4,
  commit: 8,
});

export const preparedAcceptAndSend: Row = preparing(
  "prepare with one accept and one enqueue in the call, then commit",
  true,
  { prepare: 7, commit: 10 },
);

export const onePhase: Row = {
  name: "one-phase commit with one accept and one enqueue in the call",
  measure: async ({ baseUrl }) => {
    const { c, newWork } = await newScene(baseUrl);
    const costs = await rounds(async () => {
      const work = { onePhase: true, ...(await newWork(true)) };
      return costOf(c, () => c.verb(newXid(), "commit", work));
    });
    return figuresOf("commit", costs, 10);
  },
};

const sideBySide: Row = {
  name: "20 branches at once, each accepts one message of a batch of 100",
  measure: async ({ baseUrl }) => {
    const c = client(baseUrl);
    const queue = await c.newQueue();
    await c.enqueue(queue, bodies(100, 300));
    const { wru, rru } = await costOf(c, async () => {
      for (let taken = 0; taken < 100; taken += 20) {
        const branches = (await exactly(c, queue, 20)).map(({ deliveryId }) => ({
          xid: newXid(),
          accept: [deliveryId],
        }));
        await Promise.all(branches.map(({ xid, accept }) => c.verb(xid, "prepare", { accept })));
        await Promise.all(branches.map(({ xid }) => c.verb(xid, "commit")));
      }
    });
    return [
      { of: "WRU a message", measured: wru / 100, ceiling: 17 },
      { of: "RRU a message", measured: rru / 100, ceiling: 2 },
    ];
  },
};

const figuresOf = (verb: string, costs: readonly Units[], ceiling: number): readonly Figure[] => [
  { of: `WRU of the ${verb}`, measured: dearest(costs, "wru"), ceiling },
  { of: `RRU of the ${verb}`, measured: dearest(costs, "rru") },
];

const sequence: Row = {
  name: "table calls in sequence: prepare and commit with the work in the call",
  measure: async ({ baseUrl, steps }: CapacityService) => {
    const { c, newWork } = await newScene(baseUrl);
    await c.verb(newXid(), "prepare", await newWork(true));
    const figures: Figure[] = [];
    for (const accepts of [false, true]) {
      const [xid, work, other] = [newXid(), await newWork(accepts), await newWork(accepts)];
      const what = accepts ? "an accept and an enqueue" : "an enqueue";
      const prepare = await steps.count(() => c.verb(xid, "prepare", work));
      const commit = await steps.count(() => c.verb(xid, "commit"));
      const atOnce = await steps.count(() => c.verb(newXid(), "commit", { onePhase: true, ...other }));
      figures.push(
        { of: `prepare with ${what}`, measured: prepare, ceiling: accepts ? 3 : 2 },
        { of: `its commit`, measured: commit, ceiling: 3 },
        { of: `one-phase commit with ${what}`, measured: atOnce, ceiling: 3 },
      );
    }
    return figures;
  },
};

export const oneCallRows: readonly Row[] = [preparedSend, preparedAcceptAndSend, onePhase, sideBySide, sequence];
