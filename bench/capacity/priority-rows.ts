import { type Client, client, type Delivery, exactly } from "../support/client.ts";
import { bodies } from "../support/material.ts";
import { passing } from "./message-rows.ts";
import { costOf, dearest, type Figure, type Row, rounds } from "./row.ts";

const BACKLOG = 20_000;
const PER_CALL = 500;

/** The backlog is in the lowest of four lanes, so a receive that wants more than the urgent message reads all of them. */
export const measureUrgent = async (c: Client): Promise<readonly (Figure & { readonly ceiling: number })[]> => {
  const queue = await c.newQueue({ priorities: 4 });
  for (let sent = 0; sent < BACKLOG; sent += PER_CALL) {
    await c.enqueue(queue, bodies(PER_CALL, 20), () => ({ priority: 0 }));
  }
  const figures = [];
  for (const count of [1, 10]) {
    const costs = await rounds(async () => {
      await c.enqueue(queue, ["urgent"], () => ({ priority: 9 }));
      let taken: readonly Delivery[] = [];
      const cost = await costOf(c, async () => {
        taken = await exactly(c, queue, count);
      });
      if (taken[0]?.body !== "urgent") throw new Error("the urgent message was not the first");
      await c.accept(taken);
      return cost;
    });
    figures.push({ of: `RRU of a receive of ${count}`, measured: dearest(costs, "rru"), ceiling: 6 });
  }
  return figures;
};

export const priorityRows: readonly Row[] = [
  { name: "an urgent message passes 20,000 others", measure: ({ baseUrl }) => measureUrgent(client(baseUrl)) },
  passing(
    "one small message a call, below two empty lanes",
    { count: 1, bytes: 300 },
    { priorities: 4 },
    { wru: 6, rru: 4.5 },
  ),
];
