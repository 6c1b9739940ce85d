import { setTimeout as sleep } from "node:timers/promises";
import { type Client, client, exactly, type QueueSettings, type Units } from "../support/client.ts";
import { bodies } from "../support/material.ts";
import { costOf, type Figure, type Row } from "./row.ts";

interface Mode {
  readonly name: string;
  readonly settings: QueueSettings;
  readonly isAsync: boolean;
  /** The ceiling for the call itself. */
  readonly callerWru: number;
}

const modes: readonly Mode[] = [
  { name: "persisted, at once", settings: {}, isAsync: false, callerWru: 4 },
  { name: "persisted, as commands", settings: {}, isAsync: true, callerWru: 6 },
  { name: "not persisted", settings: { messageDurability: "never" }, isAsync: false, callerWru: 0 },
  {
    name: "not persisted, strict order",
    settings: { messageDurability: "never", strictOrder: true },
    isAsync: false,
    callerWru: 6,
  },
];

/** Many, to spread one-time costs. */
const CALLS = 20;
const BYTES = 300;

const enqueueing = ({ name, settings, isAsync, callerWru }: Mode): Row => ({
  name: `enqueue of one small message in a session, ${name}`,
  measure: (service) =>
    service.whileConsuming(async () => {
      const c = client(service.baseUrl);
      const queue = await c.newQueue(settings);
      const s = await c.attached();
      await s.enqueue(queue, bodies(1, BYTES));
      await drain(c, queue, 1);
      const sender = isAsync ? s.later() : s;
      const before = service.spent();
      const caller = await costOf(s, async () => {
        for (let call = 0; call < CALLS; call++) await sender.enqueue(queue, bodies(1, BYTES));
      });
      if (isAsync) await s.sync();
      const all = await spentWhenIdle(service.spent);
      await drain(c, queue, CALLS);
      return [
        { of: "WRU of the call", measured: caller.wru / CALLS, ceiling: callerWru },
        { of: "RRU of the call", measured: caller.rru / CALLS },
        ...withWorker(before, all),
      ];
    }),
});

const accepting: Row = {
  name: "accept of one small message, as a command",
  measure: (service) =>
    service.whileConsuming(async () => {
      const c = client(service.baseUrl);
      const queue = await c.newQueue();
      const s = await c.attached();
      for (let call = 0; call <= CALLS; call++) await c.enqueue(queue, bodies(1, BYTES));
      const [first, ...deliveries] = await exactly(c, queue, CALLS + 1);
      if (first !== undefined) await s.later().accept([first]);
      await s.sync();
      const before = await spentWhenIdle(service.spent);
      const caller = await costOf(s, async () => {
        for (const delivery of deliveries) await s.later().accept([delivery]);
      });
      await s.sync();
      const all = await spentWhenIdle(service.spent);
      return [{ of: "WRU of the call", measured: caller.wru / CALLS, ceiling: 6 }, ...withWorker(before, all)];
    }),
};

/** Waits until the workers have finished: nothing was spent for a while. */
const spentWhenIdle = async (spent: () => Units): Promise<Units> => {
  for (let last = spent(); ;) {
    await sleep(300);
    const now = spent();
    if (now.wru === last.wru && now.rru === last.rru) return now;
    last = now;
  }
};

/** Waits for `count` messages and accepts them. */
const drain = async (c: Client, queue: string, count: number): Promise<void> => {
  for (let left = count; left > 0;) {
    const some = await c.acquire(queue, left);
    if (some.length > 0) await c.accept(some);
    else await sleep(20);
    left -= some.length;
  }
};

const withWorker = (before: Units, after: Units): readonly Figure[] => [
  { of: "WRU, the worker included", measured: (after.wru - before.wru) / CALLS },
  { of: "RRU, the worker included", measured: (after.rru - before.rru) / CALLS },
];

export const modeRows: readonly Row[] = [...modes.map(enqueueing), accepting];
