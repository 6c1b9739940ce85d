import type { BatchKey } from "../../../domain/message-batch.ts";
import type { Context } from "../../base/context.ts";
import { Outlines } from "./outlines/outlines.ts";

/** What a process has learnt about its backlogs. */
export class Hints {
  /** The groups in spans of delayed messages and of pick lists, by the id of their record, which never changes. */
  readonly spanGroups = new Map<string, Buffer>();
  /** Partitions of which the last search needed only the first few batches. */
  readonly withShortFront = new Set<string>();
  /** Until when searches may assume that a job still waits for its key's retry, by the `messageIdBase` of its batch. */
  readonly behindRetries = new Map<string, { untilMs: number; readonly retry: BatchKey }>();
  /** The time up to which each busy partition is served. See `due-retries.ts`. */
  readonly servedUntil = new Map<string, number>();
  readonly outlines: Outlines;

  constructor(outlines = new Outlines()) {
    this.outlines = outlines;
  }

  /** Until when a job is remembered to wait for its key's retry. The outline of that retry can extend this without a read. */
  behindRetryUntil(messageIdBase: string, nowMs: number): number {
    const known = this.behindRetries.get(messageIdBase);
    if (known?.untilMs && known.untilMs <= nowMs) known.untilMs = this.outlines.retryWaitsUntil(known.retry, nowMs);
    return known?.untilMs ?? 0;
  }
}

export const hintsOf = ({ memory }: Pick<Context, "memory">): Hints => memory.of(Hints);
