/**
 * Why the messages of a batch may not be delivered now. Each reason is a rule in `RULES`, at the end of this file. Receives, a group's
 * series, pick lists, the dispatcher and `cairn why` all ask these rules, so they agree. None of them tests a reason by its name: a
 * `Rule` declares who asks it, and the `Wait` that it returns says what follows from it.
 *
 * So a new reason is one more entry in `RULES`: see "Add a reason to wait" in `docs/internals/architecture.md`. A rule only reads.
 * If two consumers could both pass it in a race, `claim.ts` also needs a conditional write. A pause and a rate limit apply to a
 * whole queue, so `allowance.ts` checks them before any batch is read.
 */
import type { Properties } from "../../../domain/message.ts";
import {
  type BatchKey,
  type EffectiveState,
  type MessageBatch,
  messageStateAt,
} from "../../../domain/message-batch.ts";
import { grownTo, type Queue, shareOrder } from "../../../domain/queue.ts";
import type { Limited } from "../../../domain/tenant-spans.ts";
import { firstOfGroup, isOut } from "./groups.ts";
import type { Approach, Candidate, Seen } from "./seen.ts";
import { busyUntilMs } from "./tenant-slots.ts";

export interface Rule {
  /** Its name in the answer of `cairn why`. */
  readonly reason: string;
  /** Returns a wait if the rule holds the batch back. It may read through `Seen`. */
  readonly check: (candidate: Candidate, seen: Seen) => Wait | undefined | Promise<Wait | undefined>;
  /** Pick lists ask it, too. It may then read only the batches and the delay index, because they ask for each batch. */
  readonly isForLists?: true;
  /** If the first message of a series passes it, the others need no check. */
  readonly isForFirstOfSeries?: true;
  /** It keeps a group or a key in order. Instead of this reason, `cairn why` names the message that goes first. */
  readonly isAboutOrder?: true;
  /** What `cairn why` says besides the reason. Default: the end of the wait, if that is known. */
  readonly details?: (message: Properties, batch: MessageBatch, queue: Queue) => Details;
}

export interface Details {
  readonly untilMs?: number;
  /** Of the group, the key or the tenant. */
  readonly name?: string | undefined;
  readonly limit?: number | undefined;
}

export interface Wait {
  /** When the wait may end without any write. It is infinite if it can't, or if that depends on another batch's own wait. */
  readonly untilMs: number;
  /** The batch whose next change probably lets a message go, so that a waiting consumer can watch it. */
  readonly awaited?: MessageBatch | undefined;
  /** The earlier job of the key, if that is due. A search claims it in place of this one. */
  readonly dueFirst?: MessageBatch;
  /** Another batch of its group goes first, so a pick list neither has this one nor watches it. */
  readonly isBehindGroup?: true;
  /** It may end when a job of a tenant or a branch ends, so those wake a waiting consumer. */
  readonly endsWithCommit?: true;
  /** A tenant span may skip the batch: while its tenant is at its limit, or until the retry at `untilMs`. */
  readonly span?: "tenant" | "retry";
  /** Set by `whyUnlisted`. */
  readonly isKnownToLists?: true;
}

/** Undefined if the candidate's `dueIndexes` may be claimed. There may be none, because all of its messages have expired. */
export const whyWaiting = async (candidate: Candidate, seen: Seen): Promise<Wait | undefined> =>
  (await whyUnlisted(candidate, seen)) ??
  (dueIndexes(candidate).length === 0 ? undefined : firstWait((rule) => !rule.isForLists, candidate, seen));

/** The same for a pick list, which can't afford to read other records for each of its messages. */
export const whyUnlisted = async (candidate: Candidate, seen: Seen): Promise<Wait | undefined> => {
  const wait = await firstWait((rule) => rule.isForLists, candidate, seen);
  return wait && { ...wait, isKnownToLists: true };
};

/** The wait of the first rule that applies, among those that the caller asks. */
export const firstWait = async (
  isAsked: (rule: Rule) => boolean | undefined,
  candidate: Candidate,
  seen: Seen,
): Promise<Wait | undefined> => {
  for (const { check } of RULES.filter(isAsked)) {
    const wait = await check(candidate, seen);
    if (wait !== undefined) return wait;
  }
  return undefined;
};

/** Whether a pick list may be full of messages with this wait, so that a search must not rely on the list. */
export const misleadsLists = (wait: Wait | undefined): boolean =>
  wait !== undefined && !wait.isKnownToLists && !wait.isBehindGroup;

/** The messages that nothing in their own batch holds back. */
export const dueIndexes = (candidate: Candidate): readonly number[] =>
  nextIndexes(candidate).filter((index) => candidate.states[index] === "available");

/** In a group, only the first unsettled message can be next. */
const nextIndexes = ({ batch, states, only = [...states.keys()] }: Candidate): readonly number[] => {
  const first = firstOfGroup(batch, states);
  return first === undefined ? only : only.filter((index) => index === first);
};

type Check = Rule["check"];

const NEVER = Number.POSITIVE_INFINITY;

const FOR_GROUP: Wait = { untilMs: NEVER, isBehindGroup: true };

/** A slot of the tenant may get free at any moment. */
export const FOR_SLOT: Wait = { untilMs: 0, endsWithCommit: true, span: "tenant" };

/** The search has passed an earlier message of the group. This rule needs no states, so a caller can ask before it reads them. */
export const behindItsGroup = (
  { batch: { group }, listedGroups, isFirstOfKey }: Approach & Pick<Candidate, "batch">,
  { groups, areGroupsKnown }: Seen,
): Wait | undefined => {
  if (group === undefined || isFirstOfKey) return undefined;
  return groups.has(group) || listedGroups?.has(group) || !areGroupsKnown ? FOR_GROUP : undefined;
};

/** A consumer or a branch has the next message, and no other one is due. */
const leased: Check = (candidate) => {
  if (!waitsInState(candidate, isOut)) return undefined;
  const { batch } = candidate;
  return { untilMs: firstDueAtMs(candidate), awaited: batch.group === undefined ? undefined : batch };
};

/** The next message was sent with a delay or waits for its retry, and no other one is due. */
const delayed: Check = (candidate) =>
  waitsInState(candidate, (state) => state === "delayed") ? { untilMs: firstDueAtMs(candidate) } : undefined;

const waitsInState = (candidate: Candidate, isMeant: (state: EffectiveState | undefined) => boolean): boolean => {
  const states = nextIndexes(candidate).map((index) => candidate.states[index]);
  return !states.includes("available") && states.some(isMeant);
};

/** A held message returns only by a write. */
const firstDueAtMs = (candidate: Candidate): number =>
  Math.min(
    ...nextIndexes(candidate).map((index) => {
      const [state, stored] = [candidate.states[index], messageStateAt(candidate.batch, index)];
      if (state === "leased" && stored.state === "leased") return stored.lease.expiresAtMs;
      return state === "delayed" && stored.state === "available" ? stored.visibleAtMs : NEVER;
    }),
  );

/** An earlier message of the group is in a span of the delay index, so the search has not read it. */
const behindSkippedMessage: Check = async ({ batch }, { queue, readers }) => {
  if (batch.group === undefined) return undefined;
  const earlier = readers.filter(({ partition }) => shareOrder(queue, partition, batch.key));
  return (await Promise.all(earlier.map((reader) => reader.holdsBack(batch)))).includes(true) ? FOR_GROUP : undefined;
};

/** By the group's record, a consumer or a branch has another of its messages. */
const groupIsBusy: Check = async (candidate, seen) => {
  if (candidate.batch.group === undefined) return undefined;
  const gaps = candidate.isFirstOfKey ? undefined : seen.gapsIn(candidate.batch.key);
  const [group] = await Promise.all([seen.groupOf(candidate), gaps?.lookAhead(candidate.batch)]);
  const isBusy = group?.delivered.some(({ states, indexes }) => indexes.some((index) => isOut(states[index])));
  return (isBusy ?? true) ? FOR_GROUP : undefined;
};

/**
 * The job of a key that was delivered last goes first until it is settled, in whichever lane or partition it is. The exception is a
 * job that lies behind this one, since `behindItsGroup` lets that job wait for this one.
 */
const behindItsKey: Check = async (candidate, seen) => {
  const earlier = (await seen.groupOf(candidate))?.delivered.find(({ states, indexes }) =>
    indexes.some((index) => states[index] === "available" || states[index] === "delayed"),
  );
  if (earlier === undefined || liesBehind(seen.queue, earlier.batch.key, candidate.batch.key)) return undefined;
  if (dueIndexes(earlier).length > 0) return { untilMs: NEVER, dueFirst: earlier.batch };
  const untilMs = firstDueAtMs(earlier);
  seen.rememberRetry(candidate.batch, earlier.batch.key, untilMs);
  return { untilMs, span: "retry" };
};

/** Also true for the same batch. */
const liesBehind = (queue: Queue, one: BatchKey, other: BatchKey): boolean =>
  one.partition === other.partition
    ? one.position >= other.position
    : shareOrder(queue, one, other) && grownTo(one.partition) >= grownTo(other.partition);

/** `behindItsKey` has found a retry a moment ago. */
const behindKnownRetry: Check = ({ batch }, seen) => {
  const untilMs = seen.rememberedRetry(batch);
  return untilMs === undefined ? undefined : { untilMs, span: "retry" };
};

/** An earlier message of the group was stored after the search had passed its position. */
const behindLateMessage: Check = async ({ batch, isFirstOfKey }, seen) =>
  !isFirstOfKey && (await seen.gapsIn(batch.key)?.hideEarlier(batch)) ? FOR_GROUP : undefined;

/** The tenant has no free slot. */
export const tenantAtLimit = async ({ batch }: { readonly batch: Limited }, seen: Seen): Promise<Wait | undefined> => {
  const slots = await seen.tenants.slotsIfFull(batch);
  if (slots === undefined) return undefined;
  const awaited = slots.length === 1 ? slots[0]?.batch : undefined;
  return { ...FOR_SLOT, untilMs: Math.min(...slots.map(busyUntilMs)), awaited };
};

/** The same if the search has read the slots already. Then a flood of jobs with keys costs no read for each key. */
const knownTenantAtLimit: Check = (candidate, seen) =>
  seen.tenants.knows(candidate.batch) ? tenantAtLimit(candidate, seen) : undefined;

const OF_ORDER = { isAboutOrder: true, isForFirstOfSeries: true } as const;

const OF_TENANTS: Omit<Rule, "check"> = {
  reason: "tenant-limit",
  isForFirstOfSeries: true,
  details: ({ tenant }, batch, { settings }) => ({ name: tenant, limit: batch.maxPerTenant ?? settings.maxPerTenant }),
};

/** Those for lists are asked first. The slots come last, because consumers race for them, and an older read loses more often. */
export const RULES: readonly Rule[] = [
  { check: behindItsGroup, reason: "group", ...OF_ORDER, isForLists: true },
  { check: leased, reason: "lease", ...OF_ORDER, isForLists: true },
  { check: delayed, reason: "delay", ...OF_ORDER, isForLists: true },
  { check: behindSkippedMessage, reason: "group", ...OF_ORDER, isForLists: true },
  { check: knownTenantAtLimit, ...OF_TENANTS },
  { check: behindKnownRetry, reason: "key", ...OF_ORDER },
  { check: groupIsBusy, reason: "group", ...OF_ORDER },
  { check: behindItsKey, reason: "key", ...OF_ORDER },
  { check: behindLateMessage, reason: "group", ...OF_ORDER },
  { check: tenantAtLimit, ...OF_TENANTS },
];
