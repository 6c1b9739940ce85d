/**
 * An enqueue first allocates its positions, and then stores its batches. So a position without a batch, a gap, may still be filled
 * after a search has passed it. If the sender then sends the group's next message, the search could find that one without the first.
 *
 * The first message is stored before the next one is sent. So before a search leases a message of a group, it reads the gaps again,
 * unless they were read after the message was sent. A pick list keeps its gaps for the searches that begin at its end.
 *
 * Each consumed message leaves a gap, too, so a backlog may have thousands. A list then leaves out the settled ones, which only a
 * slow enqueue can fill. Such an enqueue gives the delay index a new id before it answers, and then searches read all positions.
 */
import type { MessageBatch } from "./message-batch.ts";
import { type Allocated, CLOCKS_DIFFER_MS, GAPS_SETTLE_MS } from "./quiet-list.ts";
import type { Positions } from "./tenant-spans.ts";

export interface Gaps {
  /** They cover the gaps, and may include batches. */
  readonly ranges: readonly Positions[];
  /** No gap was read before this time. */
  readonly readAtMs: number;
  /** Whether the ranges leave out settled gaps. */
  readonly omitsSettled: boolean;
  /** The id that the delay index had before the gaps were read. */
  readonly indexId: string | undefined;
  /** The ends of earlier lists, which show how old a gap is. The next batch can't show that, because its enqueue may have stalled. */
  readonly ends: readonly Allocated[];
}

/** The gaps up to the last of the batches that a query from `start` has found. */
export const gapsBetween = (start: number, batches: readonly MessageBatch[]): readonly Positions[] =>
  batches.flatMap(({ key: { position: to } }, i) => {
    const before = batches[i - 1];
    const from = before === undefined ? start : before.key.position + before.states.length;
    return from < to ? { from, to } : [];
  });

/** Whether a gap may have been filled after it was read, and before this message was sent. */
export const mayHideEarlier = ({ readAtMs }: Gaps, sentAtMs: number): boolean =>
  readAtMs <= sentAtMs + CLOCKS_DIFFER_MS;

/** Each range costs a query. */
const MAX_RANGES = 8;
const MAX_SETTLED = 2;

/** A query costs about as much as reading this many positions more. */
const QUERY_POSITIONS = 8;

/** The gaps before `end`, in few ranges. */
export const compactGaps = (gaps: Gaps, end: number): Gaps => {
  const clipped = gaps.ranges.filter(({ from }) => from < end).map(({ from, to }) => ({ from, to: Math.min(to, end) }));
  const all = joinRanges(clipped, 0);
  const settledEnd = settledEndOf(gaps);
  const young = all.filter(({ to }) => to > settledEnd);
  const hasManySettled = all.length - young.length > MAX_SETTLED;
  let ranges = joinRanges(hasManySettled ? young : all, QUERY_POSITIONS);
  for (let distance = QUERY_POSITIONS; ranges.length > MAX_RANGES; distance *= 2) ranges = joinRanges(ranges, distance);
  return { ...gaps, ranges, omitsSettled: gaps.omitsSettled || hasManySettled };
};

/** Together, these cover the time in which a gap settles. */
const MAX_ENDS = 6;
const ENDS_APART_MS = 4_000;

/** Adds the end of a new list, and removes the ends that are no longer needed. */
export const withEnd = (gaps: Gaps, next: Allocated): Gaps => {
  const settledEnd = settledEndOf(gaps);
  const ends = gaps.ends.filter(({ end }) => end >= settledEnd);
  const isNew = ends.every(({ end, atMs }) => end < next.end && atMs + ENDS_APART_MS <= next.atMs);
  return { ...gaps, ends: [...ends, ...(isNew ? [next] : [])].slice(0, MAX_ENDS) };
};

const settledEndOf = ({ ends, readAtMs }: Gaps): number =>
  Math.max(0, ...ends.filter(({ atMs }) => atMs + GAPS_SETTLE_MS <= readAtMs).map(({ end }) => end));

/** Joins the ranges that are at most this far apart. */
const joinRanges = (ranges: readonly Positions[], distance: number): readonly Positions[] => {
  const joined: { from: number; to: number }[] = [];
  for (const range of ranges.toSorted((a, b) => a.from - b.from)) {
    const last = joined.at(-1);
    if (last !== undefined && range.from <= last.to + distance) last.to = Math.max(last.to, range.to);
    else joined.push({ ...range });
  }
  return joined;
};
