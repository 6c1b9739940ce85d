import { isTooMuchWork, messageOf, Reject } from "./errors.ts";
import type { Leased, Leases } from "./leases.ts";
import { SizeThatFits } from "./limits.ts";
import { backOffSeconds, endedLeases, type Message } from "./message.ts";

export type BatchHandler = (messages: readonly Message[]) => Promise<void> | void;

/** The user's handler could not do its work, because something that it needs is unavailable. `probe` resolves when that is back. */
export class NotStarted extends Error {
  readonly probe: () => Promise<unknown>;

  constructor(cause: unknown, probe: () => Promise<unknown>) {
    super(messageOf(cause), { cause });
    this.probe = probe;
  }
}

interface Item {
  readonly leased: Leased;
  readonly message: Message;
}

type Report = (error: unknown, message?: Message) => void;

/** Other consumers may take the suspects, so they are not always seen again. */
const SUSPECTS_REMEMBERED = 10_000;

/** Passes a consumer's messages to its handler, and settles them by the result. */
export class Handling {
  readonly #leases: Leases;
  readonly #handler: BatchHandler;
  readonly #report: Report;
  readonly #fits: SizeThatFits;
  /** The messages of each running batch that have no result yet. */
  readonly #open = new Set<Set<Leased>>();
  /** The ids of messages whose batch has failed too late to be split. */
  readonly #suspects = new Set<string>();
  #failures = 0;
  #outage: NotStarted | undefined;

  constructor(leases: Leases, handler: BatchHandler, batchSize: number, report: Report) {
    this.#leases = leases;
    this.#handler = handler;
    this.#report = (error, message) => {
      this.#failures++;
      report(error, message);
    };
    this.#fits = new SizeThatFits(batchSize);
  }

  get batchSize(): number {
    return this.#fits.size;
  }

  get isPaused(): boolean {
    return this.#outage !== undefined;
  }

  async tryToResume(): Promise<void> {
    try {
      await this.#outage?.probe();
      this.#outage = undefined;
    } catch {
      // The outage was reported when it began.
    }
  }

  /** Never rejects. A message that can't be settled is delivered again when its lease ends. */
  async handle(batch: readonly Leased[]): Promise<void> {
    const open = new Set(batch);
    this.#open.add(open);
    const items = await this.#read(batch);
    // A message that has failed before must not take others with it, for example by ending the process.
    const alone = items.filter(({ message }) => this.#suspects.delete(message.messageId) || message.deliveryCount > 1);
    for (const part of [...alone.map((item) => [item]), items.filter((item) => !alone.includes(item))]) {
      await this.#attempt(part, open);
    }
    this.#open.delete(open);
    for (const { form } of batch) this.#leases.forget(form.deliveryId);
  }

  /** Aborts the handlers and releases their messages. A shutdown is no fault of a message, so the deliveries don't count. */
  async abandon(): Promise<void> {
    const batches = [...this.#open].map((open) => [...open]);
    this.#open.clear();
    for (const { lost } of batches.flat()) lost.abort(new Error("the consumer was stopped"));
    await Promise.all(batches.map((batch) => this.#leases.releaseUncounted(batch).catch(this.#report)));
  }

  async #read(batch: readonly Leased[]): Promise<readonly Item[]> {
    const read = await Promise.all(
      batch.map(async (leased) => ({ leased, message: await this.#leases.read(leased, this.#report) })),
    );
    return read.filter((item): item is Item => item.message !== undefined);
  }

  async #attempt(given: readonly Item[], open: Set<Leased>): Promise<void> {
    const items = given.filter(isLeased);
    if (items.length === 0) return;
    let settling: Promise<unknown>;
    try {
      await this.#handler(items.map(({ message }) => message));
      this.#fits.hasFit(items.length);
      settling = Promise.all(items.filter(isUnsettled).map((item) => this.#accept(item)));
    } catch (error) {
      const canSplit = items.length > 1 && !items.some(({ message }) => endedLeases.get(message) === "returned");
      if (canSplit && !(error instanceof NotStarted)) return this.#split(items, open, error);
      settling = this.#giveBack(items, error);
    }
    for (const { leased } of items) open.delete(leased);
    await settling.catch(this.#report);
  }

  #accept({ leased, message }: Item): Promise<void> {
    return this.#leases.accept(leased).catch((error) => this.#report(error, message));
  }

  async #split(items: readonly Item[], open: Set<Leased>, error: unknown): Promise<void> {
    if (isTooMuchWork(error)) this.#fits.wasRefused(items.length);
    const failures = this.#failures;
    // The handler may have changed the bodies.
    const again = await this.#read(items.filter(isUnsettled).map(({ leased }) => leased));
    const half = Math.ceil(again.length / 2);
    await this.#attempt(again.slice(0, half), open);
    await this.#attempt(again.slice(half), open);
    // No message has failed alone, so the handler may have a bug that only batches show.
    if (this.#failures === failures && !isTooMuchWork(error)) this.#report(error);
  }

  async #giveBack(items: readonly Item[], error: unknown): Promise<void> {
    if (error instanceof NotStarted) {
      if (!this.isPaused) this.#report(error.cause);
      this.#outage = error;
    } else if (items.length > 1) {
      this.#report(error);
      if (this.#suspects.size > SUSPECTS_REMEMBERED) this.#suspects.clear();
      for (const { message } of items) this.#suspects.add(message.messageId);
    } else return this.#fail(items[0] as Item, error);
    await this.#leases.releaseUncounted(items.filter(isUnsettled).map(({ leased }) => leased));
  }

  async #fail(item: Item, error: unknown): Promise<void> {
    const { leased, message } = item;
    this.#report(error, message);
    if (!isUnsettled(item)) return;
    if (error instanceof Reject) await this.#leases.reject(leased, error.message);
    else await this.#leases.release(leased, backOffSeconds(message.deliveryCount), messageOf(error));
  }
}

const isLeased = ({ message }: Item): boolean => !message.signal.aborted;

const isUnsettled = (item: Item): boolean => isLeased(item) && endedLeases.get(item.message) !== "accepted";
