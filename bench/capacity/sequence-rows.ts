import { client, type Delivery, exactly } from "../support/client.ts";
import { bodies, newXid } from "../support/material.ts";
import type { CapacityService } from "./capacity-service.ts";
import type { Figure, Row } from "./row.ts";

const everywhere = ["alone", "in a session", "in a branch"] as const;

/** `large` bodies don't fit into the batch's record. `ceiling`: of an enqueue and of an acquire. */
const small = { name: "", bytes: 300, settings: {}, ceiling: 2 };
const large = { name: " with a payload", bytes: 4096, settings: { retentionSeconds: 86_400 }, ceiling: 3 };

/** The number of table calls that wait for each other, in one call of each verb. */
const countMessageCalls = async (
  { baseUrl, steps }: CapacityService,
  where: (typeof everywhere)[number],
  { name, bytes, settings, ceiling }: typeof small | typeof large,
): Promise<readonly Figure[]> => {
  const c = client(baseUrl);
  const queue = await c.newQueue(settings);
  const s = where === "alone" ? c : await c.attached();
  const xid = newXid();
  if (where === "in a branch") await s.verb(xid, "start");
  const here = where === "in a branch" ? s.within(xid) : s;
  await c.enqueue(queue, bodies(1, bytes));
  const enqueue = await steps.count(() => here.enqueue(queue, bodies(1, bytes)));
  let deliveries: readonly Delivery[] = [];
  const acquire = await steps.count(async () => {
    deliveries = await exactly(here, queue, 1);
  });
  const accept = await steps.count(() => here.accept(deliveries));
  return [
    // In a session, an enqueue also has to check the session.
    { of: `enqueue${name}, ${where}`, measured: enqueue, ...(where === "alone" && { ceiling }) },
    { of: `acquire${name}, ${where}`, measured: acquire, ceiling },
    { of: `accept${name}, ${where}`, measured: accept, ceiling: 3 },
  ];
};

const messageCalls: Row = {
  name: "table calls in sequence: enqueue, acquire and accept",
  measure: async (service) => {
    const figures: Figure[] = [];
    for (const where of everywhere) {
      for (const kind of [small, large]) figures.push(...(await countMessageCalls(service, where, kind)));
    }
    return figures;
  },
};

const branchCalls: Row = {
  name: "table calls in sequence: start, prepare and commit",
  measure: async ({ baseUrl, steps }) => {
    const c = client(baseUrl);
    const [from, to] = await Promise.all([c.newQueue(), c.newQueue()]);
    const s = await c.attached();
    await s.enqueue(from, bodies(1, 300));
    const xid = newXid();
    const inBranch = s.within(xid);
    const start = await steps.count(() => s.verb(xid, "start"));
    await inBranch.accept(await exactly(inBranch, from, 1));
    await inBranch.enqueue(to, bodies(1, 300));
    await s.verb(xid, "end");
    const prepare = await steps.count(() => s.verb(xid, "prepare"));
    const commit = await steps.count(() => s.verb(xid, "commit"));
    return [
      { of: "start", measured: start, ceiling: 1 },
      { of: "prepare", measured: prepare, ceiling: 2 },
      { of: "commit", measured: commit, ceiling: 3 },
    ];
  },
};

export const sequenceRows: readonly Row[] = [messageCalls, branchCalls];
