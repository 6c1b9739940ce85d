/**
 * A position without a batch, a gap, is settled once only a slow enqueue can still fill it. The next batch can't show that, because
 * its time is from before its allocation, and its enqueue may have stalled. So searches record a horizon: a few ends of the partition,
 * each with the time at which it was seen. Pick lists and the delay index each keep one.
 */
import { type Allocated, GAPS_SETTLE_MS, MAX_QUIET_MS } from "./quiet-list.ts";

export type Horizon = readonly Allocated[];

/** The gaps before this position are settled, if they were read after `readAtMs`. */
export const settledEndOf = (horizon: Horizon, readAtMs: number): number =>
  lastEndOf(horizon.filter(({ atMs }) => atMs + GAPS_SETTLE_MS <= readAtMs));

export const lastEndOf = (horizon: Horizon): number => Math.max(0, ...horizon.map(({ end }) => end));

/** When more gaps will be settled than for a read at this time. May be infinite. */
export const settlesAtMs = (horizon: Horizon, readAtMs: number): number =>
  Math.min(...horizon.map(({ atMs }) => atMs + GAPS_SETTLE_MS).filter((atMs) => atMs > readAtMs));

/** Together, these cover the time in which a gap settles. */
const MAX_ENDS = 6;
const ENDS_APART_MS = 4_000;

export const mayAddEnd = (horizon: Horizon, nowMs: number): boolean =>
  horizon.every(({ atMs }) => atMs + ENDS_APART_MS <= nowMs);

/** Adds an end, and removes those that no read after `readAtMs` needs. */
export const withEnd = (horizon: Horizon, next: Allocated, readAtMs: number): Horizon => {
  const settledEnd = settledEndOf(horizon, readAtMs);
  const ends = horizon.filter(({ end }) => end >= settledEnd);
  const isNew = lastEndOf(ends) < next.end && mayAddEnd(ends, next.atMs);
  return [...ends, ...(isNew ? [next] : [])].slice(0, MAX_ENDS);
};

/** How long a span may skip a settled gap of about this age, in case the slow enqueue dies before it has removed that span. */
export const gapLifeMs = (ageMs: number): number => Math.max(MAX_QUIET_MS, ageMs);
