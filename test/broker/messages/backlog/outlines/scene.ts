/** A backlog, and two processes that have outlines of it. Usually `a` consumes, while `b` changes records. */
import { expect } from "vitest";
import { enqueueApart, type PropertiesOf } from "../../../../../bench/load/backlog.ts";
import { Memory, QueueCache } from "../../../../../shared/broker/base/context.ts";
import { announceAdded } from "../../../../../shared/broker/messages/backlog/added.ts";
import { Hints } from "../../../../../shared/broker/messages/backlog/hints.ts";
import { Outlines } from "../../../../../shared/broker/messages/backlog/outlines/outlines.ts";
import { buildBatches } from "../../../../../shared/broker/messages/batches/batches.ts";
import { acquire } from "../../../../../shared/broker/queues/receive/acquire.ts";
import type { Acquire } from "../../../../../shared/broker/queues/receive/progress.ts";
import type { Delivered } from "../../../../../shared/domain/delivery.ts";
import type { Properties } from "../../../../../shared/domain/message.ts";
import type { QueueSettings } from "../../../../../shared/domain/queue.ts";
import { putNewBatch } from "../../../../../shared/records/batch.ts";
import type { Page } from "../../../../../shared/store/port.ts";
import { ProcessWakeUps } from "../../../../../shared/transport/wake-ups.ts";
import { ForcedOutlines } from "../../../../support/forced-outlines.ts";
import { answered } from "../../../../support/steps/branches.ts";
import { declared, messageOf, put } from "../../../../support/steps/messages.ts";
import { aroundStore } from "../../../../support/tables/around-store.ts";
import { useTable } from "../../../../support/tables/table.ts";

export const nobody = { session: undefined, xid: undefined };
export const later = { delaySeconds: 400_000 };
export const stuck: PropertiesOf = (i) => ({ group: "stuck", ...(i === 0 && later) });

export const bodiesOf = (all: readonly Delivered[]) => all.map(({ message }) => String(Buffer.from(message.body)));

export const settling = (all: readonly Delivered[]) => ({
  deliveries: all.map(({ batch, index, lease }) => ({ batch, index, token: lease?.token ?? "" })),
  ...nobody,
});

export function useScenes() {
  const table = useTable();

  const backlog = async (size = 120, propertiesOf = stuck, settings: Partial<QueueSettings> = {}) => {
    const queue = await declared(table.call(), { maxPerGroup: 5, ...settings });
    const partition = { name: queue.name, generation: queue.generation, partition: 0 };
    await enqueueApart(table.call().store, queue.name, size, propertiesOf);
    const newProcess = async (outlines = new Outlines(), isFunction = false) => {
      const parts = table.call(1e12);
      const spy = { records: 0, afterQuery: async (_: Page) => {}, stall: async () => {} };
      const store = aroundStore(parts.store, async ({ method }, next) => {
        await spy.stall();
        const result = await next();
        await spy.stall();
        if (method === "readAll") spy.records += [result].flat().length;
        if (method === "query") spy.records += (result as Page).items.length;
        if (method === "query") await spy.afterQuery(result as Page);
        return result;
      });
      const call = {
        ...parts,
        store,
        queues: new QueueCache(),
        memory: new Memory(new Hints(outlines)),
        wakeUps: isFunction ? undefined : new ProcessWakeUps(),
      };
      const wanted = { queue: queue.name, waitSeconds: 0, leaseSeconds: 900, settle: "explicit", ...nobody } as const;
      const take = async (maxMessages = 100, more: Partial<Acquire> = {}) =>
        answered(await acquire(call, { ...wanted, maxMessages, ...more }));
      const next = async () => bodiesOf(await take());
      /** Polls for so long, and finds nothing. Returns the number of records that this has read. */
      const idle = async (seconds: number, stepSeconds = 5) => {
        spy.records = 0;
        expect(await next()).toEqual([]);
        for (let left = seconds; left > 0; left -= stepSeconds) {
          table.wait(stepSeconds * 1_000);
          expect(await next()).toEqual([]);
        }
        return spy.records;
      };
      return { call, spy, take, next, idle, outlines, outline: () => outlines.find(partition) };
    };
    const send = (body: string, properties: Partial<Properties> = {}, to = 0) =>
      put(table.call(), queue, [messageOf(body, properties)], to);
    /** Allocates a position. The result stores the message there, and may die before it marks a slow enqueue. */
    const beginSend = async (body: string, properties: Partial<Properties> = {}) => {
      const batches = (await buildBatches(table.call(), queue, 0, [messageOf(body, properties)])) ?? [];
      return async (dies = false) => {
        await table.call().store.commit(batches.map(putNewBatch));
        if (!dies) await announceAdded(table.call(), batches);
      };
    };
    return { queue, partition, newProcess, send, beginSend };
  };

  const scene = async (...given: Parameters<typeof backlog>) => {
    const made = await backlog(...given);
    const server = { changes: 0 };
    const warm = async () => {
      const one = await made.newProcess(new ForcedOutlines({ serverChanges: () => server.changes }));
      await one.idle(0);
      expect(one.outline()).toBeDefined();
      return one;
    };
    return { ...made, server, warm, a: await warm(), b: await warm() };
  };
  return { table, backlog, scene };
}
