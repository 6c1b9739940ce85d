/**
 * What runs on one `Cairn`, so that one call can stop it all. The order matters, because each kind of part needs the later ones:
 * handlers run transactions, transactions leave background work to their `db`, and that work calls the service.
 *
 * | state      | meaning                                                                  |
 * | ---------- | ------------------------------------------------------------------------ |
 * | `running`  | `stop` has not been called                                               |
 * | `stopping` | the handlers are finishing, and no consumer begins                       |
 * | `closing`  | no transaction with a database begins. The others and each `db` finish   |
 * | `stopped`  | each new call fails at once, and none is repeated                        |
 */
import { CairnError, Reject } from "./errors.ts";
import { isInWorkers, newSetOfRequest } from "./platform.ts";
import { endsWithin } from "./waiting.ts";

export interface Stoppable {
  /** Without `withinMs`, a consumer lets its handlers without a transaction finish. */
  stop(options: { readonly withinMs?: number }): Promise<unknown>;
  /** Of a `db`. Whether its database takes no writes, and that explains the error. */
  isOutage?(error: unknown): Promise<boolean>;
}

/** A database's redo log, as consumers without a transaction use it. */
export interface FinishedLog {
  add(identity: string): void;
  /** Writes what is waiting. Never rejects. */
  flush(): Promise<void>;
}

/** The default time of `stop`. Kubernetes kills a process after 30 s. */
export const DEADLINE_MS = 25_000;
/** For handing over what the last handlers have sent, if they have used up the default time of `stop`. */
const LAST_CALLS_MS = 3_000;

export class Parts {
  /** Each removes itself when it has ended. */
  readonly consumers = new Set<Stoppable>();
  readonly logs = new Set<FinishedLog>();
  readonly #databases = new Set<{ deref(): Stoppable | undefined }>();
  readonly #work = newSetOfRequest<Promise<unknown>>();
  /** Each ends an attempt of a call, or the pause after one, which would keep the process alive after `stop`. */
  readonly interrupts = newSetOfRequest<() => void>();
  #state: "running" | "stopping" | "closing" | "stopped" = "running";

  get isRunning(): boolean {
    return this.#state === "running";
  }

  get isStopped(): boolean {
    return this.#state === "stopped";
  }

  /** `cairn reconcile` reads the logs of all databases, so one of them is enough. */
  get log(): FinishedLog | undefined {
    return this.logs.values().next().value;
  }

  /** Returns a function that removes it again. A function may make a `db` for each request and never stop it, so that one is held weakly. */
  addDatabase(db: Stoppable, isInFunction: boolean): () => void {
    if (isInWorkers()) return () => {};
    for (const held of this.#databases) if (held.deref() === undefined) this.#databases.delete(held);
    const held = isInFunction ? new WeakRef(db) : { deref: () => db };
    this.#databases.add(held);
    return () => void this.#databases.delete(held);
  }

  async isOutage(error: unknown): Promise<boolean> {
    if (error instanceof Reject) return false;
    return (await Promise.all([...this.#databases].map((held) => held.deref()?.isOutage?.(error)))).includes(true);
  }

  /** `stop` waits for this work. The result has its error. A second listener would hide the caller from `refuseInTransaction`. */
  during<R>(work: Promise<R>): Promise<R> {
    this.#work.add(work);
    return work.finally(() => this.#work.delete(work));
  }

  /** Otherwise a busy application would keep `stop` waiting until its deadline, which would then interrupt transactions. */
  refuseIfClosing(): void {
    if (this.#state === "closing" || this.isStopped) throw stoppedError();
  }

  /** Each step gets the time that the earlier ones have left. */
  async stop(withinMs: number, isDefault = false): Promise<void> {
    let endMs = performance.now() + withinMs;
    const leftMs = (): number => Math.max(0, endMs - performance.now());
    if (this.isRunning) this.#state = "stopping";
    // A consumer that has failed says so by its `done`.
    await Promise.allSettled([...this.consumers].map((one) => one.stop(isDefault ? {} : { withinMs })));
    if (isDefault) endMs = Math.max(endMs, performance.now() + LAST_CALLS_MS);
    if (!this.isStopped) this.#state = "closing";
    await endsWithin(leftMs(), Promise.allSettled(this.#work));
    await Promise.allSettled([...this.#databases].map((held) => held.deref()?.stop({ withinMs: leftMs() })));
    this.#state = "stopped";
    // Plain calls could begin until now.
    await endsWithin(leftMs(), Promise.allSettled(this.#work));
    for (const interrupt of this.interrupts) interrupt();
  }
}

export const stoppedError = (): CairnError =>
  new CairnError({
    code: "unavailable",
    retryable: false,
    detail: "this Cairn was stopped, so the call did nothing: finish your work before stop(), or make a new Cairn",
  });
