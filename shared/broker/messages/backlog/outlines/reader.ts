import { settledEndOf } from "../../../../domain/horizon.ts";
import { WAITING_BATCHES_PER_STEP } from "../../../../domain/limits.ts";
import type { MessageBatch } from "../../../../domain/message-batch.ts";
import {
  checkAtMsOf,
  type Entry,
  indexIn,
  isFirstOfGroup,
  isWatched,
  type Outline,
  RECHECK_MS,
} from "../../../../domain/outline.ts";
import { MANY_PASSED } from "../../../../domain/pick-list.ts";
import type { PartitionRef, Queue } from "../../../../domain/queue.ts";
import { ignoreUnavailable } from "../../../../domain/refusal.ts";
import type { Positions } from "../../../../domain/tenant-spans.ts";
import { hasMarks, marksSince, readHorizon, readMarkLog, readSpans } from "../../../../records/delay-index.ts";
import { delayIndexKey } from "../../../../records/keys.ts";
import type { Item } from "../../../../records/write.ts";
import type { Context } from "../../../base/context.ts";
import { forEachConcurrently } from "../../../base/lists.ts";
import { LARGE_PAGE } from "../../../base/turns.ts";
import { hintsOf } from "../hints.ts";
import { IndexBuilder } from "../index-builder.ts";
import {
  type BatchPage,
  type KnownWaits,
  type Look,
  ONLY_DELAYS,
  PAGE_BATCHES,
  PartitionReader,
} from "../partition-reader.ts";
import { readInTurn } from "../reads.ts";
import { OutlineReads } from "./reads.ts";
import { countSkipped, nextUpkeepMs, noteDelays, noteTenants, takeAudits } from "./upkeep.ts";

/** `known`: the outline that the partition had before `index` was read. Undefined if the search must do without one. */
export const openOutlineReader = async (
  context: Context,
  queue: Queue,
  partition: PartitionRef,
  { index: read, beganAtMs, known }: { index: Item | undefined; beganAtMs: number; known: Outline | undefined },
): Promise<PartitionReader | undefined> => {
  const { outlines } = hintsOf(context);
  let index = read;
  if (known === undefined) {
    if (!outlines.isEarned(partition)) return undefined;
    index = await new IndexBuilder(context, queue.settings, partition, read, beganAtMs)
      .beginLog()
      .catch((error) => void ignoreUnavailable(error));
    const log = readMarkLog(index);
    if (log === undefined) return undefined;
    outlines.open(partition, queue.settings, log, context.now());
  }
  const outline = outlines.follow(partition, queue.settings, readMarkLog(index), context.now());
  return outline && new OutlineReader(context, queue, partition, index, beganAtMs, outline);
};

const NEVER = Number.POSITIVE_INFINITY;

/** Up to so many watched entries, a search checks them all. Of more, it checks some that hold back their group, some others, and the newest gaps. */
const CHECKED = { all: 32, heads: 16, others: 4, gaps: 4 };

interface Plan {
  readonly wanted: Entry[];
  readonly gaps: Positions[];
  /** It covers the entries before this position. */
  end: number;
  /** When the first of those that it skips needs a read. */
  skipsUntilMs: number;
  /** The same, but only for the ends of delays and leases. */
  dueAtMs: number;
  skipsWatched: boolean;
}

class OutlineReader extends PartitionReader {
  override readonly hasOutline = true;
  readonly #context: Context;
  readonly #outline: Outline;
  readonly #index: Item | undefined;
  readonly #sizeAtFirst: number;
  #known: KnownWaits | undefined;
  /** Whether each tenant is at its limit, by `limitedName`. */
  readonly #atLimit = new Map<string, boolean>();
  /** For each group, how many of its entries have turned out to be gone. */
  readonly #gone = new Map<Entry["line"], number>();
  #isAudited = false;

  // These describe the current walk.
  #checked: ReadonlySet<Entry> = new Set();
  /** They hold back no group here, because the walk has met them, and so removes them or stops at them. */
  readonly #expired = new Set<Entry>();
  #plans: Omit<Plan, "wanted" | "gaps">[] = [];

  constructor(
    context: Context,
    queue: Queue,
    partition: PartitionRef,
    index: Item | undefined,
    beganAtMs: number,
    outline: Outline,
  ) {
    // It skips no span, because the outline needs all batches.
    super(context, queue, partition, { id: index?.id }, beganAtMs);
    this.#context = context;
    this.#outline = outline;
    this.#index = index;
    this.#sizeAtFirst = outline.entries.length;
  }

  override get skipsGaps(): boolean {
    return true;
  }

  override get gapsReadAtMs(): number {
    return this.beganAtMs - RECHECK_MS;
  }

  override get skipsUntilMs(): number {
    const { auditAtMs, farAtMs } = this.#outline;
    // Only an overdue audit keeps a dispatcher awake.
    const ofAudit = auditAtMs <= this.beganAtMs ? auditAtMs : NEVER;
    return Math.min(ofAudit, farAtMs, ...this.#plans.map((plan) => plan.skipsUntilMs));
  }

  override get dueAtMs(): number {
    const { auditAtMs, farAtMs } = this.#outline;
    const ofUpkeep = nextUpkeepMs(this.#outline, readSpans(this.#index), this.beganAtMs);
    return Math.min(super.dueAtMs, ofUpkeep, auditAtMs, farAtMs, ...this.#plans.map((plan) => plan.dueAtMs));
  }

  override get restsUntilMs(): number {
    // While a gap is open, searches must go on until it has settled.
    return this.#outline.watched.size > 0 || this.#plans.some((plan) => plan.skipsWatched) ? 0 : this.dueAtMs;
  }

  override get mustYield(): boolean {
    const isFlood = this.#outline.entries.length - this.#sizeAtFirst >= WAITING_BATCHES_PER_STEP;
    const isLate = this.#context.now() >= this.#context.stopAtMs;
    return (isFlood && this.queue.settings.tenants === true) || isLate || this.#outline.status !== "open";
  }

  override countSkipped(positions: readonly number[]): number {
    return positions.length;
  }

  /** A search costs no more than this check would. */
  override async isIdle(): Promise<boolean> {
    return false;
  }

  /** For the positions that the search has not walked, the maker of its pick list has answered this. */
  override async holdsBack({ group, key }: MessageBatch): Promise<boolean> {
    const walkedEnd = this.#plans.at(-1)?.end ?? 0;
    if (group === undefined || walkedEnd === 0) return false;
    const end = Math.min(walkedEnd, key.partition === this.partition.partition ? key.position : NEVER);
    return this.#outline.status === "wrong" || this.#startOfGroup(group) < end;
  }

  override hasGroup(group: string): boolean {
    return this.#startOfGroup(group) < NEVER;
  }

  /** The log says where slow enqueues have stored their batches, so a cancel during the search costs no read of the whole backlog. */
  override async lookInSettled(indexId: string | undefined, range: Positions): Promise<Look | undefined> {
    if (indexId !== this.indexId) return super.lookInSettled(indexId, range);
    const index = await this.#context.store.read(delayIndexKey(this.partition));
    const marks = marksSince(readMarkLog(this.#index), readMarkLog(index));
    if (marks === undefined) return super.lookInSettled(indexId, range);
    return marks.length === 0 ? undefined : { batches: await this.batchesAt([...new Set(marks)]) };
  }

  override async saveProgress(): Promise<void> {}

  override async updateIndex(): Promise<boolean> {
    const outline = this.#outline;
    const nowMs = this.#context.now();
    const isTime = outline.upkeepAtMs <= nowMs;
    if (outline.status !== "open" || !(isTime || hasMarks(this.#index))) return true;
    const builder = new IndexBuilder(this.#context, this.queue.settings, this.partition, this.#index, this.beganAtMs);
    if (isTime) this.#keepUp(builder, nowMs);
    const gapsEnd = [...outline.watched].reduce(
      (end, { gap, position }) => Math.max(end, gap === "open" ? position : 0),
      0,
    );
    await builder.store(ONLY_DELAYS, gapsEnd).catch(ignoreUnavailable);
    return true;
  }

  #keepUp(builder: IndexBuilder, nowMs: number): void {
    const outline = this.#outline;
    const { outlines } = hintsOf(this.#context);
    outline.upkeepAtMs = nowMs + (noteDelays(outline, builder, nowMs) ? RECHECK_MS : RECHECK_MS / 20);
    const full = [...this.#atLimit].flatMap(([tenant, isFull]) => (isFull ? tenant : []));
    noteTenants(outline, builder, new Set(full), this.partition.partition);
    const running = [...outline.watched].filter(({ state }) => state === "running");
    if (running.filter(runsInSession).length > MANY_PASSED) outlines.evict(outline, nowMs);
    // A search that has stopped early doesn't know what the others wait for.
    if (this.#plans.at(-1)?.end !== NEVER || this.#known === undefined) return;
    const skipped = countSkipped(
      outline,
      nowMs,
      (entry) => entry.takesTurns || entry.tenant !== undefined || this.#waitsElsewhereUntil(entry, nowMs) > nowMs,
    );
    if (!outlines.isWorthKeeping(skipped, running.length)) outlines.close(outline, nowMs);
  }

  override async read(position: number, limit: number, known?: KnownWaits): Promise<BatchPage> {
    const outline = this.#outline;
    if (position === 0) this.#beginWalk(known);
    // The search may have taken a tenant's last slot on the page before. Asking again costs no read.
    for (const [tenant, isFull] of this.#atLimit) if (!isFull) this.#atLimit.delete(tenant);
    const reads = this.#newReads();
    let end = NEVER;
    let tail: Positions | undefined;
    for (let round = 0; outline.status === "open";) {
      const plan = this.#plan(position, Math.min(end, tail?.to ?? NEVER), limit, reads);
      const unread = plan.wanted.filter((entry) => !reads.found.has(entry) || checkAtMsOf(entry) <= this.beganAtMs);
      const tenants = this.#unknownTenantsOf(unread);
      if (known !== undefined && tenants.length > 0) {
        await forEachConcurrently(tenants, async (name) => this.#atLimit.set(name, await known.isTenantFull(name)));
        continue;
      }
      if (plan.end !== tail?.to) end = plan.end;
      // No entry stands for the positions behind the last one, so the search must read those itself.
      const tailFrom = outline.endBefore(NEVER);
      const needsTail = tailFrom < plan.end && (tail === undefined || tailFrom < tail.from);
      if (unread.length === 0 && !needsTail) return this.#pageOf(plan, reads, tailFrom);
      const covered = await this.#readEntries(reads, unread, needsTail ? limit : 0, round++);
      if (covered !== undefined) tail = { from: covered.from, to: Math.max(covered.to, position) };
    }
    return super.read(position, limit);
  }

  #beginWalk(known: KnownWaits | undefined): void {
    this.#known = known;
    this.#plans = [];
    this.#atLimit.clear();
    this.#expired.clear();
    this.#checked = toCheck(this.#outline);
  }

  #plan(position: number, end: number, limit: number, { found }: OutlineReads): Plan {
    const nowMs = this.#context.now();
    const near = this.#outline.near(nowMs);
    const { passed, untilMs } = this.retries;
    const plan: Plan = { wanted: [], gaps: [], end, skipsUntilMs: NEVER, dueAtMs: NEVER, skipsWatched: false };
    for (let at = indexIn(near, position), left = limit; at < near.length; at++) {
      const entry = near[at] as Entry;
      if (entry.position >= plan.end) break;
      if (entry.gap === "open") plan.gaps.push({ from: this.#outline.endBefore(entry.position), to: entry.position });
      // The search needs only the first retries that it passes, in case it finds nothing else.
      const isPassed = entry.takesTurns && passed.size > 0 && entry.dueAtMs > untilMs && entry.dueAtMs <= nowMs;
      const mayRun = isFirstOfGroup(entry) && !isPassed;
      const dueAtMs = mayRun ? Math.max(entry.dueAtMs, this.#waitsElsewhereUntil(entry, nowMs)) : NEVER;
      if (dueAtMs > nowMs) plan.dueAtMs = Math.min(plan.dueAtMs, dueAtMs);
      const isChecked = isWatched(entry) && (this.#checked.has(entry) || found.has(entry) || runsInSession(entry));
      if (dueAtMs <= nowMs || isChecked || checkAtMsOf(entry) <= this.beganAtMs) {
        plan.wanted.push(entry);
        if ((dueAtMs <= nowMs && --left === 0) || plan.wanted.length === PAGE_BATCHES) plan.end = entry.end;
        continue;
      }
      plan.skipsUntilMs = Math.min(plan.skipsUntilMs, dueAtMs, checkAtMsOf(entry));
      plan.skipsWatched ||= isWatched(entry);
    }
    return plan;
  }

  /** Until when it waits for its tenant, for its key's retry, or for its group in an earlier partition. */
  #waitsElsewhereUntil({ tenant, group, id, state }: Entry, nowMs: number): number {
    if (state === "expired") return 0;
    if (tenant !== undefined && this.#atLimit.get(tenant)) return NEVER;
    if (group === undefined) return 0;
    return this.#known?.isGroupEarlier(group, this) ? NEVER : hintsOf(this.#context).behindRetryUntil(id, nowMs);
  }

  #unknownTenantsOf(entries: readonly Entry[]): readonly string[] {
    const due = entries.filter(({ dueAtMs }) => dueAtMs <= this.#context.now());
    return [...new Set(due.flatMap(({ tenant }) => (tenant === undefined || this.#atLimit.has(tenant) ? [] : tenant)))];
  }

  async #readEntries(
    reads: OutlineReads,
    unread: readonly Entry[],
    limit: number,
    round: number,
  ): Promise<Positions | undefined> {
    const outline = this.#outline;
    const audits = this.#isAudited ? [] : takeAudits(outline, this.#context.now());
    this.#isAudited = true;
    // Other processes may have finished many jobs of a group, so each round reads twice as far ahead in it.
    const ahead = unread.flatMap(({ line, position }) =>
      line?.[0]?.position === position ? line.slice(1, Math.min(this.#gone.get(line) ?? 0, LARGE_PAGE)) : [],
    );
    const entries = [...unread, ...ahead];
    const added = outline.entries.length - this.#sizeAtFirst;
    const isBuilding = limit > 0 && added >= LARGE_PAGE;
    const tail = isBuilding ? Math.min(Math.max(added, limit), PAGE_BATCHES) : limit;
    const extras = { tail, audits, spare: Math.min(round ** 2, LARGE_PAGE) };
    const covered = await readInTurn(this.#context, isBuilding ? outline.entries.length : 0, () =>
      reads.read(entries, extras),
    );
    for (const { line } of entries.filter((entry) => !outline.has(entry)))
      this.#gone.set(line, (this.#gone.get(line) ?? 0) + 1);
    return covered;
  }

  #pageOf({ wanted, gaps, ...plan }: Plan, { found }: OutlineReads, tailFrom: number): BatchPage {
    this.#plans.push(plan);
    const first = wanted.filter(isFirstOfGroup);
    for (const entry of first) if (entry.state === "expired") this.#expired.add(entry);
    return {
      batches: first.flatMap((entry) => found.get(entry) ?? []),
      gaps: tailFrom < plan.end ? [...gaps, { from: tailFrom, to: plan.end }] : gaps,
      next: plan.end === NEVER ? undefined : plan.end,
    };
  }

  #newReads(): OutlineReads {
    const settledEnd = settledEndOf(readHorizon(this.#index), this.beganAtMs);
    return new OutlineReads(this.#context, this.partition, this.#outline, () =>
      this.#outline.beginRead(Math.max(this.#context.now(), this.beganAtMs), settledEnd),
    );
  }

  #startOfGroup(group: string): number {
    return this.#outline.lines.get(group)?.find((entry) => !this.#expired.has(entry))?.position ?? NEVER;
  }
}

/** If such a batch is released, it must go before its session's later ones, so each search reads it. */
const runsInSession = ({ state, hasSession }: Entry): boolean => state === "running" && hasSession;

/** The watched entries that a search reads before it must. They take turns. */
const toCheck = ({ watched }: Outline): ReadonlySet<Entry> => {
  if (watched.size <= CHECKED.all) return new Set(watched);
  const {
    heads = [],
    others = [],
    gaps = [],
  } = Object.groupBy(watched, ({ state, line = [] }) => {
    if (state !== "running") return "gaps";
    return line.length > 1 ? "heads" : "others";
  });
  const oldest = (entries: Entry[], count: number): Entry[] =>
    entries.sort((a, b) => a.validFrom - b.validFrom).slice(0, count);
  const newest = gaps.sort((a, b) => b.position - a.position).slice(0, CHECKED.gaps);
  return new Set([...oldest(heads, CHECKED.heads), ...oldest(others, CHECKED.others), ...newest]);
};
