/**
 * The gaps that one walk through a partition has passed, including those of the pick list on which it relies. Before a message of a
 * group is leased or listed, this looks in them for an earlier message of that group. One look serves all batches that the walk had
 * found before it. Rules: `shared/domain/gaps.ts`.
 */
import { compactGaps, type Gaps, mayHideEarlier, withEnd } from "../../../domain/gaps.ts";
import type { MessageBatch } from "../../../domain/message-batch.ts";
import type { PickList } from "../../../domain/pick-list.ts";
import type { Allocated } from "../../../domain/quiet-list.ts";
import type { BatchPage, PartitionReader } from "../../core/partition-reader.ts";
import { headOf } from "./listed-groups.ts";

type Page = Pick<BatchPage, "batches" | "gaps">;

export class PassedGaps {
  readonly reader: PartitionReader;
  /** Those of the partitions that the lane had before it grew, in which the earlier message may be, too. */
  readonly #earlier: readonly PassedGaps[];
  #gaps: Gaps;
  #list: PickList | undefined;
  #jumpedTo = 0;
  /** The positions of the batches that the walk has met, and to which the other rules apply. */
  readonly #met = new Set<number>();
  /** All positions before it are known to be allocated. */
  #end = 0;
  /** What the last look has found here and in the earlier partitions. It serves the batches before `#lookedEnd`. */
  readonly #looks = new Map<PassedGaps, Promise<readonly MessageBatch[]>>();
  #lookedEnd = 0;

  /** `latest`: the partition's list, which knows how old the positions are. */
  constructor(reader: PartitionReader, latest: PickList | undefined, earlier: readonly PassedGaps[], nowMs: number) {
    this.reader = reader;
    this.#earlier = earlier;
    const ends = [...(latest?.gaps.ends ?? [])];
    // A quiet list keeps its gaps for minutes, so all of them should count as settled.
    const allocated = latest?.allocated;
    if (allocated !== undefined && !ends.some(({ end }) => end === allocated.end)) ends.push(allocated);
    this.#gaps = { ranges: [], readAtMs: nowMs, omitsSettled: false, indexId: reader.indexId, ends };
  }

  /** Call if the walk takes the list's picks, or doesn't read all positions before its end. */
  relyOn(list: PickList): void {
    const readAtMs = Math.min(list.gaps.readAtMs, this.#gaps.readAtMs);
    this.#gaps = { ...list.gaps, readAtMs, ranges: [...list.gaps.ranges, ...this.#gaps.ranges] };
    this.#list = list;
    this.#end = Math.max(this.#end, list.end);
  }

  /** Call if the walk begins in the middle of its groups. */
  jumpTo(position: number): void {
    this.#jumpedTo = position;
  }

  /** For the few oldest batches. They come from one short query, so a look would only repeat it. */
  noteFront(page: Page): void {
    this.#gaps = { ...this.#gaps, readAtMs: this.reader.beganAtMs };
    this.note(page);
    this.#lookedEnd = this.#end;
    this.#looks.set(this, Promise.resolve([]));
  }

  note(page: Page): void {
    for (const { key } of page.batches) this.#met.add(key.position);
    this.noteAhead(page);
  }

  /** For a page that only a series has read. */
  noteAhead({ batches, gaps }: Page): void {
    this.#gaps = { ...this.#gaps, ranges: [...this.#gaps.ranges, ...gaps] };
    this.#end = Math.max(this.#end, ...batches.map(({ key }) => key.position + 1));
  }

  /** Whether the walk has missed an earlier message of the batch's group. `series`: the batches that are leased before it. */
  async hideEarlier(batch: MessageBatch, series: readonly MessageBatch[] = []): Promise<boolean> {
    const { group, key, tenantId } = batch;
    // A tenant's message has no group but its key, and the record of that group keeps the key's jobs in order.
    if (group === undefined || tenantId !== undefined) return false;
    const taken = [...series, batch].map((one) => one.key.position);
    const isKnown = (position: number): boolean =>
      taken.includes(position) || (position < Math.min(...taken) && this.#met.has(position));
    const isMissed = ({ key: { partition, position } }: MessageBatch): boolean =>
      partition !== key.partition || (position < key.position && !isKnown(position));
    const found = await Promise.all([...this.#looksFor(batch), series.length === 0 ? this.#readJumped(group) : []]);
    return found.flat().some((one) => one.group === group && isMissed(one));
  }

  /** The gaps that a new list keeps. */
  forList(allocated: Allocated): Gaps {
    // The search may have replaced the index, which succeeds only if no slow enqueue has come since the search began.
    const { indexId } = this.#list === undefined ? this.reader : this.#gaps;
    return withEnd(compactGaps({ ...this.#gaps, indexId }, allocated.end), allocated);
  }

  #looksFor({ key: { position }, createdAtMs }: MessageBatch): readonly Promise<readonly MessageBatch[]>[] {
    if (position >= this.#lookedEnd) {
      this.#looks.clear();
      this.#lookedEnd = this.#end;
    }
    // The maker of the list has looked for its picks, but only in this partition.
    const isPick = this.#list?.picks.some((pick) => pick.batch === position) === true;
    const doubtful = [...this.#earlier, ...(isPick ? [] : [this])].filter((one) =>
      mayHideEarlier(one.#gaps, createdAtMs),
    );
    return doubtful.map((one) => {
      const look = this.#looks.get(one) ?? one.#readGaps(one === this ? this.#end : Number.MAX_SAFE_INTEGER);
      this.#looks.set(one, look);
      return look;
    });
  }

  async #readGaps(end: number): Promise<readonly MessageBatch[]> {
    const { ranges, omitsSettled, indexId } = compactGaps(this.#gaps, end);
    const [found, currentId] = await Promise.all([
      this.reader.batchesIn(ranges),
      omitsSettled ? this.reader.loadIndexId() : indexId,
    ]);
    return currentId === indexId ? found : this.reader.batchesIn([{ from: 0, to: end }]);
  }

  /** A slow enqueue may have stored a message before the one that was delivered last. If the list has seen it, it is in no gap. */
  #readJumped(group: string): Promise<readonly MessageBatch[]> {
    return this.reader.batchesIn([{ from: headOf(this.#list, group), to: this.#jumpedTo }]);
  }
}
