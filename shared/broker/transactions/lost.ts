import type { Delivery } from "../../domain/delivery.ts";
import type { SettleOutcome } from "../../domain/message-batch.ts";
import { type Refusal, refuse } from "../../domain/refusal.ts";

/** Refuses work if one of its deliveries can't be accepted. `field` is the list in the request that names them. */
export const refuseLost = (
  field: string,
  deliveries: readonly Delivery[],
  outcomeOf: (delivery: Delivery) => SettleOutcome,
): Refusal | undefined => {
  const errors = deliveries.flatMap((delivery, i) => {
    const outcome = outcomeOf(delivery);
    return outcome === "ok" ? [] : [{ path: `${field}[${i}]`, message: outcome }];
  });
  if (errors.length === 0) return undefined;
  const detail = `${errors.length} of the deliveries can't be accepted any more: their leases were lost, or their messages were settled`;
  return { ...refuse("delivery-lost", detail), errors };
};
