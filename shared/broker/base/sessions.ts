import {
  type EffectiveState,
  effectiveStateOf,
  type IsSessionAlive,
  type MessageBatch,
} from "../../domain/message-batch.ts";
import type { Queue } from "../../domain/queue.ts";
import { ignoreUnavailable, type Refusal } from "../../domain/refusal.ts";
import {
  close,
  fence,
  isAliveAt,
  mayHaveOpenCommands,
  needsRenewal,
  renew,
  type Session,
  type SessionRef,
} from "../../domain/session.ts";
import { commandIdOf, readCommand, type StoredCommand } from "../../records/command.ts";
import { commandKey, commandPrefix, sessionKey } from "../../records/keys.ts";
import { readSession, writeSession } from "../../records/session.ts";
import type { Item } from "../../records/write.ts";
import { retryOnConflict } from "../../store/port.ts";
import type { Context } from "./context.ts";
import { forEachConcurrently, mapConcurrently } from "./lists.ts";
import { queryPages, tryRead } from "./paging.ts";

export const loadSession = async (context: Context, name: string): Promise<Session | undefined> => {
  const item = await context.store.read(sessionKey(name));
  return item && readSession(name, item);
};

/** Reads the session that a call names, and keeps it alive. The caller must still `fence` it. */
export const loadCaller = async (context: Context, { name, epoch }: SessionRef): Promise<Session | undefined> => {
  const session = await loadSession(context, name);
  if (session === undefined || !needsRenewal(session, epoch, context.now())) return session;
  const renewed = renew(session, session.timeoutSeconds, context.now());
  // After a conflict, another call has renewed the session or ended it. After an outage, the next call tries again.
  const commit = await context.store.commit(writeSession(session, renewed)).catch(ignoreUnavailable);
  return commit?.done ? renewed : session;
};

export const fenceCall = async (context: Context, ref: SessionRef | undefined): Promise<Refusal | undefined> =>
  ref && fence(await loadCaller(context, ref), ref, context.now());

/**
 * Reads sessions by name. Closes expired ones first, so that a keep-alive from a process with a slower clock cannot revive them
 * after a decision.
 */
export const loadSessions = async (
  context: Context,
  refs: readonly SessionRef[],
): Promise<ReadonlyMap<string, Session>> => {
  const names = [...new Set(refs.map((ref) => ref.name))];
  const items = await context.store.readAll(names.map(sessionKey));
  const found = names.flatMap((name, i) =>
    items[i] === undefined ? [] : [[name, readSession(name, items[i])] as const],
  );
  return closeExpired(context, new Map(found));
};

/**
 * Whether leases of these sessions are still valid. A lease outlives its session while a stored accept, release or reject (202)
 * has not run; otherwise an accepted message could be redelivered. `own`: a session that was just read.
 */
export const livenessOf = async (
  context: Context,
  refs: readonly SessionRef[],
  own?: Session,
): Promise<IsSessionAlive> => {
  if (refs.length === 0) return () => true;
  // Taken before the read, which closes all sessions that have expired by now.
  const nowMs = context.now();
  const others = refs.filter(({ name }) => name !== own?.name);
  const sessions = new Map([
    ...(others.length === 0 ? [] : await loadSessions(context, others)),
    ...(own === undefined ? [] : [[own.name, own] as const]),
  ]);
  const isAlive: IsSessionAlive = ({ name, epoch }) => isAliveAt(sessions.get(name), epoch, nowMs);
  const ended = new Map(refs.filter((ref) => !isAlive(ref)).map((ref) => [nameOf(ref), ref]));
  const settling = new Set<string>();
  await forEachConcurrently([...ended], async ([name, ref]) => {
    // An ended epoch cannot store new commands.
    if (await hasPendingSettle(context, sessions.get(ref.name), ref.epoch)) settling.add(name);
  });
  return (ref) => isAlive(ref) || settling.has(nameOf(ref));
};

const nameOf = ({ name, epoch }: SessionRef): string => `${epoch} ${name}`;

/** A batch, and the states of its messages when it was read. */
export interface BatchWithStates {
  readonly batch: MessageBatch;
  readonly states: readonly EffectiveState[];
}

export const withStates = async (
  context: Context,
  { settings }: Queue,
  batches: readonly MessageBatch[],
): Promise<readonly BatchWithStates[]> => {
  const isAlive = await livenessOf(context, leaseSessions(batches, context.now()));
  const nowMs = context.now();
  return batches.map((batch) => ({
    batch,
    states: batch.states.map((_, index) => effectiveStateOf(batch, index, settings, nowMs, isAlive)),
  }));
};

export const statesNow = async (
  context: Context,
  queue: Queue,
  batch: MessageBatch,
): Promise<readonly EffectiveState[]> => (await withStates(context, queue, [batch])).flatMap(({ states }) => states);

/** The sessions whose end would end a lease. Leases past their deadline need no check. */
export const leaseSessions = (batches: readonly MessageBatch[], nowMs: number): readonly SessionRef[] =>
  batches.flatMap(({ states }) =>
    states.flatMap((message) =>
      message.state === "leased" && message.lease.expiresAtMs > nowMs ? (message.lease.session ?? []) : [],
    ),
  );

/** Closes expired sessions, so that no keep-alive can revive them after a decision. Returns all sessions as they are then. */
export const closeExpired = async (
  context: Context,
  sessions: ReadonlyMap<string, Session>,
): Promise<ReadonlyMap<string, Session>> => {
  const after = await Promise.all([...sessions.values()].map((session) => closeIfExpired(context, session)));
  return new Map(after.flatMap((session) => (session === undefined ? [] : [[session.name, session]])));
};

const closeIfExpired = async (context: Context, first: Session): Promise<Session | undefined> => {
  let session = first;
  return retryOnConflict(context, async () => {
    const nowMs = context.now();
    if (session.state !== "attached" || session.expiresAtMs > nowMs) return session;
    const after = close(session, nowMs);
    const commit = await context.store.commit(writeSession(session, after));
    if (commit.done) return after;
    const found = commit.failures[0]?.found;
    if (found === undefined) return undefined;
    session = readSession(session.name, found);
    return "conflict";
  });
};

export const firstPending = async (context: Context, session: string): Promise<number | undefined> => {
  const { pk } = sessionKey(session);
  const { items } = await context.store.query({ pk, beginsWith: commandPrefix, limit: 1 });
  const [item] = items;
  return item && commandIdOf(item);
};

/** The id of the newest command up to which all are complete. */
export const lastComplete = async (context: Context, session: Session): Promise<number> => {
  for await (const [first] of openCommands(context, session, 1)) {
    if (first !== undefined) return Math.min(first.id - 1, session.commands);
  }
  return session.commands;
};

/** Whether new calls of the session must be stored behind a command. */
export const hasPendingCommands = async (context: Context, session: Session | undefined): Promise<boolean> =>
  session !== undefined && mayHaveOpenCommands(session) && (await firstPending(context, session.name)) !== undefined;

/** Limits the search for a pending settle. Beyond it, there may be one. */
const LOOKED_AT = 200;

/** Whether the session may have a pending settle from this epoch. */
const hasPendingSettle = async (context: Context, session: Session | undefined, epoch: number): Promise<boolean> => {
  if (session === undefined) return false;
  let looked = 0;
  for await (const page of openCommands(context, session, LOOKED_AT)) {
    for (const { command } of page) {
      if (command === undefined) continue;
      if (command.epoch > epoch) return false;
      if (command.epoch === epoch && command.kind === "settle") return true;
    }
    looked += page.length;
    if (looked >= LOOKED_AT) return true;
  }
  return false;
};

/** A pending command; undefined if its record is unreadable. */
export interface PendingRecord {
  readonly id: number;
  readonly command: StoredCommand | undefined;
}

/** The pending commands of a session after `after`, by id. `limit`: for each page. */
export async function* pendingCommands(
  context: Context,
  session: string,
  after = 0,
  limit?: number,
): AsyncGenerator<readonly PendingRecord[]> {
  const { pk, sk } = commandKey(session, after);
  const query = { pk, beginsWith: commandPrefix, after: sk, ...(limit !== undefined && { limit }) };
  for await (const items of queryPages(context.store, query)) {
    yield items.map(pendingRecordOf);
  }
}

const pendingRecordOf = (item: Item): PendingRecord => ({
  id: commandIdOf(item),
  command: tryRead(() => readCommand(item)),
});

/** The same, for a caller that takes each other command that the session has counted for complete. */
export async function* openCommands(
  context: Context,
  session: Session,
  limit: number,
): AsyncGenerator<readonly PendingRecord[]> {
  if (!mayHaveOpenCommands(session)) return;
  let after = session.completedThrough;
  for await (const page of pendingCommands(context, session.name, 0, limit)) {
    if (page.length > 0) yield withMissed(context, session.name, after, page);
    after = page.at(-1)?.id ?? after;
  }
  yield missedBetween(context, session.name, after, session.commands + 1);
}

/** Adds the commands that the query has missed in the gaps of a page. */
const withMissed = async (
  context: Context,
  session: string,
  after: number,
  page: readonly PendingRecord[],
): Promise<readonly PendingRecord[]> => {
  const gaps = page.map((record, i) => ({ from: page[i - 1]?.id ?? after, record }));
  const filled = await mapConcurrently(gaps, async ({ from, record }) => [
    ...(await missedBetween(context, session, from, record.id)),
    record,
  ]);
  return filled.flat();
};

/**
 * A query of DynamoDB may miss a command whose transaction has already raised the session's count. So this reads the end of a gap by its
 * key. If that command is complete, its worker has done the same for the earlier ones.
 */
const missedBetween = async (
  context: Context,
  session: string,
  after: number,
  before: number,
): Promise<readonly PendingRecord[]> => {
  if (context.hasSnapshots || before <= after + 1) return [];
  const item = await context.store.read(commandKey(session, before - 1));
  return item === undefined
    ? []
    : [...(await missedBetween(context, session, after, before - 1)), pendingRecordOf(item)];
};

/**
 * The same, for a caller that runs them. A query of DynamoDB may pass the place of a command just before that is stored, and then find
 * the next one. Ids have no gaps otherwise, except for completed commands, so this reads each page again up to its last gap.
 */
export async function* commandsInOrder(
  context: Context,
  session: string,
  first = 0,
): AsyncGenerator<readonly PendingRecord[]> {
  let after = first;
  for await (const page of pendingCommands(context, session, first)) {
    const behindGap = page.findLast(({ id }, i) => id > (page[i - 1]?.id ?? after) + 1);
    if (behindGap === undefined || context.hasSnapshots) yield page;
    else {
      const { pk, sk: from } = commandKey(session, after + 1);
      const to = commandKey(session, behindGap.id - 1).sk;
      const before = await Array.fromAsync(queryPages(context.store, { pk, from, to }));
      const found = [...before.flat().map(pendingRecordOf), ...page.slice(page.indexOf(behindGap))];
      yield withMissed(context, session, after, found);
    }
    after = page.at(-1)?.id ?? after;
  }
}

export const countPending = async (context: Context, session: string): Promise<number> => {
  let count = 0;
  for await (const page of pendingCommands(context, session)) count += page.length;
  return count;
};
