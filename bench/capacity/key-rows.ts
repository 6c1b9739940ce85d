import { client } from "../support/client.ts";
import { bodies } from "../support/material.ts";
import { passing } from "./message-rows.ts";
import { costOf, dearest, type Row, rounds } from "./row.ts";

const PER_CALL = 500;

export const passingWithKeys = (count: number, ceiling?: { readonly wru: number }): Row =>
  passing(`the same with keys, ${count} a call`, { count, bytes: 300 }, {}, ceiling, (i) => ({ key: `page:${i}` }));

/** The key has one message that runs and one that waits, behind all others. */
const findingBehind = (waiting: number): Row => ({
  name: `find a key behind ${waiting.toLocaleString("en")} waiting messages`,
  measure: async ({ baseUrl }) => {
    const c = client(baseUrl);
    const queue = await c.newQueue();
    const send = (): Promise<void> => c.enqueue(queue, bodies(1, 300), () => ({ key: "page:1" }));
    await send();
    await c.acquire(queue, 1);
    for (let sent = 0; sent < waiting; sent += PER_CALL) await c.enqueue(queue, bodies(PER_CALL, 20));
    await send();
    const find = async (): Promise<void> => {
      if ((await c.find(queue, "page:1")) !== 2) throw new Error("the key's messages were not found");
    };
    return [{ of: "RRU", measured: dearest(await rounds(() => costOf(c, find)), "rru"), ceiling: 4 }];
  },
});

export const keyRows: readonly Row[] = [passingWithKeys(1, { wru: 11 }), findingBehind(2_000), findingBehind(20_000)];
