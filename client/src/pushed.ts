import type { Delivery } from "./api.ts";
import type { Connection } from "./connection.ts";
import type { Background } from "./coordinator/background.ts";
import type { LambdaContext } from "./coordinator/coordinator.ts";
import { Handling } from "./handling.ts";
import { type Leased, Leases } from "./leases.ts";
import type { Message } from "./message.ts";
import type { QueueOptions } from "./queue.ts";
import { endsWithin } from "./waiting.ts";

export interface HandlerOptions<T> extends QueueOptions<T> {
  /** How many messages of an event are handled at the same time. Default: 1. */
  readonly concurrency?: number;
}

/** A Lambda function for the events of a subscription. */
export type PushHandler = (
  event: { readonly Records: readonly PushedRecord[] },
  context?: LambdaContext,
) => Promise<{ batchItemFailures: { itemIdentifier: string }[] }>;

/** A record of SQS's event, with what Cairn adds. */
interface PushedRecord {
  readonly messageId: string;
  readonly receiptHandle: string;
  readonly body: string;
  readonly attributes: {
    readonly ApproximateReceiveCount: string;
    readonly SentTimestamp: string;
    readonly MessageGroupId?: string | undefined;
  };
  readonly cairn?: Partial<Delivery> & { readonly queue: string };
}

/** So long before the function's timeout, handlers are aborted. Half of it is for cleaning up. */
const LAST_MS = 600;

/**
 * Handles the messages of each event as a consumer would. `transact` accepts a message in a transaction. The dispatcher then
 * settles it again by the answer, which changes nothing.
 */
export const pushHandler = <T>(
  { connection, background }: { readonly connection: Connection; readonly background: Background },
  transact: (message: Message<T>, context: LambdaContext | undefined) => Promise<void>,
  { concurrency = 1, schema }: HandlerOptions<T> = {},
): PushHandler => {
  if (!Number.isInteger(concurrency) || concurrency < 1) {
    throw new TypeError(`concurrency must be an integer from 1, not ${concurrency}`);
  }
  const report = (error: unknown): void => background.report(error);
  const handler: PushHandler = async (event, given) => {
    const records = recordsOf(event);
    const context = typeof given?.getRemainingTimeInMillis === "function" ? given : undefined;
    const leases = new Leases(connection, records[0]?.cairn?.queue ?? "", undefined, schema);
    const committed = new Set<string>();
    const handle = async ([message]: readonly Message[]): Promise<void> => {
      await transact(message as Message<T>, context);
      committed.add((message as Message).deliveryId);
    };
    const handling = new Handling(leases, handle, 1, report);
    const all = records.map(leasedOf);
    const waiting = [...all];
    const working = Promise.all(
      all.slice(0, concurrency).map(async () => {
        while (waiting.length > 0 && !handling.isPaused) await handling.handle(waiting.splice(0, 1));
      }),
    );
    const leftMs = (): number => context?.getRemainingTimeInMillis() ?? Number.POSITIVE_INFINITY;
    if (!(await endsWithin(leftMs() - LAST_MS, working))) {
      const reason = new Error("the function is about to time out: raise its timeout, or lower the batchSize");
      for (const { lost } of all) lost.abort(reason);
    }
    // No handler has seen these messages, so their deliveries don't count.
    const releasing = leases.releaseUncounted(waiting.splice(0)).catch(report);
    await endsWithin(leftMs() - LAST_MS / 2, Promise.all([working, releasing]));
    leases.close();
    // Only a failed call makes the dispatcher slow down. It can't bring back a message that is committed.
    if (handling.isPaused) throw new Error("the database is unavailable, so the messages have returned to their queue");
    const failed = records.filter(({ receiptHandle }) => !committed.has(receiptHandle));
    return { batchItemFailures: failed.map(({ messageId }) => ({ itemIdentifier: messageId })) };
  };
  // A wrapper that returns this function instead of calling it would answer with nothing, which accepts all messages.
  const toJSON = (): never => {
    throw new TypeError(
      "the result of db.handler() is your handler: export it, or call it with the event and the context",
    );
  };
  return Object.assign(handler, { toJSON });
};

const recordsOf = (event: Parameters<PushHandler>[0]): readonly PushedRecord[] => {
  if (Array.isArray(event?.Records) && event.Records.every((record) => record?.cairn)) return event.Records;
  throw new TypeError(
    "this event is not from Cairn: connect the function with a queue by CairnSubscription, or by cairn start --push",
  );
};

const leasedOf = ({ receiptHandle, body, attributes, cairn }: PushedRecord): Leased => ({
  form: {
    ...(attributes.MessageGroupId !== undefined && { group: attributes.MessageGroupId }),
    ...cairn,
    body,
    deliveryId: receiptHandle,
    deliveryCount: Number(attributes.ApproximateReceiveCount),
    enqueuedAt: new Date(Number(attributes.SentTimestamp)).toISOString(),
  } as Leased["form"],
  lost: new AbortController(),
  confirmedAtMs: Date.now(),
});
