/**
 * The redo log must name each job that a transaction sends, but the store's sequence numbers are used again after a restore, and the ids
 * that users choose may repeat. So the work of a transaction has one random mark, from which the client and the service derive the same
 * name for each of its jobs. A name for each job would take a large transaction beyond the size of a request.
 */

/** The header with the name of a job whose id doesn't tell it from all others. */
export const MARK_HEADER = "cairn-job";
export const MARK_SHAPE = /^[\w-]{12}$/;

interface Markable {
  readonly messageId?: string | undefined;
  readonly headers?: Readonly<Record<string, unknown>> | undefined;
}

/** Names the message with this index among all that its transaction sends. A handler may have passed on its own job's id and headers. */
export const marked = <Message extends Markable>(
  message: Message,
  mark: string | undefined,
  index: number,
): Message => {
  if (mark === undefined) return message;
  const name = `${mark}-${index}`;
  const { messageId, headers = {} } = message;
  const needsHeader = messageId !== undefined || MARK_HEADER in headers || "cairn-timer" in headers;
  return {
    ...message,
    messageId: messageId ?? name,
    ...(needsHeader && { headers: { ...headers, [MARK_HEADER]: name } }),
  };
};

/** The headers that count towards their limit. A job's name takes none of that room. */
export const withoutMark = (headers: Readonly<Record<string, unknown>> = {}): object =>
  /^[\w-]{12}(-\d{1,5})?$/.test(String(headers[MARK_HEADER])) ? { ...headers, [MARK_HEADER]: undefined } : headers;
