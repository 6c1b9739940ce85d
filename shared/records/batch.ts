/** The record of a message batch. `README.md` in this folder describes its attributes. */
import {
  type BatchKey,
  type Hold,
  indexesHeldBy,
  type Lease,
  type MessageBatch,
  type MessageState,
  messageStateAt,
  unsettledCount,
} from "../domain/message-batch.ts";
import type { PartitionRef } from "../domain/queue.ts";
import { parseXid } from "../domain/xid.ts";
import {
  decodeRanges,
  decodeRunLength,
  encodeRanges,
  encodeRunLength,
  integer,
  integerOrZero,
  isMap,
  json,
  map,
  runsOf,
  text,
  Unreadable,
} from "./item-reader.ts";
import { batchId, batchKey } from "./keys.ts";
import { payloadItem, readPayload } from "./payload.ts";
import {
  additions,
  atVersion,
  hasValue,
  type Item,
  mustNotExist,
  put,
  remove,
  update,
  type Value,
  type Write,
} from "./write.ts";

export const putNewBatch = (batch: MessageBatch): Write => put(batchKey(batch.key), batchItem(batch), mustNotExist);

/**
 * Deletes the record when all messages are settled. Otherwise replaces it, or changes only some of its messages: then callers
 * that change other messages of the same batch at the same time don't conflict.
 */
export const writeBatch = (before: MessageBatch, after: MessageBatch): Write =>
  unsettledCount(after) === 0
    ? remove(batchKey(before.key), atVersion(before.version))
    : (changeMessages(before, after) ?? put(batchKey(before.key), batchItem(after), atVersion(before.version)));

/** The record that a batch was read from. */
const records = new WeakMap<MessageBatch, Item>();

/** Each message that changes alone takes about 35 bytes of the record, so for more of them it is cheaper to replace it. */
const MAX_SINGLE_CHANGES = 10;

/** Undefined if the record has to be replaced. */
const changeMessages = (before: MessageBatch, after: MessageBatch): Write | undefined => {
  const item = records.get(before);
  const changed = before.states.flatMap((state, index) => (state === after.states[index] ? [] : [index]));
  const isFew = changed.length > 0 && changed.length <= MAX_SINGLE_CHANGES && changed.length < unsettledCount(before);
  const isHeld = changed.some(
    (index) => before.states[index]?.state === "held" || after.states[index]?.state === "held",
  );
  if (item === undefined || !isFew || isHeld) return undefined;
  const settled = unsettledCount(before) - unsettledCount(after);
  return update(
    batchKey(before.key),
    {
      set: changed.map((index) => [[ownAttribute(index)], encodeOwnState(messageStateAt(after, index))]),
      add: additions({ v: 1, live: -settled }),
    },
    // `s` and `l`: what these messages were before, if they had no state of their own.
    ...[...changed.map(ownAttribute), "s", "l"].map((name) => hasValue(name, item[name])),
    ...(settled > 0 ? [{ is: "at-least", path: ["live"], value: settled + 1 } as const] : []),
  );
};

/** The state of one message, if it has changed since the record was last replaced. */
const ownAttribute = (index: number): string => `m${index}`;

/** How a rollback has released the messages of a hold. */
interface Released {
  readonly visibleAtMs?: number;
  readonly isUncounted?: boolean;
}

/**
 * Settles or releases the messages that a branch holds, without reading the batch. The condition names the branch's
 * incarnation instead of the batch's version, so that a busy batch cannot starve a commit.
 */
export const finishHold = (
  key: BatchKey,
  incarnation: string,
  held: number,
  outcome: "settle" | "release",
  holdsAllUnsettled: boolean,
  { visibleAtMs = 0, isUncounted = false }: Released = {},
): Write => {
  const undecided = [
    { is: "has", path: ["h", incarnation] },
    { is: "lacks", path: ["h", incarnation, "d"] },
  ] as const;
  const isSettle = outcome === "settle";
  if (isSettle && holdsAllUnsettled) {
    return remove(batchKey(key), ...undecided, hasValue("live", held));
  }
  const end = {
    d: isSettle ? "s" : "a",
    ...(visibleAtMs !== 0 && { a: visibleAtMs }),
    ...(isUncounted && { u: true }),
  };
  const set = Object.entries(end).map(([name, value]) => [["h", incarnation, name], value] as const);
  return update(
    batchKey(key),
    { set, add: additions({ v: 1, live: isSettle ? -held : 0 }) },
    ...undecided,
    ...(isSettle ? [{ is: "at-least", path: ["live"], value: held + 1 } as const] : []),
  );
};

export const batchItem = (batch: MessageBatch): Item => {
  const leases: string[] = [];
  const states = runsOf(batch.states.map((message) => encodeState(message, leases)));
  return {
    ...batchKey(batch.key),
    v: batch.version,
    live: unsettledCount(batch),
    c: batch.createdAtMs,
    id: batch.messageIdBase,
    s: states.map(([count, word]) => `${count}${word}`).join(";"),
    z: encodeRunLength(batch.sizes),
    o: batch.overheadBytes,
    ...(batch.expiries.some((at) => at !== 0) && { e: encodeRunLength(batch.expiries) }),
    ...(batch.dropAtMs !== 0 && { d: batch.dropAtMs }),
    ...(leases.length > 0 && { l: `[${leases.join()}]` }),
    ...holdsItem(batch),
    ...(batch.group !== undefined && { g: batch.group }),
    ...payloadItem(batch.payload, batchId(batch.key)),
  };
};

/** A batch that a query of its partition has found. */
export const readBatchOf = ({ name, generation, partition }: PartitionRef, item: Item): MessageBatch =>
  readBatch(item, { name, generation, partition, position: positionOf(item) });

export const readBatch = (item: Item, key: BatchKey): MessageBatch => {
  try {
    const holds = readAllHolds(item);
    const leases = "l" in item ? (json(item, "l") as LeaseTuple[]).map(leaseOf) : [];
    const states = decodeStates(text(item, "s"), leases, holds).map((state, index) =>
      item[ownAttribute(index)] === undefined ? state : decodeOwnState(text(item, ownAttribute(index))),
    );
    const batch: MessageBatch = {
      key,
      version: integer(item, "v"),
      createdAtMs: integer(item, "c"),
      messageIdBase: text(item, "id"),
      states,
      sizes: decodeRunLength(text(item, "z"), states.length),
      overheadBytes: integer(item, "o"),
      expiries: "e" in item ? decodeRunLength(text(item, "e"), states.length) : states.map(() => 0),
      dropAtMs: integerOrZero(item, "d"),
      holds: Object.fromEntries(
        holds.flatMap(({ incarnation, xid, deadlineMs, session, end }) =>
          end === undefined ? [[incarnation, { xid, deadlineMs, session }]] : [],
        ),
      ),
      ...("g" in item && { group: text(item, "g") }),
      payload: readPayload(item, batchId(key)),
    };
    records.set(batch, item);
    return batch;
  } catch (error) {
    throw error instanceof Unreadable
      ? error
      : new Unreadable(item, error instanceof Error ? error.message : "is broken");
  }
};

export const createdAtOf = (item: Item): number => integer(item, "c");

/** The number of unsettled messages. */
export const liveIn = (item: Item): number => integer(item, "live");

export const positionOf = (item: Item): number => {
  const match = /^M#(\d{20})$/.exec(text(item, "sk"));
  if (match === null) throw new Unreadable(item, "is not a message batch");
  return Number(match[1]);
};

/**
 * Run-length encoded states, joined by `;`: `<count>a<deliveries>[@<visibleAtMs>]`, `l<deliveries>.<lease>`,
 * `h<deliveries>`, `s`. `leases` collects the leases of the batch.
 */
const encodeState = (message: MessageState, leases: string[]): string => {
  switch (message.state) {
    case "available":
      return `a${message.deliveries}${message.visibleAtMs === 0 ? "" : `@${message.visibleAtMs}`}`;
    case "leased": {
      const lease = JSON.stringify(leaseTuple(message.lease));
      if (!leases.includes(lease)) leases.push(lease);
      return `l${message.deliveries}.${leases.indexOf(lease)}`;
    }
    case "held":
      return `h${message.deliveries}`;
    case "settled":
      return "s";
  }
};

/** As in a segment, followed by its lease. */
const encodeOwnState = (message: MessageState): string => {
  const leases: string[] = [];
  return [encodeState(message, leases), ...leases].join("");
};

const decodeOwnState = (packed: string): MessageState => {
  const [word = "", ...lease] = packed.split(/(?=\[)/);
  const match = segment.exec(`1${word}`);
  if (match === null) throw new Error(`"${packed}" is not the state of a message`);
  return decodeState(match, lease.length === 0 ? [] : [leaseOf(JSON.parse(lease.join("")) as LeaseTuple)], undefined);
};

const segment = /^(\d+)(?:(s)|a(\d+)(?:@(\d+))?|l(\d+)\.(\d+)|h(\d+))$/;

const decodeStates = (
  packed: string,
  leases: readonly Lease[],
  holds: readonly StoredHold[],
): readonly MessageState[] => {
  const holders = new Map(holds.flatMap((hold) => hold.indexes.map((index) => [index, hold])));
  const states: MessageState[] = [];
  for (const part of packed.split(";")) {
    const match = segment.exec(part);
    if (match === null) throw new Error(`"${part}" is not a segment of states`);
    for (let left = Number(match[1]); left > 0; left--)
      states.push(decodeState(match, leases, holders.get(states.length)));
  }
  return states;
};

const decodeState = (match: RegExpExecArray, leases: readonly Lease[], hold: StoredHold | undefined): MessageState => {
  if (match[2] !== undefined) return { state: "settled" };
  if (match[3] !== undefined)
    return { state: "available", deliveries: Number(match[3]), visibleAtMs: Number(match[4] ?? 0) };
  if (match[5] !== undefined) {
    const lease = leases[Number(match[6])];
    if (lease === undefined) throw new Error(`there is no lease ${match[6]}`);
    return { state: "leased", deliveries: Number(match[5]), lease };
  }
  if (hold === undefined) throw new Error("a held message has no hold");
  const deliveries = Number(match[7]);
  if (hold.end === "settle") return { state: "settled" };
  if (hold.end === "release") {
    const { visibleAtMs = 0, isUncounted = false } = hold;
    return { state: "available", deliveries: isUncounted ? deliveries - 1 : deliveries, visibleAtMs };
  }
  return { state: "held", deliveries, incarnation: hold.incarnation };
};

const holdsItem = (batch: MessageBatch): Item => {
  const entries = Object.entries(batch.holds).flatMap(([incarnation, by]) => {
    const indexes = indexesHeldBy(batch, incarnation);
    if (indexes.length === 0) return [];
    const { xid, deadlineMs, session } = by;
    return [[incarnation, { x: xid, t: deadlineMs, n: session.name, e: session.epoch, i: encodeRanges(indexes) }]];
  });
  return entries.length === 0 ? {} : { h: Object.fromEntries(entries) as Value };
};

/**
 * A hold as it is stored. `end`: the branch has ended, and its messages were settled or released. The next write of the batch
 * merges this into the states.
 */
export interface StoredHold extends Hold, Released {
  readonly incarnation: string;
  readonly indexes: readonly number[];
  readonly end?: "settle" | "release";
}

/** Includes those of branches that have ended. */
export const readAllHolds = (item: Item): readonly StoredHold[] =>
  Object.entries("h" in item ? map(item, "h") : {}).map(([incarnation, entry]) => {
    const { x, t, n, e, i, d, a, u } = isMap(entry) ? entry : {};
    const xid = typeof x === "string" ? parseXid(x) : undefined;
    if (
      xid === undefined ||
      typeof n !== "string" ||
      typeof e !== "number" ||
      typeof t !== "number" ||
      typeof i !== "string"
    ) {
      throw new Unreadable(item, `hold ${incarnation} is broken`);
    }
    const end = d === "s" ? "settle" : "release";
    return {
      incarnation,
      xid,
      session: { name: n, epoch: e },
      deadlineMs: t,
      indexes: decodeRanges(i),
      ...(d !== undefined && { end }),
      ...(typeof a === "number" && { visibleAtMs: a }),
      ...(u === true && { isUncounted: true }),
    };
  });

type LeaseTuple = [token: string, expiresAtMs: number, session?: string, epoch?: number];

const leaseTuple = ({ token, expiresAtMs, session }: Lease): LeaseTuple =>
  session === undefined ? [token, expiresAtMs] : [token, expiresAtMs, session.name, session.epoch];

const leaseOf = ([token, expiresAtMs, name, epoch]: LeaseTuple): Lease => ({
  token,
  expiresAtMs,
  ...(name !== undefined && epoch !== undefined && { session: { name, epoch } }),
});
