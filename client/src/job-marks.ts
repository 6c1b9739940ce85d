/**
 * The service derives a job's identity from its mark, so a job that the redo log sends again keeps its identity. The work of a transaction
 * has one random mark, from which those of its jobs follow: one for each job would take a large transaction beyond the size of a request.
 */

export const MARK_SHAPE = /^[\w-]{12}$/;

/** Marks the message with this index among all that its transaction sends. */
export const marked = <Message extends object>(message: Message, mark: string | undefined, index: number): Message =>
  mark === undefined ? message : { ...message, mark: `${mark}-${index}` };
