// Not the global ones, which the tests of an application may have stopped.
import { clearTimeout, setTimeout } from "node:timers";
import type { ManyResults } from "../api.ts";
import { type CairnError, isMissingRight, isTooMuchWork } from "../errors.ts";
import type { CallOptions, Connection } from "../http/connection.ts";
import { refuseIfOlder } from "../http/older-service.ts";
import { BRANCHES_PER_CALL, BYTES_OF_BRANCHES, MESSAGES_PER_CALL } from "../sending/limits.ts";
import { unlessAborted } from "../waiting.ts";
import { bodyOf, callBranch, sizeOf, type Work, xidOf } from "./branch.ts";
import type { Candidate, Packer } from "./packer.ts";

/** How long a branch waits for a running call, to share the next one with others. */
const COLLECT_MS = 50;
/** Branches that have shared a call come back at about the same time. The first of them waits up to so long for the others. */
const GATHER_MS = 3;
/** How long branches that may be packed wait for the next one of their crowd. */
const CROWD_MS = 10;
/** For so long, each arrival begins that wait again: a busy process needs more than 10 ms to run the functions of a large crowd. */
const EXTENDS_MS = 20;
/** How long branches call alone after an older service or an older IAM policy has refused a shared call. */
const REFUSED_MS = 600_000;
/** The same if the service is overloaded: the route of a single commit may have reserved capacity. */
const OVERLOADED_MS = 2_000;
/** A branch with less time calls alone. */
const TWO_ATTEMPTS_MS = 10_000;

interface Waiting {
  readonly entry: { readonly xid: string };
  readonly signal: AbortSignal | undefined;
  readonly candidate: Candidate | undefined;
  /** Without `isDone`, the branch makes its own call. */
  readonly resolve: (isDone: boolean) => void;
  readonly reject: (error: unknown) => void;
}

interface Options extends Pick<CallOptions, "signal" | "retryForMs" | "repeatForMs" | "onHeld"> {
  readonly isBatch?: boolean;
  /** With it, the branch may be packed. */
  readonly rename?: Candidate["rename"] | undefined;
}

/**
 * Lets concurrent prepares, or concurrent commits, share a call, and so their writes. That is only a first attempt: a branch that
 * doesn't succeed in it repeats its call alone, and gets its own retries and errors. With a packer, prepares try a pack before that.
 */
export class SharedCalls {
  readonly #connection: Connection;
  readonly #verb: "prepare" | "commit";
  readonly #stopping: AbortSignal;
  readonly #packer: Packer | undefined;
  readonly #waiting: Waiting[] = [];
  #running = 0;
  /** The branches that were waiting for the last call. */
  #lastCount = 0;
  #timer: NodeJS.Timeout | undefined;
  #waitsForCrowd = false;
  #extendsUntilMs = 0;
  #aloneUntilMs = 0;

  constructor(connection: Connection, verb: "prepare" | "commit", stopping: AbortSignal, packer?: Packer) {
    this.#connection = connection;
    this.#verb = verb;
    this.#stopping = stopping;
    this.#packer = packer;
  }

  async call(gtrid: string, work: Work | undefined, options: Options): Promise<void> {
    const { signal, rename, repeatForMs, onHeld, retryForMs = this.#connection.retryForMs } = options;
    const body = work && bodyOf(work);
    const startMs = Date.now();
    const candidate = work && rename && this.#packer?.takes(work) ? { gtrid, work, rename } : undefined;
    const isBusy = this.#running > 0 || this.#lastCount > 1 || this.#waiting.length > 0;
    const isCrowded = this.#packer?.crowd.isWorthWaitingAlone;
    const mayShare = candidate ? isBusy || isCrowded : isBusy && startMs >= this.#aloneUntilMs;
    if (mayShare && retryForMs >= TWO_ATTEMPTS_MS && isSmall(work, body)) {
      const entry = { xid: xidOf(gtrid), ...body };
      if (await unlessAborted(signal, this.#share({ entry, signal, candidate }))) return;
    }
    const alone = (more?: object): Promise<void> => {
      const rest = { signal, repeatForMs, onHeld, retryForMs: retryForMs - (Date.now() - startMs) };
      return this.#track(callBranch(this.#connection, gtrid, this.#verb, body && { ...body, ...more }, rest));
    };
    await alone().catch((error) => {
      // A batch learns its size from the refusal. No steps make a request smaller.
      if (options.isBatch || !isTooMuchWork(error) || error.code === "payload-too-large") throw error;
      return alone({ inSteps: true }).catch(refuseIfOlder);
    });
  }

  /** Only for a pack is it worth more than a short wait. */
  get #crowd(): Packer["crowd"] | undefined {
    return this.#waiting.some(({ candidate }) => candidate !== undefined) ? this.#packer?.crowd : undefined;
  }

  #share(branch: Omit<Waiting, "resolve" | "reject">): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const count = this.#waiting.push({ ...branch, resolve, reject });
      if (this.#crowd?.noteArrival(count) || count === BRANCHES_PER_CALL) this.#sendWaiting();
      else if (this.#waitsForCrowd && Date.now() < this.#extendsUntilMs) this.#waitForNext();
      else if (this.#running > 0) this.#timer ??= setTimeout(() => this.#sendWaiting(), COLLECT_MS);
      else if (this.#timer === undefined) this.#gather(Math.min(this.#lastCount - 1, GATHER_MS));
    });
  }

  #gather(usualMs: number): void {
    clearTimeout(this.#timer);
    if (this.#crowd?.isWorthWaiting(this.#lastCount)) {
      this.#waitsForCrowd = true;
      this.#extendsUntilMs = Date.now() + EXTENDS_MS;
      this.#waitForNext();
    } else if (usualMs > 0) this.#timer = setTimeout(() => this.#sendWaiting(), usualMs);
    else this.#sendWaiting();
  }

  #waitForNext(): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => {
      this.#waitsForCrowd = false;
      this.#packer?.crowd.noteTimeout(this.#waiting.length);
      this.#sendWaiting();
    }, CROWD_MS);
  }

  #track<T>(call: Promise<T>): Promise<T> {
    this.#running++;
    this.#packer?.crowd.noteCall();
    return call.finally(() => {
      if (--this.#running === 0 && this.#waiting.length > 0 && !this.#waitsForCrowd) this.#gather(0);
    });
  }

  #sendWaiting(): void {
    if (this.#waitsForCrowd) this.#packer?.crowd.noteSuccess();
    this.#waitsForCrowd = false;
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const all = this.#waiting.splice(0).filter(isWanted);
    this.#lastCount = all.length;
    const parts = this.#packer?.choose(all.flatMap(({ candidate }) => candidate ?? [])) ?? [];
    const isPart = ({ candidate }: Waiting): boolean => candidate !== undefined && parts.includes(candidate);
    if (this.#packer && parts.length > 0) void this.#follow(this.#packer.prepare(parts), all.filter(isPart));
    void this.#sendTogether(all.filter((one) => !isPart(one)));
  }

  async #follow(packing: Promise<boolean>, parts: readonly Waiting[]): Promise<void> {
    try {
      if (await this.#track(packing)) for (const { resolve } of parts) resolve(true);
      else await this.#sendTogether(parts.filter(isWanted));
    } catch (error) {
      for (const { reject } of parts) reject(error);
    }
  }

  async #sendTogether(all: readonly Waiting[]): Promise<void> {
    const mayShare = all.length > 1 && Date.now() >= this.#aloneUntilMs;
    const done = mayShare ? await this.#attempt(all.map(({ entry }) => entry)) : [];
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

const isWanted = ({ signal }: Waiting): boolean => !signal?.aborted;

/** Whether a full call of such branches stays within the limits. */
const isSmall = (work: Work = { accepted: [], sent: [] }, body: object = {}): boolean =>
  sizeOf(work) * BRANCHES_PER_CALL <= MESSAGES_PER_CALL &&
  Buffer.byteLength(JSON.stringify(body)) * BRANCHES_PER_CALL <= BYTES_OF_BRANCHES;
