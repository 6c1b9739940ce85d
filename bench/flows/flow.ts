/** Measures senders and consumers that are processes of their own, each with the real client. */
import { AsyncResource } from "node:async_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { Cairn } from "../../client/src/cairn.ts";
import { type DynamoTransaction, type DynamoTransactions, withDynamo } from "../../client/src/dynamodb.ts";
import type { Queue } from "../../client/src/queues/queue.ts";
import { withLog } from "../../shared/telemetry/log.ts";
import { Scheduler } from "../../test/simulation/scheduler/scheduler.ts";
import type { Result } from "../load/load-row.ts";
import { bodies, consumerHeader } from "../support/material.ts";
import { Cloud } from "./cloud.ts";
import { Database } from "./database.ts";

export const QUEUE = "orders";

export interface Order {
  readonly n: number;
  readonly text: string;
}

/** Starts senders or consumers. */
export type Part = (stage: Stage) => Promise<void>;

export interface Flow {
  readonly parts: readonly Part[];
  /** Before the measurement, in which the queue may adapt to its load. */
  readonly warmMs: number;
  /** The measurement ends earlier if nine tenths of a backlog are handled. */
  readonly measuredMs: number;
}

/** After the senders have stopped, the consumers have this time for what is left. */
const DRAIN_MS = 3_000;

/** `fetch` is replaced, and this name leads nowhere. */
const url = "http://cairn.invalid";

export const measureFlow = (flow: Flow, seed = 1): Promise<Result> => inFlow((stage) => stage.play(flow), seed);

/** Runs work in simulated time, with a new deployment that has the queue. A process can do that only once at a time. */
export const inFlow = async <T>(work: (stage: Stage) => Promise<T>, seed = 1): Promise<T> => {
  const [scheduler, cloud, { fetch }] = [new Scheduler(seed), new Cloud(), globalThis];
  const api = await cloud.openApi();
  Object.assign(globalThis, { fetch: (to: string, request: RequestInit) => api(to.slice(url.length), request) });
  try {
    // Throttled calls are logged, and repeated.
    const silent = (): void => {};
    const run = async (): Promise<T> => {
      const stage = new Stage(scheduler, cloud);
      await stage.openQueue().declare();
      return work(stage);
    };
    return await scheduler.run(() => withLog(silent, run));
  } finally {
    Object.assign(globalThis, { fetch });
    cloud.close();
  }
};

export class Stage {
  readonly cloud: Cloud;
  sent = 0;
  isSending = true;
  /** Messages that were there at the start. */
  backlog = 0;
  readonly scheduler: Scheduler;
  #processes = 0;
  readonly #database = new Database();
  readonly #text = bodies(1, 280).join().replaceAll(/["\\]/g, "x");

  constructor(scheduler: Scheduler, cloud: Cloud) {
    this.scheduler = scheduler;
    this.cloud = cloud;
  }

  get waiting(): number {
    return this.sent - this.#database.rows.length;
  }

  /** The client of a new process. */
  openCairn(): Cairn {
    const [cairn, name] = [new Cairn({ url }), consumerHeader(this.#processes++)];
    const call = cairn.connection.call.bind(cairn.connection);
    cairn.connection.call = (method, path, options) =>
      call(method, path, { ...options, headers: { ...options?.headers, ...name } });
    return cairn;
  }

  /** The queue in a new process. */
  openQueue(name = QUEUE): Queue<Order> {
    return this.openCairn().queue<Order>(name);
  }

  /** The database in a new process. */
  openDb({ isLambda = false, recoverEverySeconds = 30 } = {}): Promise<DynamoTransactions> {
    const options = { table: "shop", recoverEverySeconds };
    const open = AsyncResource.bind(() => withDynamo(this.openCairn(), this.#database, options));
    // The client imports the SDK, for which simulated time would not wait.
    return this.scheduler.outside(() => {
      if (!isLambda) return open();
      process.env.AWS_LAMBDA_FUNCTION_NAME = "handler";
      return open().finally(() => delete process.env.AWS_LAMBDA_FUNCTION_NAME);
    });
  }

  /** About 300 B as JSON. */
  newOrder(): Order {
    return { n: ++this.sent, text: this.#text };
  }

  /** Writes one item for all messages, because a transaction of DynamoDB has no room for 100. */
  handle(messages: readonly { readonly body: Order }[], tx?: DynamoTransaction): void {
    const numbers = messages.map(({ body }) => body.n);
    if (tx === undefined) this.#database.rows.push(...numbers);
    else tx.put({ Item: { id: { S: `order ${numbers[0]}` }, numbers: { NS: numbers.map(String) } } });
  }

  async play({ parts, warmMs, measuredMs }: Flow): Promise<Result> {
    for (const part of parts) await part(this);
    await sleep(warmMs);
    const before = this.#counts();
    const isDrained = (): boolean => this.backlog > 0 && this.waiting <= this.backlog / 10;
    while (Date.now() < before.ms + measuredMs && !isDrained()) await sleep(10);
    const after = this.#counts();
    const each = (name: keyof typeof before): number => (after[name] - before[name]) / (after.rows - before.rows);
    this.isSending = false;
    while (Date.now() < after.ms + DRAIN_MS && this.waiting > 0) await sleep(100);
    const { rows } = this.#database;
    const different = new Set(rows).size;
    return {
      perSecond: 1_000 / each("ms"),
      failedWrites: each("failedWrites"),
      wru: each("wru"),
      rru: each("rru"),
      calls: each("calls"),
      limits: [
        { of: "left", measured: this.sent - different, atMost: 0 },
        { of: "doubled", measured: rows.length - different, atMost: 0 },
      ],
    };
  }

  #counts(): Readonly<Record<"ms" | "rows" | "calls" | "wru" | "rru" | "failedWrites", number>> {
    return { ...this.cloud.table.counts, calls: this.cloud.calls, rows: this.#database.rows.length, ms: Date.now() };
  }
}
