import type { Message } from "@aws-sdk/client-sqs";
import { reportedFailures } from "../../shared/edge/push/function.ts";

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
  const failed = reportedFailures(
    messages.map(({ MessageId }) => MessageId),
    result,
  );
  return messages.filter(({ MessageId }) => failed?.has(MessageId) ?? true);
}
