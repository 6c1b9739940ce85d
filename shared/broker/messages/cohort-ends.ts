/**
 * With thousands of waiting cohorts, a process takes up to a minute to look at each. But it sees their jobs end, so it knows which are
 * worth a look. This only changes the order of the looks: a cohort that was not noted still gets its turn.
 */
import { COHORT_LOOKS } from "../../domain/limits.ts";
import type { MessageBatch } from "../../domain/message-batch.ts";

export class CohortEnds {
  /** By the cohort's digest, the oldest first. */
  readonly #atMs = new Map<string, number>();

  /** Call when the last messages of a batch leave it, or are about to. */
  note({ cohortId }: MessageBatch, nowMs: number): void {
    if (cohortId === undefined) return;
    this.#atMs.delete(cohortId);
    this.#atMs.set(cohortId, nowMs);
    const [oldest] = this.#atMs.size > COHORT_LOOKS.perRun ? this.#atMs.keys() : [];
    if (oldest !== undefined) this.#atMs.delete(oldest);
  }

  /** 0 if this process has seen no batch of the cohort end. */
  lastMs(cohortId: string): number {
    return this.#atMs.get(cohortId) ?? 0;
  }
}
