/** Acquire, and the checks of the delivered messages and their order. */
import * as fc from "fast-check";
import { expect } from "vitest";
import type * as shapes from "../../support/http/shapes.ts";
import { process, queue, rarely, someone, steps } from "./command.ts";
import type { Delivery, Message, Queue, Ref } from "./values.ts";
import { callerText, shortBody, type World } from "./world.ts";

export interface Acquiring {
  readonly at: number;
  readonly queue: number;
  /** Prefers a queue with available messages. */
  readonly isAimed: boolean;
  readonly max: number;
  readonly leaseSeconds: number;
  readonly isRemoving: boolean;
}

export const acquiring = {
  at: process,
  queue,
  isAimed: fc.boolean(),
  max: fc.integer({ min: 1, max: 4 }),
  leaseSeconds: fc.constantFrom(0, 0, 5, 60),
};

export const acquire = steps("acquire", { ...acquiring, who: someone, isRemoving: rarely }, async (w, p) => {
  await acquireMessages(w, p, w.ref(p.who), undefined);
});

export const acquireMessages = async (
  w: World,
  p: Acquiring,
  by: Ref | undefined,
  xid: string | undefined,
): Promise<void> => {
  const giving = w.queues.filter((name) => w.broker.queues.has(name) && hasAvailable(w, name));
  const name = (p.isAimed ? giving[p.queue % giving.length] : undefined) ?? w.queues[p.queue] ?? "";
  await w.syncDeadLetters(name);
  const found = w.queue(name);
  if (found !== undefined) waitInCrowd(w, found);
  const { max: maxMessages, leaseSeconds, isRemoving } = p;
  const how = {
    maxMessages,
    ...(leaseSeconds > 0 && { leaseSeconds }),
    ...(isRemoving && { settle: "none" as const }),
  };
  const answer = await w.client(p.at, by, xid).acquire(name, how);
  const result = answer.problem?.code ?? answer.body.deliveries.map(({ body }) => shortBody(body)).join(" ");
  w.note(`acquire ${name}${callerText(by, xid)} ${JSON.stringify(how)} → ${result}`);
  const clash = xid !== undefined && isRemoving ? "command-invalid" : undefined;
  const isOut = xid !== undefined && w.activeBranch(xid, by) === undefined;
  const expected = w.broker.admit(by) ?? clash ?? (isOut ? "illegal-state" : undefined);
  if (w.isRefused(answer, expected ?? (found === undefined ? "not-found" : undefined)) || found === undefined) return;
  const leaseMs = isRemoving ? undefined : (leaseSeconds || found.settings.leaseSeconds) * 1000;
  take(w, found, answer.body.deliveries, maxMessages, leaseMs, by, xid !== undefined);
};

/** Where about 100 messages were leased, an acquire may find a message up to 5 seconds after it has become available again. */
export const waitInCrowd = (w: World, queue: Queue): void => {
  if (queue.messages.length > 50) w.advance(5);
};

const hasAvailable = (w: World, name: string): boolean => {
  const found = w.queue(name);
  return found !== undefined && w.broker.deliverable(found).length > 0;
};

/** Checks that the deliveries are the first available messages, partition by partition, and leases them in the model. */
export const take = (
  w: World,
  found: Queue,
  deliveries: readonly shapes.Delivery[],
  max: number,
  leaseMs: number | undefined,
  by: Ref | undefined,
  isInBranch = false,
): void => {
  const available = w.broker.deliverable(found);
  const { partitions } = found.settings;
  const partitionOf = (d: shapes.Delivery) => Number(BigInt(d.sequence) % BigInt(partitions));
  const met = [...new Set(deliveries.map(partitionOf))];
  // A message without a group may wait for its turn after a pause. That depends on what its process has served before.
  const mayWait = (m: Message) => m.hasPaused && (m.group === undefined || m.origin !== undefined);
  const passed = available.filter((m) => mayWait(m) && !deliveries.some(({ body }) => body === m.body));
  const inTurn = available.filter((m) => !passed.includes(m));
  const order = met.flatMap((partition) => inTurn.filter((m) => m.partition === partition));
  const isSuspect = (m: Message | undefined) =>
    leaseMs !== undefined && m?.deliveries === found.settings.maxDeliveries - 1 && m.deliveries > 0;
  const isAlone = isSuspect(order[0]);
  const mayHaveCrashed = isInBranch || order[0]?.hasLeaseRunOut === true;
  const marks = isAlone ? [mayHaveCrashed || undefined] : deliveries.map(() => undefined);
  expect(deliveries.map(({ alone }) => alone)).toEqual(marks);
  expect(order.slice(1, deliveries.length).some(isSuspect), "a suspect is not alone").toBe(false);
  // The search may have gone on in any partition that it had not met.
  const rest = Map.groupBy(inTurn, (m) => m.partition).entries();
  const unmet = [...rest].flatMap(([partition, [m]]) => (met.includes(partition ?? -1) ? [] : [m]));
  const next = order.length > deliveries.length ? [order[deliveries.length]] : unmet;
  const endsEarly =
    isAlone || (deliveries.length > 0 && deliveries.length < max && [...next, ...passed].some(isSuspect));
  if (!endsEarly) expect(deliveries.length, "number of deliveries").toBe(Math.min(max, available.length));
  expect(deliveries.map(({ body }) => body)).toEqual(order.slice(0, deliveries.length).map((m) => m.body));
  for (const [i, result] of deliveries.entries()) {
    const m = order[i];
    if (m === undefined) continue;
    w.learn(m, result, found);
    const delivery = deliver(w, found, m, leaseMs, by);
    expect(result).toMatchObject({ redelivered: m.deliveries > 1, deliveryCount: m.deliveries });
    // The model does not know when a message was moved to its dead-letter queue.
    if (m.origin === undefined) expect(result.enqueuedAt).toBe(new Date(m.putAtMs).toISOString());
    expect(result.leaseExpiresAt).toBe(
      leaseMs === undefined ? undefined : new Date(w.broker.nowMs + leaseMs).toISOString(),
    );
    if (leaseMs !== undefined) w.given.push({ deliveryId: result.deliveryId, delivery });
  }
  w.broker.settle();
};

const deliver = (
  w: World,
  queue: Queue,
  message: Message,
  leaseMs: number | undefined,
  by: Ref | undefined,
): Delivery => {
  message.deliveries += 1;
  if (leaseMs === undefined) w.broker.leave(queue, [message], "accepted");
  else Object.assign(message, { state: "leased", lease: { expiresAtMs: w.broker.nowMs + leaseMs, by } });
  return { message, queue, lease: message.lease };
};
