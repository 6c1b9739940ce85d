/**
 * After a crash, any job of that process may be the cause. The service marks each job whose lease has run out as a suspect (`alone`).
 * A process runs one suspect at a time, for all its consumers, so that the next crash hits no other job. `_quarantine.py` does the same.
 *
 * A job may run for hours, or wait for another job of this process, and a killed worker may leave thousands of suspects. So each wait
 * has a limit, counted in steps: a step is the lease, and at most 30 s.
 * - The consumers take no jobs for a step after a suspect has arrived, and after it has started. It waits for younger jobs than that.
 * - Other suspects and last attempts avoid it until ten steps after the first suspect of a series. That time doubles with each further
 *   attempt, so a long job outlasts the culprit in the end. For a last attempt, it has no end.
 *
 * A crash also uses up the attempt of a job that is only leased. So the jobs that avoid a suspect wait on their queue.
 */
import { nextTurn, pause } from "../waiting.ts";
import { warnOnce } from "../warn.ts";
import type { Failures, Report } from "./failures.ts";
import type { Leased, Leases } from "./leases.ts";

const LONGEST_STEP_MS = 30_000;
const STEPS_OF_A_SERIES = 10;
export const LOOK_EVERY_MS = 20;

/** The jobs that run in this process and the calls that may bring one, and until when a suspect waits for each. */
const running = new Set<{ readonly untilMs: number; readonly leases?: Leases; readonly isSuspect?: boolean }>();
/** Other jobs avoid it until `untilMs`. */
let suspect: { readonly untilMs: number; closedUntilMs: number; hasStarted: boolean } | undefined;
/** Suspects that follow each other within a step make a series. */
const series = { beganAtMs: 0, endsAtMs: 0 };

/** What one consumer does for that. */
export class Quarantine {
  readonly #leases: Leases;
  readonly #failures: Failures<unknown>;
  readonly #report: Report;
  readonly #stopping: AbortSignal;
  readonly #stepMs: number;

  constructor(leases: Leases, failures: Failures<unknown>, report: Report, stopping: AbortSignal) {
    this.#leases = leases;
    this.#failures = failures;
    this.#report = report;
    this.#stopping = stopping;
    this.#stepMs = Math.min(leases.leaseSeconds * 1_000, LONGEST_STEP_MS);
  }

  /** The consumer must skip suspects and last attempts. */
  get hasSuspect(): boolean {
    return suspect !== undefined && performance.now() < suspect.untilMs;
  }

  /** The consumer must take no jobs. */
  get isClosed(): boolean {
    return this.hasSuspect && performance.now() < Number(suspect?.closedUntilMs);
  }

  /** Until `receive` has admitted its jobs, no suspect starts. */
  async receiving(receive: () => Promise<void>): Promise<void> {
    const call = { untilMs: performance.now() + LONGEST_STEP_MS, leases: this.#leases };
    running.add(call);
    await receive().finally(() => running.delete(call));
  }

  /** Calls `handle` in the batch's turn, or gives the batch back. */
  async admit(batch: readonly Leased[], handle: () => Promise<void>): Promise<void> {
    const { form } = batch[0] as Leased;
    const giveBack = (): Promise<void> => this.#leases.releaseUncounted(batch).catch(this.#report);
    if (this.hasSuspect && (form.alone || (form.lastDelivery && suspect?.hasStarted))) return giveBack();
    // The service doesn't know which jobs have had a part in an outage, and so would deliver them again at once.
    const isSuspect = batch.some((one) => this.#failures.mustRunAlone(one));
    const isAtRisk = batch.some((one) => this.#failures.isAtRisk(one));
    while (this.hasSuspect && (isSuspect || (isAtRisk && suspect?.hasStarted)) && !this.#stopping.aborted)
      await pause(LOOK_EVERY_MS, this.#stopping);
    const own = isSuspect ? this.#isolate(batch[0] as Leased) : undefined;
    const job = { untilMs: isAtRisk ? Number.POSITIVE_INFINITY : performance.now() + this.#stepMs, isSuspect };
    try {
      if (own !== undefined) await this.#waitForTurn(own);
      running.add(job);
      await (this.#stopping.aborted ? giveBack() : handle());
    } finally {
      running.delete(job);
      if (suspect === own) suspect = undefined;
      if (isSuspect) series.endsAtMs = performance.now() + this.#stepMs;
    }
  }

  /** Undefined if its series has lasted too long. It then runs like any other job. */
  #isolate({ form }: Leased): typeof suspect {
    const nowMs = performance.now();
    if (form.alone)
      warnOnce("CAIRN_CRASH", `queue ${this.#leases.queue} ${RUNS_ALONE}`, `. The first is ${form.messageId}`);
    if (nowMs > series.endsAtMs && ![...running].some(({ isSuspect }) => isSuspect)) series.beganAtMs = nowMs;
    const steps = form.lastDelivery ? Number.POSITIVE_INFINITY : STEPS_OF_A_SERIES * 2 ** (form.deliveryCount - 2);
    const untilMs = series.beganAtMs + steps * this.#stepMs;
    if (nowMs >= untilMs) return undefined;
    suspect = { untilMs, closedUntilMs: nowMs + this.#stepMs, hasStarted: false };
    return suspect;
  }

  async #waitForTurn(own: NonNullable<typeof suspect>): Promise<void> {
    const mustWait = (): boolean => [...running].some(({ untilMs }) => performance.now() < untilMs);
    for (const { leases } of running) leases?.endWait();
    // The call that has brought it ends in this turn of the event loop.
    await nextTurn();
    while (suspect === own && this.hasSuspect && mustWait() && !this.#stopping.aborted)
      await pause(LOOK_EVERY_MS, this.#stopping);
    own.hasStarted = true;
    own.closedUntilMs = performance.now() + this.#stepMs;
  }
}

const RUNS_ALONE =
  "has a job whose lease has run out, so it may have crashed its worker. This process runs such jobs one at a time, and takes no " +
  "other job for up to 30 s before and after the start of each. If this recurs, find out why the worker ends";
