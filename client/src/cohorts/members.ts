/**
 * A running member of a cohort may add jobs to it. If they travel in the transaction that removes the member, Cairn stores both at once.
 * Any other send is a call of its own, which the handler may not have awaited, and which must still reach Cairn before the member ends.
 *
 * So each such call is noted at its member. Whatever ends the member first closes it to further calls, and waits for the noted ones.
 * A transaction is noted only from its prepare on: until then, it may be waiting for a lock of the member's own transaction.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import { sharedByCopies } from "../brand.ts";
import { wrongOption } from "../errors.ts";
import { handledMessages, type Message, type SendOptions } from "../message.ts";
import { invalidHandle } from "./handles.ts";
import type { Cohort } from "./types.ts";

interface Member extends Pick<Message, "deliveryId" | "queue" | "signal"> {
  /** The calls that send with its handle, and have not ended. */
  readonly calls: Set<Promise<unknown>>;
  isClosed: boolean;
}

/** By handle, and by the signal that all copies of a message share. */
const members = sharedByCopies("cohortMembers", new WeakMap<Cohort | AbortSignal, Member>());

/** The member whose handler has called the running code. */
const current = sharedByCopies("currentCohortMember", new AsyncLocalStorage<Member | undefined>());

/** Makes `message.cohort` a valid handle. A dead letter has ended for its cohort, and can't keep it open. */
export const admit = <T>(message: Message<T>): Message<T> => {
  const { cohort, deadLetter, deliveryId, queue, signal } = message;
  if (cohort === undefined || deadLetter !== undefined) return message;
  // A half of a batch reads its messages again, and must still wait for the calls of the first attempt.
  const member = members.get(signal) ?? { deliveryId, queue, signal, calls: new Set(), isClosed: false };
  member.isClosed = false;
  members.set(cohort, member).set(signal, member);
  return message;
};

const isRunning = ({ deliveryId, signal }: Member): boolean => handledMessages.has(deliveryId) && !signal.aborted;

/** Throws unless this is the handle of a job that still runs. */
export const runningMemberOf = (cohort: Cohort): Member => {
  const member = members.get(cohort);
  if (member === undefined || !isRunning(member)) throw invalidHandle(cohort);
  return member;
};

/** Makes a call that sends with these options, and keeps their members from ending before it does. Throws for a stale handle. */
export const whileMembersRun = <R>(
  sends: readonly Pick<SendOptions, "cohort">[],
  call: () => Promise<R>,
): Promise<R> => {
  const senders = new Set<Member>();
  for (const { cohort } of sends) {
    if (!cohort) continue;
    const member = runningMemberOf(cohort);
    if (member.isClosed) throw invalidHandle(cohort);
    senders.add(member);
  }
  let calling = call();
  for (const { calls } of senders) {
    const { promise, resolve } = Promise.withResolvers<void>();
    const ended: Promise<unknown> = promise.then(() => calls.delete(ended));
    calls.add(ended);
    calling = calling.finally(resolve);
  }
  return calling;
};

/** Call before anything that may end the messages of these signals. Undefined if there is nothing to wait for. It never rejects. */
export const closeMembers = (signals: readonly AbortSignal[]): Promise<unknown> | undefined => {
  const closing = signals.flatMap((signal) => members.get(signal) ?? []);
  for (const member of closing) member.isClosed = true;
  const calls = closing.flatMap((member) => [...member.calls]);
  return calls.length === 0 ? undefined : Promise.all(calls);
};

/** Whether the handle belongs to one of the messages with these signals. */
export const isHandleOf = (signals: readonly AbortSignal[], cohort: Cohort): boolean =>
  signals.some((signal) => signal === members.get(cohort)?.signal);

/** Calls the handler of these messages. In a batch that also has other jobs, a send can't be traced to a member. */
export const asMember = <R>(messages: readonly Message[], handler: () => R): R => {
  const all = messages.map(({ signal }) => members.get(signal));
  // A consumer that a member has started must not pass that member on to its own handlers.
  return current.run(all.includes(undefined) ? undefined : all[0], handler);
};

/** Jobs don't inherit a cohort. But a job for the sender's own queue is usually more of the same work, as in a crawler. */
export const refuseIfLeavingCohort = (queue: string, options: Pick<SendOptions, "cohort"> | undefined): void => {
  const member = current.getStore();
  if (member?.queue !== queue || !isRunning(member) || Object.hasOwn(options ?? {}, "cohort")) return;
  throw wrongOption(
    "cohort",
    `a job of a cohort sends a job to its own queue ${queue} without that cohort, so the final job would not wait for it: ` +
      "pass { cohort: message.cohort }, or { cohort: undefined } if you mean that",
  );
};

/** Asks the running handler. A loop over `deliveries()` has none, so its transaction gives the signals of the messages that it accepts. */
export const refuseIfNested = (signals?: readonly AbortSignal[]): void => {
  const own = signals?.map((signal) => members.get(signal)) ?? [current.getStore()];
  const member = own.find((one) => one !== undefined && isRunning(one));
  if (member === undefined) return;
  throw wrongOption(
    "cohort",
    `a job of a cohort, on queue ${member.queue}, begins another cohort, and the first cohort's final job would not wait for that one: ` +
      "send the jobs with { cohort: message.cohort }, or let the final job begin the next cohort. " +
      "If you mean that, pass { cohort: undefined } to beginCohort",
  );
};
