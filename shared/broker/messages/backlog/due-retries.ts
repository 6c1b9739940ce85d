/**
 * A retry keeps its position. If searches took it as soon as it was due, a few jobs that keep postponing themselves would starve all
 * later ones. Sorting by due time would mean reading the whole backlog, so a process serves a partition up to a time instead. A search
 * passes the retries that became due later. The time moves on when a search reaches a newer job or the partition's end, because all
 * earlier jobs have then had their turn. A process that knows no time for a partition begins with the present, and so passes nothing.
 */
import { type MessageBatch, type MessageState, takesTurns } from "../../../domain/message-batch.ts";
import type { PartitionRef } from "../../../domain/queue.ts";
import { batchPk } from "../../../records/keys.ts";
import type { Context } from "../../base/context.ts";
import { hintsOf } from "./hints.ts";

/** They fill any response, and the next search finds the others. */
const MOST_PASSED = 500;

export class DueRetries {
  /** The batches whose retries the current walk has passed, each with the time at which the first of them became due. */
  readonly passed = new Map<MessageBatch, number>();
  /** A retry has its turn if it was due by this time. */
  untilMs: number;
  #nextSearchMs: number;
  readonly #context: Context;
  readonly #pk: string;

  constructor(context: Context, partition: PartitionRef, beganAtMs: number) {
    this.#context = context;
    this.#pk = batchPk(partition);
    this.untilMs = hintsOf(context).servedUntil.get(this.#pk) ?? beganAtMs;
    this.#nextSearchMs = this.untilMs;
  }

  readonly #dueAtMs = (one: MessageState): number =>
    one.state === "available" && one.visibleAtMs <= this.#context.now() ? one.visibleAtMs : 0;

  /** Whether a retry of the batch is due, but must wait for its turn. */
  mustWait(batch: MessageBatch): boolean {
    return takesTurns(batch) && batch.states.some((one) => this.#dueAtMs(one) > this.untilMs);
  }

  /** Passes such retries, and returns the indexes of the other messages. */
  pass(batch: MessageBatch): readonly number[] {
    const times = batch.states.map(this.#dueAtMs);
    if (this.passed.size < MOST_PASSED) this.passed.set(batch, Math.min(...times.filter((ms) => ms > this.untilMs)));
    return times.flatMap((ms, index) => (ms > this.untilMs ? [] : index));
  }

  /**
   * Returns the passed batches that have their turn now, the one that was due first at the front. `hasLeftJobs`: earlier jobs have missed
   * their turn because of their tenant's limit, so the next search must still prefer them.
   */
  advanceTo(atMs: number, hasLeftJobs = false): readonly MessageBatch[] {
    this.untilMs = Math.max(this.untilMs, atMs);
    if (!hasLeftJobs) this.#nextSearchMs = this.untilMs;
    const due = [...this.passed].filter(([, ms]) => ms <= atMs).sort(([, a], [, b]) => a - b);
    for (const [batch] of due) this.passed.delete(batch);
    return due.map(([batch]) => batch);
  }

  /** Call at the end of a search. `isDrained`: it has left no job, so the next one need not pass any. */
  remember(isDrained: boolean): void {
    const { servedUntil } = hintsOf(this.#context);
    if (isDrained) servedUntil.delete(this.#pk);
    else servedUntil.set(this.#pk, Math.max(this.#nextSearchMs, servedUntil.get(this.#pk) ?? 0));
  }
}
