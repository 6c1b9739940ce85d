/** The middy stacks of functions that consume an SQS queue, run by schedule, or read the table's stream. */
import middy from "@middy/core";
import type { Context, DynamoDBRecord, DynamoDBStreamEvent, SQSBatchResponse, SQSEvent, SQSRecord } from "aws-lambda";
import { invocationFields, logProblem, withLogFields } from "../telemetry/log.ts";
import { type Drainable, type Handler, logging, type Open, type Scoped, scope } from "./middlewares.ts";

export interface ReceivedMessage {
  /** SQS's message id: the same at each delivery. A message that was sent twice has two ids. */
  readonly id: string;
  /** The parsed JSON, not validated. */
  readonly body: unknown;
  /** Deliveries so far, including this one. */
  readonly receiveCount: number;
}

export interface ConsumerContext extends Drainable {
  readonly commandQueue: {
    redeliverAfter(message: { readonly queueArn: string; readonly receipt: string }, seconds: number): Promise<void>;
  };
}

/**
 * SQS hides a received message for six times the function's timeout, because Lambda may have to wait before it can start the
 * function. Once the function runs, that is too long: a crash would block the message's group for minutes. So the function
 * shortens it to its remaining time plus this margin.
 */
const MARGIN_SECONDS = 5;

/**
 * Handles message groups concurrently. `consume` gets the messages of one group in order and returns how many it has completed;
 * SQS delivers the rest again. If it throws, SQS delivers the whole group again, but no other group. Messages that are not JSON
 * are logged and dropped.
 */
export const queued = <C extends ConsumerContext>(
  open: Open<C>,
  consume: (context: C, messages: readonly ReceivedMessage[]) => Promise<number>,
) =>
  logging(
    logFieldsOf,
    middy<SQSEvent, SQSBatchResponse, Error, Scoped<C>>()
      .use(scope(open))
      .before(shortenVisibility)
      .handler(async ({ Records }, context) => {
        const groups = [...Map.groupBy(Records, (record) => record.attributes.MessageGroupId).values()];
        const failed = await Promise.all(groups.map((group) => consumeGroup(group, context.scope, consume)));
        return { batchItemFailures: failed.flat().map(({ id }) => ({ itemIdentifier: id })) };
      }),
  );

const logFieldsOf = (_event: unknown, context: Context) => invocationFields(context);

const shortenVisibility = ({ event, context }: { event: SQSEvent; context: Scoped<ConsumerContext> }): void => {
  const seconds = Math.ceil(context.getRemainingTimeInMillis() / 1_000) + MARGIN_SECONDS;
  for (const { eventSourceARN: queueArn, receiptHandle: receipt } of event.Records) {
    // Runs concurrently with the work; `drain` waits for it.
    void context.scope.commandQueue.redeliverAfter({ queueArn, receipt }, seconds);
  }
};

const consumeGroup = async <C>(
  records: readonly SQSRecord[],
  context: C,
  consume: (context: C, messages: readonly ReceivedMessage[]) => Promise<number>,
): Promise<readonly ReceivedMessage[]> => {
  const messages = records.flatMap(tryRead);
  const [first] = messages;
  if (first === undefined) return [];
  return withLogFields(subjectOf(first), async () => {
    try {
      const done = await consume(context, messages);
      if (!(done >= 0 && done <= messages.length)) {
        throw new Error(`the consumer reported ${done} of ${messages.length} messages as done`);
      }
      return messages.slice(done);
    } catch (error) {
      logProblem("messages failed and will be delivered again", { messages: messages.map(({ id }) => id) }, error);
      return messages;
    }
  });
};

/** For the log: all messages of a group have the same session, and the same queue if they have one. */
const subjectOf = ({ body }: ReceivedMessage) => {
  const { session, queue } = (body ?? {}) as { readonly session?: string; readonly queue?: { readonly name: string } };
  return { session, queue: queue?.name };
};

const tryRead = (record: SQSRecord): readonly ReceivedMessage[] => {
  try {
    const receiveCount = Number(record.attributes.ApproximateReceiveCount);
    return [{ id: record.messageId, body: JSON.parse(record.body), receiveCount }];
  } catch {
    logProblem("dropped a message that is not JSON", { message: record.messageId });
    return [];
  }
};

/** Failures are not retried: the next run does the same work. */
export const scheduled = <C extends Drainable>(open: Open<C>, work: (context: C) => Promise<void>) =>
  logging(
    logFieldsOf,
    middy<unknown, void, Error, Scoped<C>>()
      .onError(({ error }) => logProblem("a scheduled run failed; the next run will do the same work", {}, error))
      .use(scope(open))
      .handler((_event, context) => work(context.scope)),
  );

/** `feed` gets each batch in the stream's order. If it throws, it gets the whole batch again, so it must be idempotent. */
export const streamed = <C extends Drainable>(
  open: Open<C>,
  feed: (context: C, records: readonly DynamoDBRecord[]) => Promise<void>,
) =>
  logging(
    logFieldsOf,
    middy<DynamoDBStreamEvent, void, Error, Scoped<C>>()
      .use(scope(open))
      .handler(({ Records }, context) => feed(context.scope, Records)),
  );

/** For a function that other functions invoke, and that opens its own scopes. */
export const invoked = <Event extends object>(work: Handler<Event, unknown>): Handler<Event, unknown> =>
  logging(
    (event, context) => ({ ...invocationFields(context), ...("queue" in event && { queue: event.queue }) }),
    middy<Event, unknown>({ timeoutEarlyInMillis: 0 }).handler(work),
  );
