import type { Delivered, Delivery } from "../../../domain/delivery.ts";
import { mustBeAlone } from "../../../domain/failure.ts";
import { groupOf, type Message } from "../../../domain/message.ts";
import {
  type BatchKey,
  type Lease,
  leaseMessages,
  type MessageBatch,
  messageStateAt,
  settleMessages,
  sizeOf,
  undoLease,
} from "../../../domain/message-batch.ts";
import { type Queue, wireSequence } from "../../../domain/queue.ts";
import { ignoreUnavailable } from "../../../domain/refusal.ts";
import type { SessionRef } from "../../../domain/session.ts";
import type { Xid } from "../../../domain/xid.ts";
import { readBatch } from "../../../records/batch.ts";
import { batchKey } from "../../../records/keys.ts";
import { deliveredBytes } from "../../core/batches.ts";
import type { Context } from "../../core/context.ts";
import { type MessagesToSettle, selectAllExpired, updateBatch } from "../../core/dead-letters.ts";
import { forEachConcurrently } from "../../core/lists.ts";
import type { PartitionReader } from "../../core/partition-reader.ts";
import { loadMessages } from "../../core/payloads.ts";
import type { SettleCounter } from "../../core/write-batch.ts";
import { refreshBatches } from "../../transactions/resolve.ts";
import type { Selected } from "../settle/select-messages.ts";
import { settleDeliveries } from "../settle/settle.ts";
import type { Allowance } from "./allowance.ts";
import { type Claim, claimGroup, type FreeGroup, firstOfGroup, inspectGroup } from "./groups.ts";
import type { GroupSet } from "./listed-groups.ts";
import type { RunFinder } from "./runs.ts";
import type { TenantLimits } from "./tenant-limits.ts";

export interface Acquire {
  readonly queue: string;
  readonly maxMessages: number;
  readonly waitSeconds: number;
  /** The longest run that the caller can handle. The queue's setting limits it, too. Default: 1. */
  readonly maxPerGroup?: number | undefined;
  /** Undefined: the queue's setting. */
  readonly leaseSeconds?: number | undefined;
  /** With `none`, messages are removed when they are delivered. */
  readonly settle: "explicit" | "none";
  readonly session: SessionRef | undefined;
  readonly xid: Xid | undefined;
  /** The caller releases messages when their process ends, so a last delivery is alone after a release, too. */
  readonly releasesAfterCrash?: boolean;
  /** What the response contains beside the messages. */
  readonly reservedBytes?: number | undefined;
}

export interface AcquireProgress {
  queue: Queue;
  readonly call: Acquire;
  readonly token: string;
  readonly allowance: Allowance;
  readonly tenants: TenantLimits;
  readonly leased: LeasedMessages[];
  messagesLeft: number;
  bytesLeft: number;
  /** The next available message does not fit into the response, or may not share it. */
  isFull: boolean;
  /** Groups that have an earlier message on the queue. */
  readonly groups: GroupSet;
  /** False if a partition was not searched to its end. A group may continue in another one after the queue has grown. */
  areGroupsKnown: boolean;
  /** Of the partitions that were searched so far. */
  readonly readers: PartitionReader[];
  /** The first batch in which a consumer or a branch has the current message of a group. */
  busyGroup?: MessageBatch;
  readonly runs: RunFinder;
}

interface LeasedMessages {
  readonly batch: MessageBatch;
  readonly indexes: readonly number[];
  /** Undefined if the messages were removed on delivery. */
  readonly lease: Lease | undefined;
  /** Loaded early if they had to be measured or were removed. */
  readonly messages: ReadonlyMap<number, Message> | undefined;
  readonly isAlone: boolean;
}

export const isDone = ({ messagesLeft, isFull }: AcquireProgress): boolean => messagesLeft <= 0 || isFull;

export const leasedCount = ({ call, messagesLeft }: AcquireProgress): number => call.maxMessages - messagesLeft;

/** The most messages of one group that the call gets. */
export const runLength = ({ call, queue }: AcquireProgress): number =>
  call.settle === "none" ? 1 : Math.min(call.maxPerGroup ?? 1, queue.settings.maxPerGroup ?? 1);

interface LeaseOptions {
  readonly only?: readonly number[];
  readonly attempts?: number;
  /** The search began here, and does not know which groups have earlier messages. */
  readonly from?: number;
  /** A run leaves room for so many messages, which the call has taken from a list. */
  readonly reserved?: number;
}

/** After this many conflicts with other consumers, the call skips the rest of the batch. */
const MAX_ATTEMPTS = 50;

/**
 * Leases the available messages of a batch, or the given ones among them, and removes its expired ones. Returns false if another
 * consumer has changed the batch first.
 */
export const leaseFromBatch = async (
  context: Context,
  progress: AcquireProgress,
  first: MessageBatch,
  counter: SettleCounter,
  { attempts = MAX_ATTEMPTS, ...options }: LeaseOptions = {},
): Promise<boolean> => {
  if (progress.isFull) return true;
  if (first.group !== undefined) {
    const { groups, areGroupsKnown } = progress;
    if (groups.has(first.group) || !areGroupsKnown) return true;
  }
  let batch: MessageBatch | undefined = first;
  for (let round = 0, rounds = attempts; batch !== undefined && round < rounds; round++) {
    const found: BatchInspection | undefined = await inspectBatch(context, progress, batch, options);
    if (found === undefined) return round === 0;
    const hasWork = found.claimable.length + found.expired.settled.length > 0;
    const next: MessageBatch | "done" | undefined = hasWork
      ? await tryLease(context, progress, found, counter)
      : "done";
    if (next === "done") {
      progress.isFull = found.isFull;
      return round === 0;
    }
    // Only the rest of the run has changed, so no other consumer was faster.
    if (found.later.length > 0 && next?.version === found.batch.version) rounds = Math.min(rounds + 1, MAX_ATTEMPTS);
    batch = next;
  }
  // Its messages may have expired only by this clock.
  if (batch?.group !== undefined) progress.groups.add(batch.group);
  return false;
};

interface BatchInspection extends FittingMessages {
  readonly batch: MessageBatch;
  /** Claimed with the lease of a message that has a group. */
  readonly group: FreeGroup | undefined;
  /** The rest of the run, in other batches. */
  readonly later: readonly Selected[];
  readonly expired: MessagesToSettle;
  readonly isAlone: boolean;
}

interface FittingMessages {
  readonly claimable: readonly number[];
  /** Undefined unless they had to be measured. */
  readonly messages: ReadonlyMap<number, Message> | undefined;
  /** The next available message does not fit into the response. */
  readonly isFull: boolean;
}

/** Undefined if the batch was deleted since it was read. */
const inspectBatch = async (
  context: Context,
  progress: AcquireProgress,
  read: MessageBatch,
  { only = [...read.states.keys()], from = 0, reserved = 0 }: LeaseOptions,
): Promise<BatchInspection | undefined> => {
  const { queue } = progress;
  const [current] = await refreshBatches(context, queue, [read]);
  if (current === undefined) return undefined;
  const { batch, states } = current;
  const first = firstOfGroup(batch, states);
  if (batch.group !== undefined && first !== -1) progress.groups.add(batch.group);
  const due = only.filter((index) => states[index] === "available" && index === (first ?? index));
  const available = await progress.tenants.permit(batch, due.slice(0, progress.messagesLeft), progress.token);
  if (first !== undefined && (states[first] === "leased" || states[first] === "held")) progress.busyGroup ??= batch;
  const name = available.length > 0 ? batch.group : undefined;
  const mustWait = name !== undefined && (await followsDelayed(progress, batch));
  const group = mustWait ? "busy" : name === undefined ? name : await inspectGroup(context, queue, name, current, from);
  if (group === "busy") progress.tenants.giveBack(batch, available);
  const wanted = group === "busy" ? [] : available.slice(0, progress.messagesLeft);
  const suspect = firstSuspect(progress, batch, wanted);
  const isAlone = suspect === 0 && progress.leased.length === 0;
  const allowed = suspect === -1 ? wanted : wanted.slice(0, isAlone ? 1 : suspect);
  const permitted = await progress.allowance.permit(leasedCount(progress), allowed.length);
  return withRun(context, progress, reserved, {
    batch,
    expired: selectAllExpired(states),
    group: group === "busy" ? undefined : group,
    later: [],
    isAlone,
    ...(await selectFitting(context, progress, batch, allowed.slice(0, permitted))),
    ...(permitted < allowed.length && { isFull: true }),
    ...(suspect !== -1 && { isFull: true }),
  });
};

/** Adds the messages that follow the first one of a group, if the call takes runs. */
const withRun = async (
  context: Context,
  progress: AcquireProgress,
  reserved: number,
  found: BatchInspection,
): Promise<BatchInspection> => {
  const { batch, group, claimable, messages, expired } = found;
  const [first] = claimable;
  const room = { messages: Math.min(runLength(progress), progress.messagesLeft - reserved), bytes: progress.bytesLeft };
  // A message that had to be measured leaves little room.
  if (group === undefined || first === undefined || room.messages < 2 || messages !== undefined) return found;
  // The transaction changes other messages already, which may be those of the run.
  if (group.abandoned.length + expired.settled.length > 0) return found;
  const find = (most: number): Promise<Claim> =>
    progress.runs.find(context, progress.queue, batch, first, { ...room, messages: most });
  const whole = await find(room.messages);
  const length = [whole, ...whole.later].reduce((sum, { indexes }) => sum + indexes.length, 0);
  const permitted = await progress.allowance.permit(leasedCount(progress), length);
  // The permit of the first message was for a window that has just ended.
  if (permitted === 0) return { ...found, claimable: [], isFull: true };
  const { indexes, later } = permitted < length ? await find(permitted) : whole;
  return { ...found, claimable: indexes, later };
};

/** The place in `wanted` of the first message that needs a response of its own, or -1. A response ends before it, to keep the order. */
const firstSuspect = ({ call, queue }: AcquireProgress, batch: MessageBatch, wanted: readonly number[]): number => {
  if (call.settle === "none") return -1;
  // The branch of a process that has ended is rolled back, which releases the messages that it had accepted.
  const isAnyFailureSuspect = call.releasesAfterCrash === true || call.xid !== undefined;
  const { maxDeliveries } = queue.settings;
  return wanted.findIndex((index) => mustBeAlone(messageStateAt(batch, index), maxDeliveries, isAnyFailureSuspect));
};

export const followsDelayed = async (
  { readers }: Pick<AcquireProgress, "readers">,
  batch: MessageBatch,
): Promise<boolean> => (await Promise.all(readers.map((reader) => reader.holdsBack(batch)))).includes(true);

const leaseEnd = ({ now }: Context, { call, queue }: AcquireProgress): number =>
  now() + (call.leaseSeconds ?? queue.settings.leaseSeconds) * 1000;

/**
 * Selects the messages that fit into the response. The batch only stores an upper bound of their sizes: if that is too
 * large, the messages are loaded and measured before they are leased. The first message always fits, however large.
 */
const selectFitting = async (
  context: Context,
  progress: AcquireProgress,
  batch: MessageBatch,
  available: readonly number[],
): Promise<FittingMessages> => {
  if (maxBytes(batch, available) <= progress.bytesLeft) {
    return { claimable: available, messages: undefined, isFull: false };
  }
  await measureLeased(context, progress);
  const isFirst = progress.leased.length === 0;
  const takeWhileFits = (indexes: readonly number[], bytesOf: (index: number) => number): readonly number[] => {
    let bytes = 0;
    const end = indexes.findIndex((index, i) => {
      bytes += bytesOf(index);
      return bytes > progress.bytesLeft && !(isFirst && i === 0);
    });
    return end < 0 ? indexes : indexes.slice(0, end);
  };
  // In the response a message is longer than its body, so messages whose bodies don't fit need not be loaded.
  const candidates = takeWhileFits(available, (index) => batch.sizes[index] ?? 0);
  const messages = await loadMessages(context, batch.payload, candidates);
  const claimable = takeWhileFits(candidates, (index) => measuredBytes(messages, [index]));
  return { claimable, messages, isFull: claimable.length < available.length };
};

/** Replaces the upper bounds of the messages leased so far by their real sizes. */
const measureLeased = (context: Context, progress: AcquireProgress): Promise<void> =>
  forEachConcurrently([...progress.leased], async (leased, i) => {
    const { batch, indexes } = leased;
    if (leased.messages !== undefined) return;
    const messages = await loadMessages(context, batch.payload, indexes);
    progress.leased[i] = { ...leased, messages };
    progress.bytesLeft += maxBytes(batch, indexes) - measuredBytes(messages, indexes);
  });

const maxBytes = (batch: MessageBatch, indexes: readonly number[]): number =>
  sizeOf(batch, indexes) + indexes.length * batch.overheadBytes;

const measuredBytes = (messages: ReadonlyMap<number, Message>, indexes: readonly number[]): number =>
  indexes.reduce((sum, index) => {
    const message = messages.get(index);
    return message === undefined ? sum : sum + deliveredBytes(message);
  }, 0);

/** After a conflict, returns the batch as it is now; undefined if it was deleted. */
const tryLease = async (
  context: Context,
  progress: AcquireProgress,
  { batch, claimable, messages: measured, expired, group, later, isAlone }: BatchInspection,
  counter: SettleCounter,
): Promise<MessageBatch | "done" | undefined> => {
  const { call, queue, token } = progress;
  const lease: Lease = {
    token,
    expiresAtMs: leaseEnd(context, progress),
    ...(call.session !== undefined && { session: call.session }),
  };
  const isRemoving = call.settle === "none";
  const messages =
    isRemoving && measured === undefined ? await loadMessages(context, batch.payload, claimable) : measured;
  const claim = group && claimGroup(queue, group, { batch, indexes: claimable, later }, lease);
  const delivered = leaseMessages(claim?.batch ?? batch, claimable, lease);
  const settled = [...expired.settled, ...(isRemoving ? claimable : [])];
  const after = {
    ...(settled.length === 0 ? delivered : settleMessages(delivered, settled)),
    version: batch.version + 1,
  };
  // A removal leaves no lease token. If its response is lost, only an idempotent commit can tell whose removal it was.
  const result = await updateBatch(context, queue, batch, after, expired.dead, {
    counter,
    isOnce: isRemoving,
    ...(claim !== undefined && { extraWrites: claim.writes }),
    dropped: expired.dropped,
  });
  const done = (): "done" => {
    // A lease may end during the call, which then leases the message again, or removes it as expired.
    forgetLeases(progress, batch.key, [...claimable, ...expired.settled]);
    addLeased(progress, {
      batch: delivered,
      indexes: claimable,
      lease: isRemoving ? undefined : lease,
      messages,
      isAlone,
    });
    for (const { batch, indexes } of later) {
      const leased = leaseMessages(batch, indexes, lease);
      addLeased(progress, { batch: leased, indexes, lease, messages: undefined, isAlone });
    }
    return "done";
  };
  if (result.done) return done();
  if (result.changedQueue !== undefined) {
    const { maxDeliveries } = result.changedQueue.settings;
    // The search goes on in the partitions and lanes with which it began.
    progress.queue = { ...queue, settings: { ...queue.settings, maxDeliveries } };
    return batch;
  }
  progress.runs.forget();
  // The write of another batch may be the only one that has failed.
  const hasOtherBatches = claim !== undefined && claim.writes.length > 1;
  const item = result.found ?? (hasOtherBatches ? await context.store.read(batchKey(batch.key)) : undefined);
  const current = item && readBatch(item, batch.key);
  // The call may have leased other messages of this batch before.
  const known = progress.leased.flatMap((one) => (isSameBatch(one.batch.key, batch.key) ? one.indexes : []));
  const own = current === undefined ? [] : indexesLeasedUnder(current, token).filter((index) => !known.includes(index));
  if (current === undefined || own.length === 0) {
    progress.tenants.giveBack(batch, claimable);
    return current;
  }
  // An earlier attempt had succeeded, but its response was lost. A run is returned whole, so that it has no gap.
  if (group !== undefined) return done();
  addLeased(progress, { batch: current, indexes: own, lease, messages, isAlone });
  return "done";
};

const addLeased = (progress: AcquireProgress, leased: LeasedMessages): void => {
  const { batch, indexes, messages } = leased;
  if (indexes.length === 0) return;
  progress.leased.push(leased);
  progress.messagesLeft -= indexes.length;
  progress.bytesLeft -= messages === undefined ? maxBytes(batch, indexes) : measuredBytes(messages, indexes);
};

const forgetLeases = (progress: AcquireProgress, key: BatchKey, indexes: readonly number[]): void => {
  for (const [i, earlier] of progress.leased.entries()) {
    if (!isSameBatch(earlier.batch.key, key)) continue;
    progress.leased[i] = { ...earlier, indexes: earlier.indexes.filter((index) => !indexes.includes(index)) };
  }
};

const isSameBatch = (a: BatchKey, b: BatchKey): boolean => a.partition === b.partition && a.position === b.position;

const indexesLeasedUnder = (batch: MessageBatch, token: string): readonly number[] =>
  batch.states.flatMap((message, i) => (message.state === "leased" && message.lease.token === token ? [i] : []));

/** Undoes the leases of the messages that get no slot of their tenant. */
export const keepWithinLimits = async (context: Context, progress: AcquireProgress): Promise<void> => {
  const excess = await progress.tenants.close(progress.leased, progress.token);
  if (excess.length === 0) return;
  for (const { batch, index } of excess) forgetLeases(progress, batch, [index]);
  await undoLeases(context, excess);
};

/** If a payload can't be read, its message and all later ones are released, so that none is delivered out of order. */
export const loadLeased = async (
  context: Context,
  { queue, leased }: AcquireProgress,
): Promise<readonly Delivered[]> => {
  const loaded = await Promise.allSettled(leased.map((each) => toDelivered(context, queue, each)));
  const failed = loaded.findIndex(({ status }) => status === "rejected");
  if (failed !== -1) await undoLeases(context, deliveryIdsOf(leased.slice(failed)));
  const [first] = loaded;
  if (first?.status === "rejected") throw first.reason;
  const readable = failed === -1 ? loaded : loaded.slice(0, failed);
  const delivered = readable
    .flatMap((each) => (each.status === "fulfilled" ? each.value : []))
    .toSorted((a, b) =>
      a.batch.partition === b.batch.partition ? a.batch.position + a.index - b.batch.position - b.index : 0,
    );
  const repeated = fromRepeatedKeys(delivered);
  if (repeated.length === 0) return delivered;
  await undoLeases(
    context,
    repeated.flatMap(({ batch, index, lease }) => (lease === undefined ? [] : { batch, index, token: lease.token })),
  );
  return delivered.filter((one) => !repeated.includes(one));
};

/**
 * The leased messages that repeat the key of an earlier one, and those that follow them in their group. A consumer may handle the
 * messages of a response at once, so these must wait. A batch's record lacks the key, so this shows only after the lease.
 */
const fromRepeatedKeys = (delivered: readonly Delivered[]): readonly Delivered[] => {
  const [keys, endedGroups] = [new Set<string>(), new Set<string>()];
  return delivered.filter(({ message, lease }) => {
    const [group, { key }] = [groupOf(message), message.properties];
    if (group === undefined || lease === undefined) return false;
    if (key !== undefined && keys.has(key)) endedGroups.add(group);
    if (endedGroups.has(group)) return true;
    if (key !== undefined) keys.add(key);
    return false;
  });
};

export const deliveryIdsOf = (leased: readonly LeasedMessages[]): readonly Delivery[] =>
  leased.flatMap(({ batch, indexes, lease }) =>
    lease === undefined ? [] : indexes.map((index) => ({ batch: batch.key, index, token: lease.token })),
  );

export const undoLeases = async (context: Context, deliveries: readonly Delivery[]): Promise<void> => {
  const call = { deliveries, session: undefined, xid: undefined };
  const undo = settleDeliveries(context, call, (batch, indexes) => ({ after: undoLease(batch, indexes), dead: [] }));
  // Otherwise, the messages become available when their leases expire.
  await undo.catch(ignoreUnavailable);
};

/** Leaves out messages whose payload is gone: another caller has settled them since they were leased. */
const toDelivered = async (context: Context, queue: Queue, leased: LeasedMessages): Promise<readonly Delivered[]> => {
  const { batch, indexes, lease, isAlone } = leased;
  const messages = leased.messages ?? (await loadMessages(context, batch.payload, indexes));
  return indexes.flatMap((index) => {
    const message = messages.get(index);
    const current = messageStateAt(batch, index);
    if (message === undefined || current.state === "settled") return [];
    return [
      {
        batch: batch.key,
        index,
        sequence: wireSequence(queue, batch.key, index),
        message,
        messageIdBase: batch.messageIdBase,
        enqueuedAtMs: batch.createdAtMs,
        deliveries: current.deliveries,
        lease,
        ...(isAlone && { isAlone }),
        ...(current.deliveries === queue.settings.maxDeliveries && { isLast: true as const }),
      },
    ];
  });
};
