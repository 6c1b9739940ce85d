/** Calls that several chapters make. */
import type { Deliveries } from "../../client/src/api.ts";
import type { Scope } from "../lines/calls.ts";
import type { Stage } from "./stage.ts";

export async function attach(stage: Stage, session: string): Promise<Scope> {
  const { epoch } = await stage.call<{ epoch: number }>("PUT", `/sessions/${session}`);
  return { session, epoch };
}

export const enqueue = (stage: Stage, queue: string, bodies: readonly string[], scope?: Scope): Promise<unknown> =>
  stage.call("POST", `/queues/${queue}/messages`, { messages: bodies.map((body) => ({ body })) }, scope);

/** Leases the queue's first messages, and returns the ids of their deliveries. */
export async function lease(stage: Stage, queue: string, scope: Scope, maxMessages = 1): Promise<readonly string[]> {
  const { deliveries } = await stage.call<Deliveries>("POST", `/queues/${queue}/deliveries`, { maxMessages }, scope);
  return deliveries.map(({ deliveryId }) => deliveryId);
}

/** Removes the available messages, and returns their bodies. */
export async function drain(stage: Stage, queue: string): Promise<readonly unknown[]> {
  const wanted = { maxMessages: 10, settle: "none" };
  const { deliveries } = await stage.call<Deliveries>("POST", `/queues/${queue}/deliveries`, wanted);
  return deliveries.map(({ body }) => body);
}
