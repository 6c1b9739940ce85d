/**
 * A round saves calls only if its jobs start in time and commit with their parts. Each other job costs more than it would without a
 * round. So a consumer begins without rounds, keeps moving averages of its jobs, and takes only as many as it expects to finish soon.
 *
 * A round must also fit one pack. That depends on the records of its jobs, which only the service knows: 25 jobs of different groups or
 * delays may lie in 25 records of 100 jobs each. So the size shrinks after each refusal, and slowly grows again while rounds fit.
 */
import { BRANCHES_PER_CALL, SizeThatFits } from "../sending/limits.ts";
import { ROUND_MS } from "./round.ts";
import { roundClock, type Stopwatch } from "./round-clock.ts";

/** A round still ends in time if its jobs take twice as long as the recent ones. */
const PLANNED_MS = ROUND_MS / 2;
/** Jobs that are too slow for a round of this size spend little of their time in calls. */
const SMALLEST_SIZE = 4;
/** In the averages, so that they reflect about one round. */
const WEIGHT_OF_JOB = 1 / 16;
/** If a greater share of the jobs can't use their parts, rounds cost more than they save. */
const MOST_MISSES = 1 / 4;
/** The longest pause after a shortage or a failure. It is counted in jobs, so that some run however slowly a round fails. */
const MOST_JOBS_TO_SKIP = 20;
/** After a refusal, the consumer asks again so much later, because an operator may have changed the queue. */
const REFUSED_MS = 60_000;
/** Half would waste fewer prepares, but would often end at the smallest size, which saves little. */
const SHARE_AFTER_TOO_LARGE = 3 / 4;

export class RoundSize {
  readonly #fits = new SizeThatFits(BRANCHES_PER_CALL);
  #averageMs: number | undefined;
  /** It begins at the limit, so that the first job decides. */
  #misses = MOST_MISSES;
  #shortagesInARow = 0;
  #jobsToSkip = 0;
  #sinceRefusal: Stopwatch | undefined;

  /** How many jobs the next round should have. Undefined if there should be none. */
  next(concurrency: number): number | undefined {
    const mostInTime = this.#mostInTime(concurrency);
    if (mostInTime < SMALLEST_SIZE || this.#misses > MOST_MISSES || this.#jobsToSkip > 0) return undefined;
    if (this.#sinceRefusal !== undefined && this.#sinceRefusal() < REFUSED_MS) return undefined;
    return Math.min(mostInTime, this.#fits.size);
  }

  /** `isMiss`: the job has failed, or has done more in Cairn than a part can. */
  noteJob({ ms, isMiss }: { readonly ms: number; readonly isMiss: boolean }): void {
    this.#averageMs = averageWith(this.#averageMs ?? ms, ms);
    this.#misses = averageWith(this.#misses, isMiss ? 1 : 0);
    if (this.#jobsToSkip > 0) this.#jobsToSkip--;
  }

  noteRound(count: number): void {
    this.#shortagesInARow = 0;
    this.#fits.hasFit(count);
  }

  /** The service has refused a round of so many jobs as too large. Returns whether the next one will be smaller. */
  shrinkBelow(count: number): boolean {
    this.#fits.limitTo(Math.max(Math.floor(count * SHARE_AFTER_TOO_LARGE), SMALLEST_SIZE));
    return count > SMALLEST_SIZE;
  }

  /** The queue had too few jobs for a round. Asking for one takes a longer search and rules out a refill, so it becomes rarer. */
  noteShortage(): void {
    this.#jobsToSkip = Math.min(this.#shortagesInARow++, MOST_JOBS_TO_SKIP);
  }

  noteFailedPrepare(): void {
    this.#jobsToSkip = MOST_JOBS_TO_SKIP;
  }

  noteRefusal(): void {
    this.#sinceRefusal = roundClock.start();
  }

  #mostInTime(concurrency: number): number {
    return this.#averageMs === undefined ? 0 : concurrency * Math.floor(PLANNED_MS / this.#averageMs);
  }
}

const averageWith = (average: number, value: number): number => average + (value - average) * WEIGHT_OF_JOB;
