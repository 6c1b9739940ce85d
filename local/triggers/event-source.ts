import { setTimeout as sleep } from "node:timers/promises";
import type { Message } from "@aws-sdk/client-sqs";
import { Outage } from "../../shared/domain/refusal.ts";
import type { QueueConsumer, QueueName } from "../../shared/resources.ts";
import { functionSeconds } from "../../shared/resources.ts";
import { contextOf, type Handler, type LoadHandler } from "../handlers.ts";
import { logLine } from "../log-line.ts";
import { type Running, together } from "../shutdown.ts";
import { oneLine } from "../start-failure.ts";
import { withinMs } from "../within.ts";
import { failedMessages, queueEvent } from "./queue-event.ts";

export interface MessageSource {
  readonly arn: string;
  /** Waits a while for messages. */
  receive(most: number): Promise<readonly Message[]>;
  /** Deletes completed messages. */
  remove(messages: readonly Message[]): Promise<void>;
  /** Failed messages: they are received again later. */
  retryLater(messages: readonly Message[]): Promise<void>;
  /** Messages that were received but not handled: they can be received again at once. */
  giveBack(messages: readonly Message[]): Promise<void>;
  /** Ends a waiting `receive`, if that can't lose a message. */
  close(): void;
}

export interface EventSourcesWanted {
  readonly consumers: readonly QueueConsumer[];
  readonly queues: Readonly<Record<QueueName, MessageSource>>;
  readonly loadHandler: LoadHandler;
  /** Gets one line for each failure. */
  readonly log?: (line: string) => void;
}

/** Concurrent invocations for one queue, so that a slow batch only delays the groups that it contains. */
const maxInvocations = 10;
const timeoutMs = functionSeconds * 1_000;
const shutdownTimeoutMs = 3_000;
const pauseAfterFailureMs = 1_000;

/** Receives messages and invokes the consumers with them, like Lambda's event source mapping. */
export async function startEventSources({
  consumers,
  queues,
  loadHandler,
  log = logLine,
}: EventSourcesWanted): Promise<Running> {
  const handlers = await Promise.all(consumers.map(({ lambda }) => loadHandler(lambda)));
  return together(
    consumers.map((consumer, at) => startConsumer(consumer, queues[consumer.source], handlers[at] as Handler, log)),
  );
}

export function startConsumer(
  { lambda, source, batchSize }: Omit<QueueConsumer, "source"> & { readonly source: string },
  queue: MessageSource,
  handler: Handler,
  log: (line: string) => void,
): Running {
  const running = new Set<Promise<void>>();
  let isStopping = false;

  const poll = async (): Promise<void> => {
    let isFailing = false;
    while (!isStopping) {
      try {
        const messages = await queue.receive(batchSize);
        isFailing = false;
        if (messages.length === 0) continue;
        if (isStopping) await queue.giveBack(messages);
        else start(messages);
      } catch (error) {
        if (!isFailing && !(error instanceof Outage)) log(`cannot receive from ${source}: ${oneLine(error)}`);
        isFailing = true;
        await sleep(pauseAfterFailureMs);
      }
      while (running.size >= maxInvocations) await Promise.race(running);
    }
  };
  const start = (messages: readonly Message[]): void => {
    const run = consume(messages).finally(() => running.delete(run));
    running.add(run);
  };
  const consume = async (messages: readonly Message[]): Promise<void> => {
    const failed = new Set(failedMessages(messages, await invoke(messages)));
    try {
      await queue.remove(messages.filter((message) => !failed.has(message)));
      await queue.retryLater([...failed]);
    } catch (error) {
      if (!(error instanceof Outage)) log(`cannot delete from ${source}: ${oneLine(error)}`);
    }
  };
  const invoke = async (messages: readonly Message[]): Promise<unknown> => {
    const context = contextOf(lambda, timeoutMs);
    const run = (async () => handler(queueEvent(queue.arn, messages), context))();
    try {
      return await withinMs(timeoutMs, run, () => {
        throw new Error(`no response within ${timeoutMs} ms`);
      });
    } catch (error) {
      log(`${lambda} failed, request ${context.awsRequestId}: ${oneLine(error)}`);
      return allFailed;
    }
  };

  const polling = poll();
  return {
    stop: async () => {
      isStopping = true;
      queue.close();
      await withinMs<unknown>(
        shutdownTimeoutMs,
        polling.then(() => Promise.all(running)),
        () => {},
      );
    },
  };
}

/** Lambda treats an invalid response as a failure of the whole batch. */
const allFailed = { batchItemFailures: "all" };
