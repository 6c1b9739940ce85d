import { setTimeout as sleep } from "node:timers/promises";
import { Queue, Worker } from "bullmq";
import { run } from "graphile-worker";
import { type Contest, drained, type Figure, filled, type Measure, median, repeat, scaled, timed } from "./contest.ts";
import { newName, order, type Stage, silent } from "./stage.ts";

const AT_ONCE = 32;
const MESSAGES = 20_000;

const withBull =
  (measure: (stage: Stage, queue: Queue, count: number) => Promise<Figure>): Measure =>
  async (stage) => {
    const queue = new Queue(newName(), {
      connection: await stage.redis(),
      defaultJobOptions: { removeOnComplete: true },
    });
    await queue.waitUntilReady();
    return measure(stage, queue, scaled(stage, MESSAGES)).finally(() => queue.close());
  };

const consuming =
  (messages: number, concurrency: number, options?: object): Measure =>
  async (stage) => {
    const count = scaled(stage, messages);
    const queue = await filled(stage, count, options);
    return drained(stage, count, (seen) => {
      const consumer = queue.consume(() => seen(), { concurrency, waitSeconds: 1 });
      return () => consumer.stop();
    });
  };

/** `start` begins a consumer, and returns how to send to it and how to stop it. */
const latency =
  (start: (stage: Stage, handler: () => void) => Promise<Record<"send" | "stop", () => Promise<unknown>>>): Measure =>
  async (stage) => {
    let handled = Promise.withResolvers<number>();
    const { send, stop } = await start(stage, () => handled.resolve(performance.now()));
    const times: number[] = [];
    await repeat(scaled(stage, 15), 1, async () => {
      await sleep(100);
      handled = Promise.withResolvers();
      const startMs = performance.now();
      await send();
      times.push((await handled.promise) - startMs);
    });
    await stop();
    return { value: median(times) };
  };

const waitingBehind =
  (delayed: number): Measure =>
  async (stage) => {
    const { name } = await filled(stage, scaled(stage, delayed), { delaySeconds: 86_400 });
    const before = stage.used.rru;
    await stage.cairn.connection.call("POST", `/queues/${name}/deliveries`, {
      body: { waitSeconds: scaled(stage, 10) },
    });
    return { value: stage.used.rru - before };
  };

export const queueContests: readonly Contest[] = [
  {
    name: `plain send, ${AT_ONCE} at once`,
    unit: "a second",
    ways: {
      BullMQ: withBull((stage, queue, count) =>
        timed(stage, count, () => repeat(count, AT_ONCE, () => queue.add("order", order))),
      ),
      async Cairn(stage) {
        const [queue, count] = [await filled(stage, 0), scaled(stage, MESSAGES)];
        return timed(stage, count, () => repeat(count, AT_ONCE, () => queue.send(order)));
      },
    },
  },
  {
    name: `plain consume, ${AT_ONCE} at once`,
    unit: "a second",
    ways: {
      BullMQ: withBull(async (stage, queue, count) => {
        await queue.addBulk(Array(count).fill({ name: "order", data: order }));
        const options = { connection: await stage.redis(), concurrency: AT_ONCE };
        return drained(stage, count, (seen) => {
          const worker = new Worker(queue.name, async () => seen(), options);
          return () => worker.close();
        });
      }),
      Cairn: consuming(MESSAGES, AT_ONCE),
    },
  },
  {
    name: "from a send to an idle consumer's handler, median",
    unit: "ms",
    ways: {
      "graphile-worker": latency(async ({ pool }, ping) => {
        const runner = await run({
          pgPool: pool,
          logger: silent,
          noHandleSignals: true,
          crontab: "",
          taskList: { ping },
        });
        return { send: () => runner.addJob("ping", order), stop: () => runner.stop() };
      }),
      Cairn: latency(async (stage, handler) => {
        const queue = await filled(stage, 0);
        const consumer = queue.consume(handler, { waitSeconds: 1 });
        return { send: () => queue.send(order), stop: () => consumer.stop() };
      }),
    },
  },
  {
    name: "one message after the other",
    unit: "a second",
    ways: {
      "Cairn, concurrency 1": consuming(400, 1),
      [`Cairn, one group, concurrency ${AT_ONCE}`]: consuming(400, AT_ONCE, { group: "one" }),
    },
  },
  {
    name: "10 s of waiting for a message",
    unit: "RRU",
    ways: { "Cairn, empty queue": waitingBehind(0), "Cairn, 20,000 delayed messages": waitingBehind(20_000) },
  },
];
