/**
 * Tells a consumer that its transaction's connection has ended while the handler runs. To a driver, a server that restarts and one that
 * ends an idle transaction look alike. But the first is an outage, and the second would happen again at each attempt.
 *
 * Only the time of the handler is watched. After that the transaction waits for Cairn, so an idle timeout is not the job's fault.
 *
 * MySQL may close an idle connection without a reason, so the client compares the handler's pause with its timeouts. If
 * an adapter hides its connections, the loss shows only when a statement fails, or with postgres.js 3 at once. After
 * most of the idle timeout has passed, the client blames that setting, even if a restart was the cause.
 */
import { noteEvidence } from "../../consuming/outages.ts";
import type { RunOptions } from "../../coordinator/coordinator.ts";
import { nextTurn } from "../../waiting.ts";
import type { Watch } from "./watchdog.ts";

/** A pause of this part of a timeout counts as all of it, because the server's pause begins before the client's. */
export const NEARLY = 0.75;

/** What is known of the server's timeouts while one handler runs. */
export interface Timeouts {
  /** The setting that has caused this error, if one has. */
  settingOf(error: unknown): string | undefined;
  /** The handler has taken long enough for one of them. */
  mayHavePassed(): boolean;
}

/** `isOwnFault` finds out whether the handler's error is a fault of this transaction's connection or server. It never rejects. */
export const reportingLoss = async <R>(
  watch: Watch,
  { onLost, signal }: RunOptions,
  { settingOf, mayHavePassed }: Timeouts,
  isOwnFault: (error: unknown) => Promise<boolean>,
  runHandler: () => Promise<R>,
): Promise<R> => {
  if (onLost === undefined) return runHandler();
  let loss = undefined as { readonly cause: unknown } | undefined;
  watch.onLost = (cause) => {
    // After an abort, the client itself closes the connection.
    if (loss !== undefined || signal?.aborted) return;
    loss = { cause };
    const setting = settingOf(cause);
    if (setting === undefined) onLost("lost connection", cause);
    else onLost("idle timeout", idleTooLong(setting, cause));
  };
  try {
    const result = await runHandler();
    // What the server has said while the thread was blocked is still unread. The first turn may end without reading.
    if (mayHavePassed()) await nextTurn().then(nextTurn);
    if (loss !== undefined) throw loss.cause;
    return result;
  } catch (error) {
    // A statement may hear of it first, and some adapters hide their connections.
    if (settingOf(error) !== undefined) watch.onLost(error);
    if (loss !== undefined) throw loss.cause;
    watch.onLost = undefined;
    if (!signal?.aborted) noteEvidence(error, await isOwnFault(error));
    throw error;
  } finally {
    watch.onLost = undefined;
  }
};

const idleTooLong = (setting: string, cause: unknown): Error =>
  new Error(`the job has outlasted the database's ${setting}: do slow work with db.consumeLong or db.longHandler`, {
    cause,
  });
