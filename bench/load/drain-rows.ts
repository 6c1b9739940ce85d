import { client } from "../support/client.ts";
import { bodies } from "../support/material.ts";
import type { AwsService } from "./aws-service.ts";
import { enqueueApart } from "./backlog.ts";
import { costOfEach, drain, Ledger } from "./drain.ts";
import type { Limit, LoadRow } from "./load-row.ts";

/** More than a crowd can take in the time. */
const BACKLOG = 6_000;
const BATCH = 100;

interface Load {
  readonly consumers: number;
  readonly perCall: number;
  readonly isBatched?: true;
}

const ten: Load = { consumers: 10, perCall: 1 };

const loads: readonly Load[] = [
  { consumers: 1, perCall: 1 },
  ten,
  { consumers: 40, perCall: 1 },
  { consumers: 100, perCall: 1 },
  { consumers: 40, perCall: 10 },
  { consumers: 40, perCall: 1, isBatched: true },
];

const nameOf = ({ consumers, perCall, isBatched }: Load): string =>
  `drain${isBatched ? " batches" : ""}: ${consumers} × ${perCall}`;

/** Different numbers of consumers drain the same backlog. */
export const drainRows: readonly LoadRow<AwsService>[] = loads.map((load) => ({
  name: nameOf(load),
  measure: async (service, measured) => {
    const queue = await backlog(service, load);
    const ledger = new Ledger();
    let perSecond = 0;
    const cost = await costOfEach(service, async () => {
      perSecond = await drain(service.fetch, { queue, messages: BACKLOG, ...load }, ledger);
      return ledger.size;
    });
    const limits: Limit[] = [{ of: "WRU", measured: cost.wru, atMost: wruOf(load) }];
    if (!load.isBatched) limits.push({ of: "failed writes", measured: cost.failedWrites, atMost: 0.2 });
    if (load.consumers >= 40) {
      const ofTen = measured.get(nameOf(ten))?.perSecond;
      limits.push({ of: "a second", measured: perSecond, atLeast: load.isBatched || service.isRealTime ? 200 : 400 });
      if (ofTen !== undefined && !load.isBatched) {
        limits.push({ of: "× the rate of 10", measured: perSecond / ofTen, atLeast: 1 });
      }
    }
    const checks = await service.table.prepare(() => ledger.limits(service.fetch, queue, BACKLOG));
    return { perSecond, ...cost, limits: [...checks, ...limits] };
  },
}));

const wruOf = ({ consumers, isBatched }: Load): number => {
  if (isBatched) return 7;
  return consumers === 1 ? 3 : 4.2;
};

const backlog = ({ fetch, table, store }: AwsService, load: Load): Promise<string> =>
  table.prepare(async () => {
    const c = client(fetch);
    const queue = await c.newQueue();
    if (load.isBatched) for (let i = 0; i < BACKLOG / BATCH; i++) await c.enqueue(queue, bodies(BATCH, 300));
    else await enqueueApart(store, queue, BACKLOG);
    return queue;
  });
