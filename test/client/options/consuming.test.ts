// tags: slow nightly-on-mariadb
/** Each option of a consumer, in each kind of consumer. */
import { once } from "node:events";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { z } from "zod";
import type { Deliveries } from "../../../client/src/api.ts";
import {
  type BatchOptions,
  type DeliveriesOptions,
  HandlerTimeoutError,
  type Message,
  type Queue,
} from "../../../client/src/index.ts";
import type { BatchHandlerOptions } from "../../../client/src/postgres.ts";
import { handlerKinds, onlyOnce } from "../support/benches.ts";
import { meetingOf } from "../support/crowd.ts";
import { eventOf } from "../support/events.ts";
import { intercept } from "../support/shop.ts";
import { type Store, useStores } from "./stores.ts";
import { checkOtherFiles, type Elsewhere, rowsOf, type Table } from "./table.ts";

const { cairn, newQueue, open } = useStores();

type Options = BatchOptions & BatchHandlerOptions & DeliveriesOptions;
type Handler = (messages: readonly Message[]) => unknown;

interface Scene {
  readonly method: string;
  readonly queue: Queue;
  readonly dead: Queue;
  /** Sends these bodies, and then starts the consumer. `done` resolves when it has stopped, or has answered its event. */
  start(bodies: readonly unknown[], handler: Handler, options: Options): Promise<{ readonly done: Promise<unknown> }>;
}

interface Row {
  /** The methods that take the option. */
  readonly methods: readonly string[];
  check(scene: Scene): Promise<void>;
}

const CONSUMERS = ["consume", "consumeBatch"];
const PULLING = [...CONSUMERS, "deliveries"];
const HANDLING = [...CONSUMERS, "handler", "batchHandler"];

const fail = (): never => {
  throw new Error("the bank is down");
};

const table: Table<Options, Row | Elsewhere> = {
  waitSeconds: "consuming/empty-queue.test.ts",
  maxPollIntervalSeconds: "consuming/empty-queue.test.ts",
  serialize: "sending/ways-of-sending.test.ts",
  keepResults: "consuming/results.test.ts",
  prefetch: "consuming/prefetch/turned-off.test.ts",
  name: {
    methods: PULLING,
    async check({ queue, start }) {
      await start(["a", "b"], () => {}, { name: "billing" });
      await expect.poll(() => Array.fromAsync(queue.runs())).toMatchObject(Array(2).fill({ consumer: "billing" }));
    },
  },
  leaseSeconds: {
    methods: PULLING,
    async check({ method, start }) {
      const leases: { readonly isRefill: boolean; readonly isLong: boolean }[] = [];
      const leastEndMs = Date.now() + 3_600_000;
      intercept(({ path, body, pass }) => {
        if (!path.endsWith("/deliveries") && !path.startsWith("/consumers/")) return false;
        const isRefill = /"(accept|xid)"/.test(body);
        return pass().then(async (response) => {
          for (const { leaseExpiresAt } of ((await response.clone().json()) as Deliveries).deliveries) {
            leases.push({ isRefill, isLong: Date.parse(String(leaseExpiresAt)) >= leastEndMs });
          }
          return response;
        });
      });
      await start(["a", "b"], () => {}, { leaseSeconds: 3_600 });

      // A consumer leases the second message in the call that accepts or commits the first.
      await expect.poll(() => leases).toHaveLength(2);
      expect(leases).toEqual([
        { isRefill: false, isLong: true },
        { isRefill: method !== "deliveries", isLong: true },
      ]);
    },
  },
  signal: {
    methods: PULLING,
    async check({ queue, start }) {
      const stopping = new AbortController();
      const handler = vi.fn(() => stopping.abort());
      const { done } = await start(["a", "b"], handler, { signal: stopping.signal });
      await expect.poll(() => handler).toHaveBeenCalled();
      await expect.poll(() => queue.stats()).toMatchObject({ settled: 1, available: 1 });
      await done;
      expect(handler).toHaveBeenCalledOnce();
    },
  },
  onError: {
    methods: PULLING,
    async check({ method, start }) {
      const errors: string[] = [];
      const onError = (error: unknown): void => void errors.push(String(error));
      const hasHandler = method !== "deliveries";
      await start([7, "a"], hasHandler ? fail : () => {}, { onError, schema: z.string() });
      const texts = ["does not fit its schema", ...(hasHandler ? ["the bank is down"] : [])];
      await expect
        .poll(() => errors)
        .toEqual(expect.arrayContaining(texts.map((text) => expect.stringContaining(text))));
    },
  },
  schema: {
    methods: [...HANDLING, "deliveries"],
    async check({ start }) {
      const handled = Promise.withResolvers<readonly Message[]>();
      await start([7, " tea "], handled.resolve, { schema: z.string().trim() });
      expect(await handled.promise).toMatchObject([{ body: "tea" }]);
    },
  },
  concurrency: {
    methods: HANDLING,
    async check({ queue, start }) {
      await start(["a", "b", "c"], meetingOf(3), { concurrency: 3 });
      await expect.poll(() => queue.stats()).toMatchObject({ settled: 3 });
    },
  },
  batchSize: {
    methods: ["consumeBatch", "batchHandler"],
    async check({ queue, start }) {
      const sizes: number[] = [];
      await start([..."abcde"], ({ length }) => sizes.push(length), { batchSize: 2 });
      await expect.poll(() => queue.stats()).toMatchObject({ settled: 5 });
      expect(sizes).toEqual([2, 2, 1]);
    },
  },
  handlerTimeoutSeconds: {
    methods: HANDLING,
    async check({ start }) {
      const reasons: unknown[] = [];
      const untilAborted = async ({ signal }: Message): Promise<void> => {
        await once(signal, "abort");
        reasons.push(signal.reason);
      };
      await start(["a"], (messages) => Promise.all(messages.map(untilAborted)), { handlerTimeoutSeconds: 0.01 });
      await expect.poll(() => reasons[0]).toBeInstanceOf(HandlerTimeoutError);
    },
  },
  retryDelaySeconds: {
    methods: HANDLING,
    async check({ queue, start }) {
      const leastMs = Date.now() + 3_600_000;
      await start(["a"], fail, { retryDelaySeconds: 3_600 });
      const availableAtMs = async (): Promise<number> => {
        const [message] = await Array.fromAsync(queue.messages({ state: "retrying" }));
        return Date.parse(String(message?.availableAt));
      };
      await expect.poll(availableAtMs).toBeGreaterThanOrEqual(leastMs);
    },
  },
  maxDeliveries: {
    methods: HANDLING,
    async check({ dead, start }) {
      await start(["a"], fail, { maxDeliveries: 1 });
      await expect.poll(() => Array.fromAsync(dead.messages())).toMatchObject([{ deadLetter: { deliveryCount: 1 } }]);
    },
  },
};

checkOtherFiles("a consumer", table);

describe.each([...handlerKinds, ...onlyOnce("queue: deliveries")])("%s", (kind) => {
  const [store = "", method = ""] = kind.split(": ");
  it.each(rowsOf<Row>(table).filter(([, { methods }]) => methods.includes(method)))("%s", async (_, { check }) => {
    const dead = await newQueue();
    const queue = await newQueue({ deadLetterQueue: dead.name });
    const start: Scene["start"] = async (bodies, handler, options) => {
      await queue.sendAll(bodies.map((body) => ({ body })));
      // Unless a test asks for more, each batch has one message.
      const all = { ...(/batch/i.test(method) && { batchSize: 1 }), ...options };
      if (method === "deliveries") return loop(queue, handler, all);
      return (CONSUMERS.includes(method) ? consume : push)(store, method, queue, handler, all);
    };
    await check({ method, queue, dead, start });
  });
});

const quiet = { onError(): void {} };

async function consume(store: string, method: string, { name }: Queue, handler: Handler, given: Options) {
  const { schema, ...rest } = given;
  const options = { ...quiet, ...rest };
  const queue = cairn().queue(name, schema && { schema });
  const db = store === "queue" ? undefined : await open(store as Store);
  const one = (message: Message): unknown => handler([message]);
  const consumer =
    method === "consume"
      ? (db?.consume(queue, one, options) ?? queue.consume(one, options))
      : (db?.consumeBatch(queue, handler, options) ?? queue.consumeBatch(handler, options));
  onTestFinished(() => consumer.stop({ withinMs: 1_000 }));
  return { done: consumer.done };
}

async function push(store: string, method: string, { name }: Queue, handler: Handler, options: Options) {
  const db = await open(store as Store, quiet);
  const handle =
    method === "handler" ? db.handler((message) => handler([message]), options) : db.batchHandler(handler, options);
  const call = (verb: string, path: string, body?: object) => cairn().connection.call(verb, path, { body });
  const done = handle(await eventOf({ name, call }));
  onTestFinished(async () => void (await done));
  return { done };
}

function loop({ name }: Queue, handler: Handler, { schema, ...options }: Options) {
  const ending = new AbortController();
  const queue = cairn().queue(name, schema && { schema });
  const run = async (): Promise<void> => {
    for await (const delivery of queue.deliveries({ ...quiet, signal: ending.signal, ...options })) {
      await handler([delivery]);
      await delivery.accept();
    }
  };
  const done = run();
  onTestFinished(() => {
    ending.abort();
    return done;
  });
  return { done };
}
