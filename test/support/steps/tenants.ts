import { SEQUENCES_OF_A_LANE } from "../../../shared/domain/queue.ts";
import type { Client } from "../http/client.ts";
import type { Delivery, MessageInput, QueueSettings } from "../http/shapes.ts";
import { take } from "./moves.ts";

export const withTenants = (more: object = {}): QueueSettings => ({ ...more, tenants: true }) as QueueSettings;

export const jobsOf = (tenant: string, count: number): readonly MessageInput[] =>
  Array.from({ length: count }, (_, i) => ({ body: `${tenant} ${i}`, tenant }));

/** The partitions that have messages of each tenant, numbered within their lane. Those of a lane take turns in its sequences. */
export const partitionsByTenant = (
  messages: readonly { readonly tenant?: string | undefined; readonly sequence: string }[],
  partitions = 8,
): ReadonlyMap<string | undefined, readonly number[]> =>
  new Map(
    [...Map.groupBy(messages, ({ tenant }) => tenant)].map(([tenant, own]) => [
      tenant,
      [...new Set(own.map(({ sequence }) => Number((BigInt(sequence) % SEQUENCES_OF_A_LANE) % BigInt(partitions))))],
    ]),
  );

/** Leases all that the limits allow, for an hour. One call may not look at all partitions. */
export const takeAll = async (c: Client, queue: string): Promise<readonly Delivery[]> => {
  const taken = await take(c, queue, 500, 3_600);
  return taken.length === 0 ? [] : [...taken, ...(await takeAll(c, queue))];
};
