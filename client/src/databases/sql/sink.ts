import { newGtrid } from "../../coordinator/branch.ts";
import { type Columns, columnsOf } from "../../outbox/rows.ts";
import type { Sink } from "../../queues/collector.ts";

/** The statements of a send. Each must be queued on the connection at once, or the application's ROLLBACK could pass it. */
interface Statements {
  /** Inserts a row of the outbox. With a `marker`, it does so only if that row still exists. */
  insert(columns: Columns, marker?: string): Promise<unknown>;
  /** Inserts a marker row among the commit records, whose cleaning deletes it. */
  mark(marker: string): Promise<unknown>;
}

/**
 * Inserts messages in the order of their sends. A message that isn't ready, as with an asynchronous schema, leaves a marker row in
 * its place: a rollback that comes before its insert removes that row, and so undoes the send.
 */
export const orderedSink = ({ insert, mark }: Statements, onSent: () => void): Sink => {
  let waiting = 0;
  let earlier: Promise<unknown> | undefined;
  return async (target, encode) => {
    const message = encode();
    if (waiting === 0 && "body" in message) await insert(columnsOf(target, message));
    else {
      const marker = newGtrid("mark-");
      const inserting = Promise.all([message, mark(marker), earlier]).then(([encoded]) =>
        insert(columnsOf(target, encoded), marker),
      );
      const ended = Promise.withResolvers<void>();
      earlier = Promise.all([earlier, ended.promise]).then(() => {});
      waiting++;
      await inserting.finally(() => waiting--).finally(ended.resolve);
    }
    onSent();
  };
};
