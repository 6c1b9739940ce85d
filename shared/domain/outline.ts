/**
 * Jobs that can't run keep their positions among those that can, in any mix. So a process keeps an outline of a large backlog, with one
 * entry for each batch. A batch never changes its position, group or tenant, so the outline tells a search which batches may have a
 * message for it. The search reads only those and the partition's tail, and the usual rules decide each lease.
 *
 * | what could make the outline hide a message | why it doesn't                                                                        |
 * | ------------------------------------------ | ------------------------------------------------------------------------------------- |
 * | a delay, a lease or a time to live ends    | the entry has that time                                                               |
 * | a consumer settles or releases             | a running batch is watched: no search trusts a read of it that is 5 s old             |
 * | a call ends or deletes a delay early       | it marks the position in the delay index. An outline that has missed a mark is closed |
 * | an enqueue fills a gap                     | the gap is watched until it has settled (`horizon.ts`). A slower enqueue marks it     |
 * | that enqueue dies before its mark          | an audit reads each entry again from time to time                                     |
 *
 * All searches of the process share the outline. Their reads overlap and end in any order, so each read has a number.
 */
import { waitsUntil } from "./delay-index.ts";
import { gapLifeMs } from "./horizon.ts";
import { effectiveStateOf, hasExpired, type MessageBatch, type MessageState, takesTurns } from "./message-batch.ts";
import type { QueueSettings } from "./queue.ts";
import { limitedName } from "./tenant-spans.ts";

/** As often as a pick list is renewed. */
export const RECHECK_MS = 5_000;

const NEVER = Number.POSITIVE_INFINITY;

/** It stands for a batch, and for the empty positions between that and the entry before. */
export interface Entry {
  readonly position: number;
  readonly end: number;
  /** The batch's `messageIdBase`. */
  readonly id: string;
  readonly createdAtMs: number;
  readonly group: string | undefined;
  /** The entries of its group, in order. */
  line: Entry[] | undefined;
  /** By `limitedName`. */
  readonly tenant: string | undefined;
  /** It must stay in the order of the session that has sent it. */
  readonly hasSession: boolean;
  /** The number of reads that had begun when it was found. Only a later one can show that it is gone. */
  readonly foundAfter: number;
  /** A read with a lower number may be outdated. */
  validFrom: number;
  /** 0 if it is known to have changed since. */
  readAtMs: number;
  /** When the batch has a message or an expired one, unless it waits for its group or tenant. */
  dueAtMs: number;
  /** That time may be the end of a pause, after which the batch waits for its turn. */
  takesTurns: boolean;
  auditAtMs: number;
  /** `running`: a message is leased or held. `expired`: all messages have expired, so a search removes the batch. */
  state: "waiting" | "running" | "expired";
  /** `none`: the outline has seen a batch in each of the empty positions, so no enqueue can fill them. */
  gap: "none" | "settled" | "open";
}

/** A strong read, as it began. */
export interface Read {
  readonly number: number;
  readonly atMs: number;
  /** The number of marks before it. */
  readonly marks: number;
  /** The gaps before this position had settled. */
  readonly settledEnd: number;
}

/** Searches pass only over the entries that matter within this time. */
const NEAR_MS = 60_000;

export class Outline {
  /** By position. */
  readonly entries: Entry[] = [];
  readonly lines = new Map<string, Entry[]>();
  /** The entries that can change without a mark: running batches, and those behind an open gap. */
  readonly watched = new Set<Entry>();
  /** An upper estimate of its memory. */
  bytes = OUTLINE_BYTES;
  /** No new search uses it once it is `closed`. It is `wrong` if the store has lost writes. */
  status: "open" | "closed" | "wrong" = "open";
  /** No entry's audit is due before this time. */
  auditAtMs = NEVER;
  /** The last entry whose gap has settled. */
  lastSettled: Entry | undefined;
  upkeepAtMs = 0;
  readonly settings: QueueSettings;
  /** No position from the last entry up to here is a gap. */
  #seenEnd = 0;
  #reads = 0;
  #marks = 0;
  /** DynamoDB may show a mark before its batch, so each is applied once more. These are the times, by position. */
  readonly #repeats = new Map<number, number>();
  #near: Entry[] = [];
  #nearUntilMs = 0;
  #farAtMs = 0;

  constructor(settings: QueueSettings) {
    this.settings = settings;
  }

  /** The entries that may need a read before `farAtMs`, by position. */
  near(nowMs: number): readonly Entry[] {
    for (const [position, atMs] of this.#repeats) {
      if (atMs <= nowMs && this.#repeats.delete(position)) this.#applyMark(position);
    }
    if (this.#farAtMs <= nowMs) {
      this.#nearUntilMs = nowMs + NEAR_MS;
      this.#farAtMs = NEVER;
      this.#near = this.entries.filter((entry) => this.#sortIn(entry));
    }
    return this.#near;
  }

  get farAtMs(): number {
    return Math.min(this.#farAtMs, ...this.#repeats.values());
  }

  /** Of the first entry from this position on. */
  indexAt(position: number): number {
    return indexIn(this.entries, position);
  }

  entryAt(position: number): Entry | undefined {
    const entry = this.entries[this.indexAt(position)];
    return entry?.position === position ? entry : undefined;
  }

  has(entry: Entry): boolean {
    return this.entryAt(entry.position) === entry;
  }

  /** The end of the last entry before this position. */
  endBefore(position: number): number {
    return this.entries[this.indexAt(position) - 1]?.end ?? 0;
  }

  /** Call for each mark of the delay index. */
  mark(position: number, nowMs: number): void {
    this.#applyMark(position);
    this.#repeats.set(position, nowMs + RECHECK_MS);
  }

  /** Whether its times are safe to store for other processes. */
  isCertain({ readAtMs, position }: Entry): boolean {
    return readAtMs > 0 && !this.#repeats.has(position);
  }

  /** Makes the next search read the batch at this position. */
  outdate(position: number): void {
    const entry = this.entryAt(position);
    if (entry === undefined) return;
    entry.validFrom = this.#reads + 1;
    entry.readAtMs = 0;
    this.#file(entry);
  }

  /** Call before the request. */
  beginRead(atMs: number, settledEnd: number): Read {
    return { number: ++this.#reads, atMs, marks: this.#marks, settledEnd };
  }

  /** The read has found only these batches between the positions `from` and `to`. Returns each with its entry. */
  note(read: Read, from: number, to: number, batches: readonly MessageBatch[]): ReadonlyMap<Entry, MessageBatch> {
    const found = new Map(batches.map((batch) => [this.#entryOf(batch, read), batch]));
    for (const entry of this.entries.slice(this.indexAt(from), this.indexAt(to))) {
      if (!found.has(entry) && entry.foundAfter < read.number) this.#remove(entry);
    }
    for (const [entry, batch] of found) {
      if (entry.validFrom <= read.number) this.#update(entry, batch, read, from);
      this.#file(entry);
      if (entry.state === "expired") this.#file(nextOfGroup(entry));
    }
    return found;
  }

  #applyMark(position: number): void {
    this.#marks++;
    const entry = this.entries[this.indexAt(position)];
    if (entry === undefined) return;
    if (position < entry.position) entry.gap = "open";
    this.outdate(entry.position);
  }

  #update(entry: Entry, batch: MessageBatch, read: Read, from: number): void {
    entry.validFrom = read.number;
    entry.state = stateOf(batch, this.settings, read.atMs);
    entry.dueAtMs = dueAtMsOf(batch, this.settings, read.atMs);
    entry.takesTurns = entry.state === "waiting" && takesTurns(batch);
    const start = this.endBefore(entry.position);
    if (start === entry.position) entry.gap = "none";
    const isWhole = from <= start || entry.gap === "none";
    if (isWhole || entry.gap === "settled") entry.readAtMs = read.atMs;
    if (!isWhole) return;
    if (entry.gap === "open" && entry.position <= read.settledEnd) {
      entry.gap = "settled";
      if (entry.position > (this.lastSettled?.position ?? 0)) this.lastSettled = entry;
    }
    entry.auditAtMs = nextAuditMs(entry, read.atMs);
    this.auditAtMs = Math.min(this.auditAtMs, entry.auditAtMs);
  }

  #entryOf(batch: MessageBatch, read: Read): Entry {
    const { position } = batch.key;
    const index = this.indexAt(position);
    const next = this.entries[index];
    if (next?.position === position) {
      if (next.id !== batch.messageIdBase) this.status = "wrong";
      return next;
    }
    const line = batch.group === undefined ? undefined : this.lines.get(batch.group);
    const entry: Entry = {
      position,
      end: position + batch.states.length,
      id: batch.messageIdBase,
      createdAtMs: batch.createdAtMs,
      // The entries of a group share one string.
      group: line?.[0]?.group ?? batch.group,
      line,
      tenant: batch.tenantId === undefined ? undefined : limitedName(batch),
      hasSession: batch.senderId !== undefined,
      foundAfter: this.#reads,
      // A mark that has arrived during the read may be meant for this batch.
      validFrom: read.marks === this.#marks ? 0 : this.#reads + 1,
      readAtMs: 0,
      dueAtMs: 0,
      takesTurns: false,
      auditAtMs: NEVER,
      state: "waiting",
      gap: position === this.#seenEnd ? "none" : "open",
    };
    if (this.endBefore(position) > position || entry.end > (next?.position ?? NEVER)) this.status = "wrong";
    if (next === undefined) this.#seenEnd = entry.end;
    this.entries.splice(index, 0, entry);
    line?.splice(indexIn(line, position), 0, entry);
    if (entry.group !== undefined && line === undefined) {
      entry.line = [entry];
      this.lines.set(entry.group, entry.line);
    }
    this.bytes += bytesOf(entry);
    return entry;
  }

  /** The next entry takes over its gap. */
  #remove(entry: Entry): void {
    const { position, group, line, gap } = entry;
    const index = this.indexAt(position);
    this.bytes -= bytesOf(entry);
    this.entries.splice(index, 1);
    line?.splice(indexIn(line, position), 1);
    if (group !== undefined && line?.length === 0) this.lines.delete(group);
    this.#file(entry, false);
    this.#file(nextOfGroup(entry));
    if (gap === "none") return;
    const next = this.entries[index];
    if (next === undefined) {
      this.#seenEnd = this.endBefore(position);
      return;
    }
    next.auditAtMs = Math.min(next.auditAtMs, entry.auditAtMs);
    if (next.gap !== "open") next.gap = gap;
    if (gap === "settled") return;
    next.readAtMs = Math.min(next.readAtMs, entry.readAtMs);
    next.validFrom = Math.max(next.validFrom, entry.validFrom);
    this.#file(next);
  }

  /** Call after a change of the entry, or of the one before it in its group. */
  #file(entry: Entry | undefined, exists = true): void {
    if (entry === undefined) return;
    if (exists && isWatched(entry)) this.watched.add(entry);
    else this.watched.delete(entry);
    const at = indexIn(this.#near, entry.position);
    const isNear = exists && this.#sortIn(entry);
    if (isNear && this.#near[at] !== entry) this.#near.splice(at, 0, entry);
    if (!isNear && this.#near[at] === entry) this.#near.splice(at, 1);
  }

  /** True if the entry is near. Otherwise this notes when it must be sorted in again. */
  #sortIn(entry: Entry): boolean {
    if (checkAtMsOf(entry) < NEVER) return true;
    const before = entry.line?.[indexIn(entry.line, entry.position) - 1];
    if (before !== undefined && before.state !== "expired") return false;
    if (entry.dueAtMs < this.#nearUntilMs) return true;
    this.#farAtMs = Math.min(this.#farAtMs, entry.dueAtMs);
    return false;
  }
}

export const isWatched = ({ state, gap }: Entry): boolean => state === "running" || gap === "open";

/** A search that begins at this time or later must read the entry, whatever its batch waits for. */
export const checkAtMsOf = (entry: Entry): number =>
  entry.readAtMs === 0 || isWatched(entry) ? entry.readAtMs + RECHECK_MS : NEVER;

/** Whether only expired batches are before it in its group. */
export const isFirstOfGroup = (entry: Entry): boolean =>
  entry.line === undefined || entry.line.find((one) => one === entry || one.state !== "expired") === entry;

const nextOfGroup = ({ line, end }: Entry): Entry | undefined => line?.[indexIn(line, end)];

/** Of the first entry from this position on. */
export const indexIn = (sorted: readonly Entry[], position: number): number => {
  let low = 0;
  for (let high = sorted.length; low < high;) {
    const middle = (low + high) >>> 1;
    if ((sorted[middle] as Entry).position < position) low = middle + 1;
    else high = middle;
  }
  return low;
};

const stateOf = (batch: MessageBatch, settings: QueueSettings, nowMs: number): Entry["state"] => {
  const states = batch.states.map((_, index) => effectiveStateOf(batch, index, settings, nowMs, () => true));
  if (states.every((state) => state === "settled" || hasExpired(state))) return "expired";
  return batch.states.some(({ state }) => state === "leased" || state === "held") ? "running" : "waiting";
};

/** A running message counts as delayed until its lease ends. */
const dueAtMsOf = (batch: MessageBatch, settings: QueueSettings, nowMs: number): number => {
  const states = batch.states.map((one): MessageState => {
    if (one.state !== "leased" && one.state !== "held") return one;
    const visibleAtMs = one.state === "leased" ? one.lease.expiresAtMs : Number.MAX_SAFE_INTEGER;
    return { state: "available", deliveries: 0, visibleAtMs };
  });
  return waitsUntil({ ...batch, states }, settings, nowMs);
};

/** One audit reads so many entries. */
export const AUDITED_AT_ONCE = 250;

/** Without a gap, no known fault makes an entry wrong. Its audit mainly frees the memory of purged jobs. */
const GAPLESS_LIFE_MS = 3_600_000;

/** From 0.9 down to 0.6 of the entry's life, and the same for neighbours, so that the audits of a backlog are spread out and end in time. */
const nextAuditMs = ({ position, gap, createdAtMs }: Entry, readAtMs: number): number => {
  const lifeMs = Math.max(gapLifeMs(readAtMs - createdAtMs), gap === "none" ? GAPLESS_LIFE_MS : 0);
  return readAtMs + Math.floor(lifeMs * (0.9 - (Math.floor(position / 1_000) % 30) / 100));
};

// `npm run bench -- --backlogs` compares these estimates with the heap.
const OUTLINE_BYTES = 4_000;
const ENTRY_BYTES = 400;
const GROUP_BYTES = 200;

/** While the entry is in the outline. A group counts with its only entry. */
const bytesOf = ({ group, line }: Entry): number =>
  ENTRY_BYTES + (group !== undefined && line?.length === 1 ? GROUP_BYTES + 2 * group.length : 0);
