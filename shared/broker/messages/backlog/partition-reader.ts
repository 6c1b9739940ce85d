import { MIN_WAIT_MS, openRanges, type Span, waitsUntil } from "../../../domain/delay-index.ts";
import { settledEndOf, settlesAtMs } from "../../../domain/horizon.ts";
import { type MessageBatch, startOf } from "../../../domain/message-batch.ts";
import type { PartitionRef, Queue } from "../../../domain/queue.ts";
import { ignoreUnavailable } from "../../../domain/refusal.ts";
import type { Positions } from "../../../domain/tenant-spans.ts";
import { readBatchOf } from "../../../records/batch.ts";
import { epochOf } from "../../../records/delay-index.ts";
import { batchKey, delayIndexKey } from "../../../records/keys.ts";
import type { Item } from "../../../records/write.ts";
import type { Context } from "../../base/context.ts";
import { mapConcurrently } from "../../base/lists.ts";
import { awaitTurn, LARGE_PAGE } from "../../base/turns.ts";
import { type BatchRange, batchPages, batchQuery } from "../batches/batches.ts";
import { DueRetries } from "./due-retries.ts";
import { hintsOf } from "./hints.ts";
import { IndexBuilder } from "./index-builder.ts";
import { readInTurn } from "./reads.ts";
import { containGroup } from "./span-groups.ts";
import type { FoundWaits, TenantIndex } from "./tenant-index.ts";

export interface BatchPage {
  readonly batches: readonly MessageBatch[];
  /** The positions in which the query has found no batch. */
  readonly gaps: readonly Positions[];
  /** Where to read on. Undefined at the end of the partition. */
  readonly next: number | undefined;
}

/** The batches that a second look at gaps has found, and the reader whose spans it has left out. */
export interface Look {
  readonly batches: readonly MessageBatch[];
  readonly reader?: PartitionReader;
}

/** What a search knows from outside the partition, so that an outline can skip more. */
export interface KnownWaits {
  isTenantFull(limitedName: string): Promise<boolean>;
  /** Whether a partition from before a growth has a message of the group. */
  isGroupEarlier(group: string, reader: PartitionReader): boolean;
}

/** A search stores what it has learnt after so many delayed batches, so that a conflict or a crash loses no more. */
const SAVE_EVERY = 1_000;

export const PAGE_BATCHES = 500;

export const ONLY_DELAYS: FoundWaits = { isAtLimit: () => false, retryAtMs: () => undefined };

/**
 * Reads the batches of a partition for one search. Skips those that the delay index covers, and notes other delayed ones for
 * `updateIndex`. Rules: `shared/domain/delay-index.ts`. `outlines/reader.ts` skips more, and overrides what follows from that.
 */
export class PartitionReader {
  readonly queue: Queue;
  readonly partition: PartitionRef;
  readonly beganAtMs: number;
  /** The index's epoch when the search began. It changes after a slow enqueue, and if a delay is ended or deleted before its time. */
  readonly indexId: string | undefined;
  /** It needs no pick list to get past waiting batches. */
  readonly hasOutline: boolean = false;
  readonly retries: DueRetries;
  readonly #context: Context;
  /** By position: whether each batch that the search has read in vain is running. */
  readonly #waiting = new Map<number, boolean>();
  #builder: IndexBuilder;
  /** Another call has written the index since the builder has read it. */
  #hasLostRace = false;
  // These three describe all spans that the search may have skipped, in any version of the index.
  #withGroups: readonly Span[] = [];
  #skipsGaps = false;
  #skipsUntilMs = Number.POSITIVE_INFINITY;
  #dueAtMs = Number.POSITIVE_INFINITY;

  /** `index` and `beganAtMs` must be from before the first batch was read. */
  constructor(
    context: Context,
    queue: Queue,
    partition: PartitionRef,
    index: Item | undefined,
    beganAtMs = context.now(),
  ) {
    this.#context = context;
    this.queue = queue;
    this.partition = partition;
    this.beganAtMs = beganAtMs;
    this.indexId = epochOf(index);
    this.retries = new DueRetries(context, partition, beganAtMs);
    this.#builder = new IndexBuilder(context, queue.settings, partition, index, beganAtMs);
    this.#rememberSpans();
  }

  get tenants(): TenantIndex {
    return this.#builder.tenants;
  }

  get #spans(): readonly Span[] {
    return this.#builder.spans;
  }

  get spansWithGroups(): readonly Span[] {
    return this.#withGroups;
  }

  /** Whether it may have skipped a position that a slow enqueue can fill. */
  get skipsGaps(): boolean {
    return this.#skipsGaps;
  }

  get readsSnapshots(): boolean {
    return this.#context.hasSnapshots === true;
  }

  /** No gap that it has skipped was read before this time, unless it is settled. */
  get gapsReadAtMs(): number {
    return this.beganAtMs;
  }

  /** Until then, what it has skipped can have no message unless one of its reads changes. */
  get restsUntilMs(): number {
    return this.dueAtMs;
  }

  /** Whether the search should try the other partitions, and then begin again. */
  get mustYield(): boolean {
    return false;
  }

  /** Call for each batch that the search has read, and that must wait. */
  noteWaiting(batch: MessageBatch): void {
    const { key, states, senderId } = batch;
    const nowMs = this.#context.now();
    const isRunning = states.some(({ state }) => state === "leased" || state === "held");
    const isYoung = states.some((_, index) => (startOf(batch, index, nowMs)?.atMs ?? 0) + MIN_WAIT_MS > nowMs);
    // A pick list gets a search past the leases of a crowd, and past those of sessions, at a lower price than an outline.
    if (!isYoung && !(isRunning && senderId !== undefined)) this.#waiting.set(key.position, isRunning);
  }

  /** Call at the end of a search. The partition may earn an outline by it. */
  reportWaste(): void {
    const { wakeUps, now } = this.#context;
    const running = [...this.#waiting.values()].filter(Boolean).length;
    const sizes = [
      ...this.#spans.map(({ batches }) => batches),
      ...this.tenants.spans.map(({ from, to }) => to - from),
    ];
    const indexed = sizes.reduce((sum, size) => sum + size, 0);
    const waste = { inVain: this.#waiting.size, running, indexed, isFunction: wakeUps === undefined };
    hintsOf(this.#context).outlines.noteSearch(this.partition, waste, now());
  }

  /** Looks for what slow enqueues have stored in settled gaps since the index had this epoch. Undefined if there is nothing. */
  async lookInSettled(indexId: string | undefined, range: Positions): Promise<Look | undefined> {
    const current = await this.reload();
    return current.indexId === indexId ? undefined : current.lookIn([range]);
  }

  async lookIn(ranges: readonly Positions[]): Promise<Look> {
    return { batches: await this.batchesIn(ranges), ...(!this.hasOutline && { reader: this }) };
  }

  /** Like `holdsBack` for a later partition, as far as that is known without a read. */
  hasGroup(_group: string): boolean {
    return false;
  }

  /** A reader with the index as it is now. */
  async reload(): Promise<PartitionReader> {
    return new PartitionReader(this.#context, this.queue, this.partition, await this.#loadIndex());
  }

  /** No skipped message is available before this time. */
  get skipsUntilMs(): number {
    return this.#skipsUntilMs;
  }

  /** From this time on, another search could add more of the gaps before `end` to the index. */
  settlesAtMs(end = Number.POSITIVE_INFINITY): number {
    const { horizon } = this.#builder;
    return settledEndOf(horizon, this.beganAtMs) < end
      ? settlesAtMs(horizon, this.beganAtMs)
      : Number.POSITIVE_INFINITY;
  }

  /** When the first delay ends that this reader has seen or skipped, or when more gaps settle. */
  get dueAtMs(): number {
    const ofTenants = this.tenants.spans.map(({ untilMs }) => untilMs);
    return Math.min(this.#dueAtMs, this.skipsUntilMs, this.settlesAtMs(), ...ofTenants);
  }

  /** How many of these positions, which must be sorted, are in spans of delays. */
  countSkipped(positions: readonly number[]): number {
    const spans = this.#spans.values();
    let span = spans.next().value;
    return positions.filter((position) => {
      while (span !== undefined && span.to <= position) span = spans.next().value;
      return span !== undefined && span.from <= position;
    }).length;
  }

  /** The first position from this one on that is in no span of delays. */
  afterDelays(position: number): number {
    const [range] = openRanges(this.#spans, position);
    return range?.from ?? position;
  }

  /** Makes one query. */
  async read(position: number, limit: number, _known?: KnownWaits): Promise<BatchPage> {
    const [range = { from: position }] = openRanges(this.#spans, position);
    const progress = limit < LARGE_PAGE ? 0 : this.#builder.notedBatches;
    const { items, next } = await readInTurn(this.#context, progress, async () => {
      const page = await this.#context.store.query(batchQuery(this.partition, { ...range, limit }));
      await awaitTurn(this.#context, page.items.length);
      return page;
    });
    return this.pageOf(items, range.from, next !== undefined, range.to);
  }

  /** Reads all batches of these ranges that are in no span of delays. It notes nothing for the index. */
  async batchesIn(ranges: readonly Positions[]): Promise<readonly MessageBatch[]> {
    const open = ranges.flatMap(({ from: start, to: end }) =>
      [...openRanges(this.#spans, start)]
        .filter(({ from }) => from < end)
        .map(({ from, to = end }) => ({ from, to: Math.min(to, end - 1) })),
    );
    return (await mapConcurrently(open, (range) => this.#readRange(range))).flat();
  }

  /** Reads batches by their keys, and leaves out those that are gone. */
  async batchesAt(positions: readonly number[]): Promise<readonly MessageBatch[]> {
    const items = await this.#context.store.readAll(
      positions.map((position) => batchKey({ ...this.partition, position })),
    );
    return items.flatMap((item) => (item === undefined ? [] : this.#batchOf(item)));
  }

  async #readRange(range: BatchRange): Promise<readonly MessageBatch[]> {
    const batches: MessageBatch[] = [];
    for await (const page of batchPages(this.#context, this.partition, { ...range, limit: PAGE_BATCHES })) {
      batches.push(...page);
      await awaitTurn(this.#context, page.length);
    }
    return batches;
  }

  /** For the result of a strong query of the positions `from` to `to`. */
  pageOf(items: readonly Item[], from: number, hasMore: boolean, to?: number): BatchPage {
    const batches: MessageBatch[] = [];
    const gaps: Positions[] = [];
    let end = from;
    for (const item of items) {
      const batch = this.#batchOf(item);
      const { position } = batch.key;
      if (!this.#builder.covers(position)) {
        batches.push(batch);
        this.#builder.noteBatch(batch, end);
      }
      if (end < position) gaps.push({ from: end, to: position });
      end = position + batch.states.length;
    }
    const readEnd = hasMore ? end : (to ?? Number.POSITIVE_INFINITY) + 1;
    if (end < readEnd) gaps.push({ from: end, to: readEnd });
    for (const gap of gaps) this.#builder.noteGap(gap);
    if (hasMore || to === undefined) return { batches, gaps, next: hasMore ? end : undefined };
    return { batches, gaps, next: to + 1 };
  }

  /** Whether a skipped message is before this batch in its group. Earlier partitions of a group are searched first. */
  async holdsBack({ group, key }: MessageBatch): Promise<boolean> {
    const before = this.#withGroups.filter(
      ({ from }) => key.partition !== this.partition.partition || from < key.position,
    );
    return group !== undefined && containGroup(this.#context, this.partition, before, group);
  }

  /** Whether the partition still has only delayed messages, or none. Costs less than a search, and may be out of date. */
  async isIdle(): Promise<boolean> {
    const { store, now, wakeUps } = this.#context;
    if (this.skipsUntilMs <= now()) return false;
    // A search reads such a backlog only in its turn, and adds it to the index. See `backlog-reads.ts`.
    if (wakeUps !== undefined && this.#builder.notedBatches >= LARGE_PAGE) return false;
    for (const range of openRanges(this.#spans)) {
      const query = batchQuery(this.partition, { ...range, limit: this.#builder.notedBatches + 1 });
      const { items, next } = await store.query({ ...query, consistency: "eventual" });
      const isDue = (item: Item) => waitsUntil(this.#batchOf(item), this.queue.settings, now()) === 0;
      if (next !== undefined || items.some(isDue)) return false;
    }
    return true;
  }

  /** Stores what the search has learnt, if that is worth a write. False if another call was first, or the table is busy. */
  async updateIndex(waits?: FoundWaits): Promise<boolean> {
    this.#hasLostRace ||= !(await this.#builder.store(waits).catch(ignoreUnavailable));
    this.#rememberSpans();
    return !this.#hasLostRace;
  }

  /**
   * Call between the pages of a walk. Now and then, it updates the index and goes on with the newest one. So searches that read the
   * same backlog share the work, and they use a horizon that has settled since they began.
   */
  async saveProgress(waits = ONLY_DELAYS): Promise<void> {
    if (this.#builder.notedBatches < SAVE_EVERY) return;
    this.#hasLostRace = !this.#builder.rebase(await this.#loadIndex());
    await this.updateIndex(waits);
    const index = await this.#loadIndex();
    this.#builder = new IndexBuilder(this.#context, this.queue.settings, this.partition, index, this.#context.now());
    this.#hasLostRace = false;
    this.#rememberSpans();
  }

  #loadIndex(): Promise<Item | undefined> {
    return this.#context.store.read(delayIndexKey(this.partition));
  }

  #rememberSpans(): void {
    const ends = new Map(this.#spans.map(({ from, to }) => [from, to]));
    const uncovered = this.#withGroups.filter(({ from, to }) => (ends.get(from) ?? from) < to);
    this.#withGroups = [...uncovered, ...this.#spans.filter(({ groupsId }) => groupsId !== undefined)];
    const hasHorizon = this.#builder.horizon.length > 0;
    for (const span of this.#spans) {
      this.#skipsGaps ||= hasHorizon && span.to - span.from > span.batches;
      this.#skipsUntilMs = Math.min(this.#skipsUntilMs, span.untilMs);
    }
  }

  #batchOf(item: Item): MessageBatch {
    const [batch, nowMs] = [readBatchOf(this.partition, item), this.#context.now()];
    for (const message of batch.states) {
      const isDelayed = message.state === "available" && message.visibleAtMs > nowMs;
      if (isDelayed) this.#dueAtMs = Math.min(this.#dueAtMs, message.visibleAtMs);
    }
    return batch;
  }
}
