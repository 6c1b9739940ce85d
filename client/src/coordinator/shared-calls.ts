// Not the global ones, which the tests of an application may have stopped.
import { clearTimeout, setTimeout } from "node:timers";
import type { ManyResults } from "../api.ts";
import { CairnError, isMissingRight, isTooMuchWork } from "../errors.ts";
import type { CallOptions, Connection } from "../http/connection.ts";
import { refuseIfOlder } from "../http/older-service.ts";
import { BRANCHES_PER_CALL, BYTES_OF_BRANCHES, MESSAGES_PER_CALL } from "../sending/limits.ts";
import { unlessAborted } from "../waiting.ts";
import { TransactionAbortedError } from "./aborted.ts";
import { bodyOf, callBranch, sizeOf, type Work, xidOf } from "./branch.ts";

/** How long a branch waits for a running call, to share the next one with others. */
const COLLECT_MS = 50;
/** Branches that have shared a call come back at about the same time. The first of them waits up to so long for the others. */
const GATHER_MS = 3;
/** How long branches call alone after an older service or an older IAM policy has refused a shared call. */
const REFUSED_MS = 600_000;
/** The same if the service is overloaded: the route of a single commit may have reserved capacity. */
const OVERLOADED_MS = 2_000;
/** A branch with less time calls alone. */
const TWO_ATTEMPTS_MS = 10_000;

interface Waiting {
  readonly entry: { readonly xid: string };
  readonly signal: AbortSignal | undefined;
  /** Without `isDone`, the branch makes its own call. */
  readonly resolve: (isDone: boolean) => void;
}

/**
 * Lets concurrent prepares, or concurrent commits, share a call, and so their writes. That is only a first attempt: a branch that
 * doesn't succeed in it repeats its call alone, and gets its own retries and errors.
 */
export class SharedCalls {
  readonly #connection: Connection;
  readonly #verb: "prepare" | "commit";
  readonly #stopping: AbortSignal;
  readonly #waiting: Waiting[] = [];
  #running = 0;
  /** The branches that were waiting for the last call. */
  #lastCount = 0;
  #timer: NodeJS.Timeout | undefined;
  #aloneUntilMs = 0;

  constructor(connection: Connection, verb: "prepare" | "commit", stopping: AbortSignal) {
    this.#connection = connection;
    this.#verb = verb;
    this.#stopping = stopping;
  }

  async call(
    gtrid: string,
    work: Work | undefined,
    options: Pick<CallOptions, "signal" | "retryForMs" | "repeatForMs" | "onHeld"> & { readonly isBatch?: boolean },
  ): Promise<void> {
    const { signal, repeatForMs, onHeld, retryForMs = this.#connection.retryForMs } = options;
    const body = work && bodyOf(work);
    const startMs = Date.now();
    const isBusy = this.#running > 0 || this.#lastCount > 1;
    if (isBusy && retryForMs >= TWO_ATTEMPTS_MS && startMs >= this.#aloneUntilMs && isSmall(work, body)) {
      if (await unlessAborted(signal, this.#share({ xid: xidOf(gtrid), ...body }, signal))) return;
    }
    const alone = (more?: object): Promise<void> => {
      const rest = { signal, repeatForMs, onHeld, retryForMs: retryForMs - (Date.now() - startMs) };
      return this.#track(callBranch(this.#connection, gtrid, this.#verb, body && { ...body, ...more }, rest));
    };
    await alone()
      .catch((error) => {
        // A batch learns its size from the refusal. No steps make a request smaller.
        if (options.isBatch || !isTooMuchWork(error) || error.code === "payload-too-large") throw error;
        return alone({ inSteps: true }).catch(refuseIfOlder);
      })
      .catch((error) => {
        // The prepare was repeated, and a recovery had rolled back the branch of its first attempt.
        const isAborted = this.#verb === "prepare" && error instanceof CairnError && error.code === "other-outcome";
        throw isAborted ? new TransactionAbortedError(gtrid) : error;
      });
  }

  #share(entry: Waiting["entry"], signal: Waiting["signal"]): Promise<boolean> {
    const waitMs = this.#running > 0 ? COLLECT_MS : Math.min(this.#lastCount - 1, GATHER_MS);
    return new Promise((resolve) => {
      if (this.#waiting.push({ entry, signal, resolve }) === BRANCHES_PER_CALL) void this.#sendWaiting();
      else this.#timer ??= setTimeout(() => this.#sendWaiting(), waitMs);
    });
  }

  #track<T>(call: Promise<T>): Promise<T> {
    this.#running++;
    return call.finally(() => {
      if (--this.#running === 0 && this.#waiting.length > 0) void this.#sendWaiting();
    });
  }

  async #sendWaiting(): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const all = this.#waiting.splice(0).filter(({ signal }) => !signal?.aborted);
    this.#lastCount = all.length;
    const done = all.length > 1 ? await this.#attempt(all.map(({ entry }) => entry)) : [];
    for (const { entry, resolve } of all) resolve(done.includes(entry.xid));
  }

  /** Returns the xids that have succeeded. */
  async #attempt(entries: readonly object[]): Promise<readonly string[]> {
    const options = { body: { [this.#verb]: entries }, retryForMs: 0, signal: this.#stopping, mayLackRoute: true };
    try {
      const results = await this.#track(this.#connection.call<ManyResults>("POST", "/dtx", options));
      return results[this.#verb].filter((result) => "xa" in result).map(({ xid }) => xid);
    } catch (error) {
      if (isMissingRight(error)) return [];
      const { status = 0, retryable } = error as Partial<CairnError>;
      if (status >= 403) this.#aloneUntilMs = Date.now() + (status <= 405 && !retryable ? REFUSED_MS : OVERLOADED_MS);
      return [];
    }
  }
}

/** Whether a full call of such branches stays within the limits. */
const isSmall = (work: Work = { accepted: [], sent: [] }, body: object = {}): boolean =>
  sizeOf(work) * BRANCHES_PER_CALL <= MESSAGES_PER_CALL &&
  Buffer.byteLength(JSON.stringify(body)) * BRANCHES_PER_CALL <= BYTES_OF_BRANCHES;
