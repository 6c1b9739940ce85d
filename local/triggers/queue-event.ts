import type { Message } from "@aws-sdk/client-sqs";

/** The fields that the consumers read of the event with which Lambda invokes them. */
export function queueEvent(queueArn: string, messages: readonly Message[]): object {
  return {
    Records: messages.map((message) => ({
      messageId: message.MessageId,
      receiptHandle: message.ReceiptHandle,
      body: message.Body,
      attributes: message.Attributes,
      eventSourceARN: queueArn,
    })),
  };
}

/** The messages that a function reported as failed, by Lambda's rules: all of them if the response is invalid. */
export function failedMessages(messages: readonly Message[], result: unknown): readonly Message[] {
  if (result === undefined || result === null) return [];
  const { batchItemFailures = [] } = result as { batchItemFailures?: unknown };
  if (batchItemFailures === null) return [];
  if (!Array.isArray(batchItemFailures)) return messages;
  const failed = new Set(batchItemFailures.map((failure) => (failure as { itemIdentifier?: unknown })?.itemIdentifier));
  const known = new Set<unknown>(messages.map(({ MessageId }) => MessageId));
  if ([...failed].some((id) => !known.has(id))) return messages;
  return messages.filter(({ MessageId }) => failed.has(MessageId));
}
