import { type Client, client, type Delivery, exactly, type QueueSettings, type Units } from "../support/client.ts";
import { bodies, newXid } from "../support/material.ts";
import { costOf, dearest, type Figure, type Row, rounds } from "./row.ts";

/** A branch that enqueues `count` messages to one queue and accepts `count` messages of another, with one call each. */
const swapping = (
  name: string,
  sizes: { readonly count: number; readonly bytes: number },
  settings: QueueSettings,
  ceiling: Units,
): Row => ({
  name,
  measure: async ({ baseUrl }) => {
    const c = client(baseUrl);
    const [from, to] = [await c.newQueue(settings), await c.newQueue(settings)];
    const s = await c.attached();
    const costs = await rounds(async () => {
      await s.enqueue(from, bodies(sizes.count, sizes.bytes));
      const xid = newXid();
      const inBranch = s.within(xid);
      const begin = await costOf(s, async () => {
        await s.verb(xid, "start");
        await inBranch.enqueue(to, bodies(sizes.count, sizes.bytes));
      });
      let deliveries: readonly Delivery[] = [];
      const acquire = await costOf(s, async () => {
        deliveries = await exactly(inBranch, from, sizes.count);
      });
      const finish = await costOf(s, async () => {
        await inBranch.accept(deliveries);
        for (const verb of ["end", "prepare", "commit"] as const) await s.verb(xid, verb);
      });
      return { branch: { wru: begin.wru + finish.wru, rru: begin.rru + finish.rru }, acquire };
    });
    const [branches, acquires] = [costs.map(({ branch }) => branch), costs.map(({ acquire }) => acquire)];
    return [
      { of: "WRU", measured: dearest(branches, "wru"), ceiling: ceiling.wru },
      { of: "RRU", measured: dearest(branches, "rru"), ceiling: ceiling.rru },
      { of: "WRU of the acquire before it", measured: dearest(acquires, "wru") },
      { of: "RRU of the acquire before it", measured: dearest(acquires, "rru") },
    ];
  },
});

const MESSAGES_A_CALL = 100;
const LARGE = [1_000, 10_000] as const;
const MOST_TIMES = 1.2;

/** The cost of a branch that enqueues `messages` messages of 100 bytes, divided by their number. */
const costOfMessage = async (c: Client, messages: number): Promise<Units> => {
  const queue = await c.newQueue();
  const s = await c.attached();
  const xid = newXid();
  const { wru, rru } = await costOf(s, async () => {
    await s.verb(xid, "start");
    for (let n = 0; n < messages; n += MESSAGES_A_CALL) {
      await s.within(xid).enqueue(queue, bodies(MESSAGES_A_CALL, 100));
    }
    for (const verb of ["end", "prepare", "commit"] as const) await s.verb(xid, verb);
  });
  return { wru: wru / messages, rru: rru / messages };
};

const largeBranches: Row = {
  name: "a branch of n messages of 100 B, 100 a call, n = 1,000 and 10,000",
  measure: async ({ baseUrl }) => {
    const c = client(baseUrl);
    const small = await costOfMessage(c, MESSAGES_A_CALL);
    const large: Units[] = [];
    for (const messages of LARGE) large.push(await costOfMessage(c, messages));
    return (["wru", "rru"] as const).flatMap((unit): readonly Figure[] => {
      const name = unit.toUpperCase();
      return [
        { of: `${name} a message, n = 100`, measured: small[unit] },
        ...LARGE.map((messages, i): Figure => {
          const of = `${name} a message, n = ${messages.toLocaleString("en")}`;
          return { of, measured: large[i]?.[unit] ?? Number.NaN, ceiling: MOST_TIMES * small[unit] };
        }),
      ];
    });
  },
};

export const branchRows: readonly Row[] = [
  swapping(
    "dtx: start, enqueue 1, accept 1, end, prepare, commit (small)",
    { count: 1, bytes: 300 },
    {},
    { wru: 22, rru: 8 },
  ),
  swapping(
    "dtx: the same with 10 + 10 × 1 KB, one call each, with retentionSeconds",
    { count: 10, bytes: 1024 },
    { retentionSeconds: 86_400 },
    { wru: 32, rru: 12 },
  ),
  largeBranches,
];
