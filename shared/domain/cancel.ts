/**
 * A job that is cancelled while it runs can't leave at once, because the next job of its key would then run beside its handler. So it
 * keeps its lease under another token, which refuses each accept, prepare and renewal. It also gets a retention that has long ended, so
 * it is removed when that lease ends.
 *
 * A lease already keeps the group and the tenant's slot busy, whereas each reader of a batch would have to handle a new
 * state, and each prepare would have to check a separate record. The API has no new state either, because that would
 * break exhaustive switches: such a job is `failed`, and its delivery `lease-lost`, each with `cancelled: true`.
 */
import { cancelledToken } from "./lease-token.ts";
import type { MessageBatch } from "./message-batch.ts";

/** As `dropAtMs`, this is long past on every clock. */
export const CANCELLED_AT_MS = 1;

export const isCancelled = ({ dropAtMs }: MessageBatch): boolean => dropAtMs === CANCELLED_AT_MS;

/** Cancels the running job of this batch. */
export const cancelLease = (batch: MessageBatch): MessageBatch => ({
  ...batch,
  version: batch.version + 1,
  states: batch.states.map((message) =>
    message.state === "leased"
      ? { ...message, lease: { ...message.lease, token: cancelledToken(message.lease.token) } }
      : message,
  ),
  dropAtMs: CANCELLED_AT_MS,
});
