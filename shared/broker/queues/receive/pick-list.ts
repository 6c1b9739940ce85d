/** Creates the list of available messages that many consumers share. Rules: `shared/domain/pick-list.ts`. */
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import {
  type EffectiveState,
  type MessageBatch,
  settleMessages,
  unsettledCount,
} from "../../../domain/message-batch.ts";
import {
  hasPassedMany,
  isForgotten,
  isOld,
  isOutdated,
  MANY_PASSED,
  type Pick,
  type PickList,
} from "../../../domain/pick-list.ts";
import type { PartitionRef, Queue } from "../../../domain/queue.ts";
import { batchPk, delayIndexSk, partitionName, pickListKey, pickListSk } from "../../../records/keys.ts";
import { countTurns, encodePicks, firstTurn, readPickList } from "../../../records/pick-list.ts";
import type { Item } from "../../../records/write.ts";
import type { Context } from "../../core/context.ts";
import { selectAllExpired, updateBatch } from "../../core/dead-letters.ts";
import { type BatchPage, PartitionReader } from "../../core/partition-reader.ts";
import { refreshBatches } from "../../transactions/resolve.ts";
import { firstOfGroup } from "./groups.ts";
import { GroupSet, groupsBefore, keepGroups } from "./listed-groups.ts";
import { indexesToList, quietEndOf, renewIfQuiet, storePickList, Waits } from "./quiet-list.ts";

/** The beginning of a partition: its list, if consumers share one, and the oldest batches. */
export interface Front extends BatchPage {
  readonly list: PickList | undefined;
  readonly reader: PartitionReader;
}

/** One read unit covers them. */
export const MIN_FIRST_BATCHES = 4;

/** So many messages in those batches are enough for most calls. */
const LARGE_FRONT = 200;

export const readFront = async (
  context: Context,
  queue: Queue,
  partition: PartitionRef,
  limit: number,
): Promise<Front> => {
  const [pk, { withShortFront }] = [batchPk(partition), context.queues];
  const wanted = withShortFront.has(pk) ? MIN_FIRST_BATCHES : limit;
  const { items, next } = await context.store.query({ pk, from: delayIndexSk, limit: wanted + 1 });
  const [index, list] = [delayIndexSk, pickListSk].map((sk) => items.find((item) => item.sk === sk));
  const reader = new PartitionReader(context, queue, partition, index);
  const batches = items.filter((item) => item !== index && item !== list);
  const current = currentList(context, list);
  const page = reader.pageOf(batches, 0, next !== undefined);
  // With a list, the search has little use for the oldest batches. Of large ones, it needs few.
  const fewest = page.batches.slice(0, MIN_FIRST_BATCHES);
  if (current !== undefined || fewest.reduce((sum, { states }) => sum + states.length, 0) >= LARGE_FRONT)
    withShortFront.add(pk);
  else withShortFront.delete(pk);
  return { list: current, reader, ...page };
};

export const loadPickList = async (context: Context, partition: PartitionRef): Promise<PickList | undefined> =>
  currentList(context, await context.store.read(pickListKey(partition)));

const currentList = ({ now }: Context, item: Item | undefined): PickList | undefined => {
  const list = item && readPickList(item);
  return list === undefined || isForgotten(list, now()) ? undefined : list;
};

/** Takes the next `messages` of the list, which no other caller gets. `isLast`: this call was the first to reach its end. */
export const takePicks = async (context: Context, list: PickList, messages: number) => {
  const { length } = list.picks;
  if (length === 0) return { picks: [], isLast: false };
  const first = await takeTurns(context, list.id, messages);
  return { picks: list.picks.slice(first, first + messages), isLast: first <= length && first + messages > length };
};

const takeTurns = async (context: Context, name: string, turns: number): Promise<number> => {
  const counted = await context.store.incrementCounter(countTurns(name, turns, context.now()));
  if (counted === undefined) throw new Error("a turn has no condition");
  return firstTurn(counted, turns);
};

/** One caller replaces an outdated list. Until it has, the others continue with the old one. */
export const refreshPickList = async (
  context: Context,
  reader: PartitionReader,
  list: PickList,
  isUsedUp = false,
): Promise<PickList> =>
  isOutdated(list, isUsedUp, context.now()) && (await isElected(context, list.id))
    ? ((await renewIfQuiet(context, reader, list)) ?? createPickList(context, reader, list, false))
    : list;

/** True for one caller in each second: if it stops halfway, another one takes over. */
const isElected = async (context: Context, name: string): Promise<boolean> =>
  (await takeTurns(context, `${name}#${Math.floor(context.now() / 1000)}`, 1)) === 0;

const WAITS_MS = [50, 50, 50, 100, 200, 400, 800];

/** If many callers need a list at once, one in ten tries to create it. The others only try after this many waits. */
const FIRST_CANDIDATES = 0.1;
const PATIENT_WAITS = 2;

/**
 * The list that follows `old`. The caller that reaches the end of a list creates the next one. If there was no list or an empty
 * one, one of the callers creates it. Returns undefined if that takes too long.
 */
export const nextPickList = async (
  context: Context,
  reader: PartitionReader,
  old: PickList | undefined,
): Promise<PickList | undefined> => {
  for (const [attempt, ms] of WAITS_MS.entries()) {
    await sleep(ms * Math.random());
    const list = await loadPickList(context, reader.partition);
    if (list !== undefined && list.id !== old?.id) return list;
    const isCandidate = attempt === PATIENT_WAITS || (attempt === 0 && Math.random() < FIRST_CANDIDATES);
    const isMissing = old === undefined || old.picks.length === 0;
    if (isMissing && isCandidate && (await isElected(context, old?.id ?? partitionName(reader.partition)))) {
      return createPickList(context, reader, old);
    }
  }
  return undefined;
};

/** Messages of one list, and the length of its text: every acquire reads it. */
const MAX_PICKS = 1_000;
const MAX_TEXT = 600;

/** Fewer messages are not worth a list. */
const MIN_PICKS = 10;

/** With fewer leased messages, consumers don't compete any more. */
const FEW_LEASED = 4;

/** `isCrowded`: other callers use the old list at the moment. */
export const createPickList = async (
  context: Context,
  reader: PartitionReader,
  old: PickList | undefined,
  isCrowded = true,
): Promise<PickList> => {
  const nowMs = context.now();
  // Messages that are still on the old list need not be searched for again.
  const left = old === undefined ? [] : old.picks.slice(await takeTurns(context, old.id, 0));
  const current = old !== undefined && !isOutdated(old, left.length === 0, nowMs) ? old : undefined;
  const earlier = current !== undefined && hasPassedMany(current) ? await groupsBefore(context, current) : undefined;
  const isBehind = current !== undefined && earlier !== undefined;
  const start = isBehind ? current : { end: 0, passed: 0, readAtMs: nowMs };
  const isRescan = !isCrowded && !isBehind;
  const quietEnd = isRescan ? quietEndOf(old) : Number.POSITIVE_INFINITY;
  const found = await findAvailable(context, reader, start, earlier ?? new GroupSet(), { until: left[0], quietEnd });
  await reader.updateIndex();
  // In a crowd, other callers are about to lease the messages that they took from the old list.
  const isInUse = isCrowded && old !== undefined && old.returned.length === 0 && !isOld(old, nowMs);
  const taken = new Set(isInUse ? old.picks.map(nameOf) : []);
  const rest = found.isCut ? [] : left.filter((pick) => pick.batch >= found.end);
  const picks = [...found.picks.filter((pick) => !taken.has(nameOf(pick))), ...rest];
  const ofRest = old === undefined || rest.length === 0 ? new GroupSet() : await groupsBefore(context, old);
  if (ofRest !== undefined) found.groups.addAll(ofRest);
  const before = isBehind || rest.length > 0 ? old?.digests : undefined;
  const headsEnd = Math.max(found.headsEnd, before?.headsEnd ?? 0);
  const isAnyGroupUnknown = reader.skipsGroups || ofRest === undefined;
  const isCrowdOver = !isCrowded && old !== undefined && isOld(old, nowMs) && found.leased < FEW_LEASED;
  // Without a list, a search begins at the oldest message, which costs little here.
  const isNeeded = found.passed >= MANY_PASSED || (!isCrowdOver && picks.length >= (old === undefined ? MIN_PICKS : 1));
  const list = {
    id: randomBytes(6).toString("base64url"),
    picks: isNeeded ? picks : [],
    end: rest.length > 0 ? Math.max(found.end, old?.end ?? 0) : found.end,
    isCut: isNeeded && (found.isCut || (rest.length > 0 && old?.isCut === true)),
    // Forgotten at once: if the crowd is still there, it makes another list when consumers meet.
    readAtMs: isCrowdOver && picks.length >= MIN_PICKS ? 0 : start.readAtMs,
    // Messages that other callers are about to lease are like leased ones: the next search begins behind them.
    returned: isBehind ? current.returned : [],
    passed: taken.size > 0 && picks.length === 0 ? Math.max(found.passed, MANY_PASSED) : found.passed,
    ...(!isAnyGroupUnknown && (await keepGroups(context, found.groups, { passed: found.passed, headsEnd, before }))),
  };
  return storePickList(context, reader, list, { waits: found.waits, old, isRescan });
};

interface Found {
  readonly picks: Pick[];
  /** Groups of the messages up to `end`. */
  readonly groups: GroupSet;
  readonly waits: Waits;
  /** See `StoredDigests`. */
  headsEnd: number;
  end: number;
  passed: number;
  leased: number;
  /** There may be more after `end`. */
  isCut: boolean;
}

interface SearchEnd {
  /** The search stops behind this batch. */
  readonly until: Pick | undefined;
  /** It stops here if it has found nothing. */
  readonly quietEnd: number;
}

/** Searches from the end of a list, or from the oldest message. */
const findAvailable = async (
  context: Context,
  reader: PartitionReader,
  { end, passed }: { readonly end: number; readonly passed: number },
  groups: GroupSet,
  { until, quietEnd }: SearchEnd,
): Promise<Found> => {
  const waits = new Waits(context, reader);
  const found: Found = { picks: [], groups, waits, headsEnd: 0, end, passed, leased: 0, isCut: false };
  const heads = new Map<string, number>();
  const limit = until === undefined ? 500 : 100;
  for (let next: number | undefined = end; next !== undefined; ) {
    const page: BatchPage = await reader.read(next, limit);
    next = page.next;
    for (const { batch, states } of await refreshBatches(context, reader.queue, page.batches)) {
      const { group, key } = batch;
      if (key.position >= quietEnd && waits.areFew(found)) return found;
      const isBlocked = group !== undefined && (found.groups.has(group) || (await reader.holdsBack(batch)));
      const first = firstOfGroup(batch, states);
      found.end = key.position + states.length;
      if (first === -1 && !isBlocked && (await removeExpired(context, reader, batch, states))) continue;
      const available = isBlocked ? [] : indexesToList(batch, states);
      if (!isBlocked) waits.note(batch);
      if (available.length === 0) found.passed++;
      if (group !== undefined) {
        if (!groups.has(group)) heads.set(group, key.position);
        const head = heads.get(group);
        const isFollowed = head !== undefined && (head < key.position || unsettledCount(batch) > 1);
        if (isFollowed) found.headsEnd = Math.max(found.headsEnd, head + 1);
        groups.add(group);
      }
      found.leased += states.filter((state) => state === "leased").length;
      found.picks.push(...available.map((index) => ({ batch: key.position, index })));
    }
    found.isCut =
      found.picks.length >= MAX_PICKS ||
      encodePicks(found.picks).length >= MAX_TEXT ||
      (next !== undefined && context.now() >= context.stopAtMs);
    if (found.isCut || (until !== undefined && until.batch < found.end)) break;
  }
  return found;
};

const nameOf = ({ batch, index }: Pick): string => `${batch} ${index}`;

/** A group may pass a batch only when it is gone: by a slower clock, its messages have not expired. Returns whether it is. */
const removeExpired = async (
  context: Context,
  { queue }: PartitionReader,
  batch: MessageBatch,
  states: readonly EffectiveState[],
): Promise<boolean> => {
  if (context.now() >= context.stopAtMs) return false;
  const { settled, dead, dropped } = selectAllExpired(states);
  const result = await updateBatch(context, queue, batch, settleMessages(batch, settled), dead, { dropped });
  return result.done || (result.found === undefined && result.changedQueue === undefined);
};
