/**
 * The first phase: asks Cairn to store the work of a transaction as a prepared branch. The work may travel alone, in a call that it
 * shares with other branches, or as a part of a pack. A part has another gtrid than the transaction began with, so the result of a
 * prepare says under which name Cairn knows the branch. The commit record must have that name, and so must a rollback.
 *
 * A failure is a result, too, because the caller must know whether a branch may exist:
 *
 * | state        | meaning                                       | the caller                               |
 * | ------------ | --------------------------------------------- | ---------------------------------------- |
 * | `prepared`   | Cairn has the branch                          | lets the database commit                 |
 * | `refused`    | Cairn has answered, and has no such branch    | rolls back only the database             |
 * | `unanswered` | Cairn may have the branch, or get it later    | rolls back the database, and the branch  |
 */
import { isCode, isRefusal, isUnavailable } from "../errors.ts";
import type { Connection } from "../http/connection.ts";
import { unlessAborted } from "../waiting.ts";
import { TransactionAbortedError } from "./aborted.ts";
import { callBranch, type Work } from "./branch.ts";
import type { Pack, Part } from "./pack.ts";
import type { Packer } from "./packer.ts";
import { SharedCalls, type SharingOptions } from "./shared-calls.ts";
import { onHeldKey, type Turn, type Waiter, waitForTurn } from "./timer-keys.ts";

/** What a branch is called in Cairn and in its commit record. */
export interface Name {
  readonly gtrid: string;
  /** The pack with which the branch may be committed. */
  readonly pack?: Pack | undefined;
}

export type PrepareResult =
  | { readonly state: "prepared"; readonly name: Name }
  | { readonly state: "unanswered"; readonly name: Name; readonly error: unknown }
  | { readonly state: "refused"; readonly error: unknown };

interface Options extends Omit<SharingOptions, "onHeld">, Waiter {
  /** For work that changes timers. */
  readonly turn?: Turn | undefined;
}

export class Prepares {
  readonly #connection: Connection;
  readonly #calls: SharedCalls;

  constructor(connection: Connection, stopping: AbortSignal, packer: Packer | undefined) {
    this.#connection = connection;
    this.#calls = new SharedCalls(connection, "prepare", stopping, packer);
  }

  /** Never rejects. */
  async prepare(gtrid: string, work: Work, options: Options): Promise<PrepareResult> {
    const { turn, retryForMs = this.#connection.retryForMs, repeatForMs = retryForMs } = options;
    const untilMs = Date.now() + retryForMs;
    const limits = (): SharingOptions => ({ ...options, retryForMs: untilMs - Date.now() });
    let part: Part | undefined;
    try {
      if (turn !== undefined) await waitForTurn(turn, Math.min(retryForMs, repeatForMs), options);
      part = await this.#calls.call(gtrid, work, { ...limits(), onHeld: turn && onHeldKey(turn, options) });
    } catch (error) {
      return failed({ gtrid }, error);
    }
    return part === undefined ? { state: "prepared", name: { gtrid } } : this.#followPack(part, gtrid, work, limits);
  }

  /** Waits for the answer to the pack. `gtrid` is the one that the branch has without it. */
  async #followPack(part: Part, gtrid: string, work: Work, limits: () => SharingOptions): Promise<PrepareResult> {
    const { signal } = limits();
    const failure = await unlessAborted(signal, part.pack.answer).catch((error) => ({ error }));
    if (failure === undefined) return { state: "prepared", name: part };
    // The pack was unpacked before its prepare was repeated, and no longer answers for its parts. This one may still be prepared.
    if (isCode(failure.error, "other-outcome")) {
      const result = await resultOf(part, callBranch(this.#connection, part.gtrid, "prepare", undefined, { signal }));
      return result.state === "refused" ? failed(part, failure.error) : result;
    }
    if (!isFinalRefusal(failure.error)) return failed(part, failure.error);
    // If an earlier attempt has stored the pack all the same, no commit record ever names its parts, and recovery rolls them back.
    return resultOf({ gtrid }, this.#calls.call(gtrid, work, { ...limits(), mayPack: false }));
  }
}

const resultOf = (name: Name, preparing: Promise<unknown>): Promise<PrepareResult> =>
  preparing.then(
    () => ({ state: "prepared", name }),
    (error) => failed(name, error),
  );

const failed = (name: Name, error: unknown): PrepareResult => {
  // The prepare was repeated, and a recovery had rolled back the branch of its first attempt.
  if (isCode(error, "other-outcome"))
    return { state: "unanswered", name, error: new TransactionAbortedError(name.gtrid) };
  return isFinalRefusal(error) ? { state: "refused", error } : { state: "unanswered", name, error };
};

const isFinalRefusal = (error: unknown): boolean => isRefusal(error) && !isUnavailable(error);
