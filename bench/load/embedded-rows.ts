import { PgBoss } from "pg-boss";
import { startPostgres } from "../../test/support/servers/postgres.ts";
import { startService } from "../../test/support/servers/service.ts";
import { client } from "../support/client.ts";
import { stopOnInterrupt } from "../support/interrupt.ts";
import { bodies, queueName } from "../support/material.ts";
import { drain, Ledger } from "./drain.ts";
import type { LoadRow } from "./load-row.ts";

/** A service with its table in a file, and PostgreSQL beside it. */
export interface EmbeddedService {
  readonly baseUrl: string;
  readonly boss: PgBoss;
}

export const withEmbeddedService = async (work: (service: EmbeddedService) => Promise<void>): Promise<void> => {
  const service = await startService({ env: { DYNAMODB_ENDPOINT: undefined, SQS_ENDPOINT: undefined } });
  const postgres = await startPostgres();
  const boss = new PgBoss({ ...postgres.connection, schedule: false, max: WORKERS[1] });
  boss.on("error", (error) => console.error(error));
  const stop = stopOnInterrupt(async () => {
    await boss.stop({ graceful: false });
    await postgres.stop();
    await service.stop();
  });
  try {
    await boss.start();
    await work({ baseUrl: service.baseUrl, boss });
  } finally {
    await stop();
  }
};

const WORKERS = [8, 32] as const;
const BACKLOG = 2_000;

const cairnRow = (consumers: number): LoadRow<EmbeddedService> => ({
  name: `embedded: ${consumers} × 1`,
  measure: async ({ baseUrl }, measured) => {
    const c = client(baseUrl);
    const queue = await c.newQueue();
    let left = BACKLOG;
    const fill = async () => {
      while (left-- > 0) await c.enqueue(queue, bodies(1, 300));
    };
    await Promise.all(Array.from({ length: 16 }, fill));
    const ledger = new Ledger();
    const perSecond = await drain(baseUrl, { queue, messages: BACKLOG, consumers, perCall: 1 }, ledger);
    const limits = [...(await ledger.limits(baseUrl, queue, BACKLOG))];
    const ofFewer = measured.get(`embedded: ${WORKERS[0]} × 1`)?.perSecond;
    if (consumers !== WORKERS[0] && ofFewer !== undefined) {
      limits.push({ of: `× the rate of ${WORKERS[0]}`, measured: perSecond / ofFewer, atLeast: 0.9 });
    }
    return { perSecond, limits };
  },
});

const bossRow = (workers: number): LoadRow<EmbeddedService> => ({
  name: `pg-boss: ${workers} × 1`,
  measure: async ({ boss }) => {
    const queue = queueName();
    await boss.createQueue(queue);
    await boss.insert(
      queue,
      bodies(BACKLOG, 300).map((body) => ({ data: { body } })),
    );
    let done = 0;
    const beginMs = performance.now();
    const consume = async () => {
      for (let jobs = await boss.fetch(queue); jobs.length > 0; jobs = await boss.fetch(queue)) {
        await boss.complete(queue, jobs[0]?.id ?? "");
        done++;
      }
    };
    await Promise.all(Array.from({ length: workers }, consume));
    return { perSecond: (done * 1_000) / (performance.now() - beginMs), limits: [] };
  },
});

export const embeddedRows: readonly LoadRow<EmbeddedService>[] = [...WORKERS.map(cairnRow), ...WORKERS.map(bossRow)];
