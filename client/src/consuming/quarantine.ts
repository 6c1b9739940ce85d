/**
 * After a crash, nobody knows which job has caused it. Each job that is left with one attempt is a suspect: it may crash the process
 * again, and must not take another job's last attempt with it. So a suspect and the other jobs at risk take turns, in the order of
 * their arrival. All other jobs run beside them.
 * Only `onError` reports that wait: `cairn why` can't see it.
 *
 * A crash also uses up the attempt of a job that is only leased. While the quarantine has a suspect, the consumer therefore asks the
 * service to skip last deliveries.
 *
 * A suspect doesn't wait for all other handlers, because that would stop the consumer for as long as its longest job.
 */
import type { Failures } from "./failures.ts";
import type { Leased } from "./leases.ts";

interface Turn {
  readonly isSuspect: boolean;
  readonly work: Promise<void>;
}

export class Quarantine {
  readonly #failures: Failures<unknown>;
  /** The batches at risk that run or wait. */
  readonly #turns = new Set<Turn>();

  constructor(failures: Failures<unknown>) {
    this.#failures = failures;
  }

  get hasSuspect(): boolean {
    return [...this.#turns].some(({ isSuspect }) => isSuspect);
  }

  /** Calls `handle` with the work for which the batch must wait. */
  admit(batch: readonly Leased[], handle: (earlier: readonly Promise<void>[]) => Promise<void>): Promise<void> {
    if (!batch.some((one) => this.#failures.isAtRisk(one))) return handle([]);
    const isSuspect = batch.some((one) => this.#failures.mustRunAlone(one));
    const earlier = [...this.#turns].filter((other) => isSuspect || other.isSuspect).map(({ work }) => work);
    const turn: Turn = { isSuspect, work: handle(earlier).finally(() => this.#turns.delete(turn)) };
    this.#turns.add(turn);
    return turn.work;
  }
}

export const takesTurns = ({ form }: Leased): Error =>
  new Error(
    `message ${form.messageId} has one attempt left after a crash or a lost lease. It may be the cause, so this consumer runs it and ` +
      "other jobs on their last attempt one after another. To make that wait rare, find the cause, and keep a maxDeliveries of at least 3",
  );
