import type { Message } from "./message.ts";

/** The default of `onError`. It names the job in JSON, so that a key with a line break can't forge a line of the log. */
export const printError = (error: unknown, message?: Message): void => {
  if (message === undefined) console.error(error);
  else console.error("Error in the job %s:", JSON.stringify(fieldsOf(message)), error);
};

const fieldsOf = ({ queue, messageId, key, deliveryCount }: Message): object => ({
  queue,
  messageId,
  key,
  attempt: deliveryCount,
});
