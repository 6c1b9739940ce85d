/**
 * A purge or a redrive may need several calls, and must not touch the messages that arrive in between. Positions only grow, so the
 * first call notes where each partition ends, and callers pass that to the next call as a cursor. A partition that the queue gets
 * later has only later messages, and is in no extent.
 */
import { ALL_PARTITIONS } from "./limits.ts";
import type { BatchKey } from "./message-batch.ts";

/** The batches of a partition that begin at `from` or later, and before `end`. */
export type PositionRange = readonly [partition: number, from: number, end: number];

export interface Extent {
  /** Of the queue. */
  readonly generation: string;
  /** In the order of the work. Empty if the caller names the messages itself. */
  readonly ranges: readonly PositionRange[];
}

/** What is left when the work has arrived at this batch. */
export const extentFrom = ({ generation, ranges }: Extent, next: BatchKey): Extent => {
  const [first, ...later] = ranges.slice(
    Math.max(
      0,
      ranges.findIndex(([partition]) => partition === next.partition),
    ),
  );
  return { generation, ranges: first === undefined ? [] : [[first[0], next.position, first[2]], ...later] };
};

export const extentText = ({ generation, ranges }: Extent): string =>
  [generation, ...ranges.map((range) => range.join("-"))].join(".");

/** Undefined if the text is not an extent. */
export const parseExtent = (text: string): Extent | undefined => {
  const [generation = "", ...ranges] = text.split(".");
  const isValid = /^[\w-]{1,32}$/.test(generation) && ranges.every((one) => /^\d{1,5}(-\d{1,15}){2}$/.test(one));
  if (!isValid || ranges.length > ALL_PARTITIONS) return undefined;
  return { generation, ranges: ranges.map((one) => one.split("-").map(Number) as [number, number, number]) };
};
