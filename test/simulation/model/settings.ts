/** Queue settings. There is no combination of rules whose result would be undefined. */
import * as fc from "fast-check";
import type { QueueSettings } from "../../support/http/shapes.ts";
import { contractDefaults } from "../../support/settings.ts";

export type Settings = Required<QueueSettings>;

export const defaults = contractDefaults;

/** Settings of ordinary queues. `isDead`: the queue has a dead-letter queue. */
const ordinary: readonly (QueueSettings & { readonly isDead?: true })[] = [
  {},
  { isDead: true },
  { leaseSeconds: 5 },
  { partitions: 2 },
  { partitions: 2, maxMessages: 3 },
  { maxDeliveries: 1, isDead: true },
  { maxDeliveries: 2, isDead: true },
  { maxDeliveries: 2 },
  { messageDurability: "always" },
  { messageDurability: "never" },
  { messageDurability: "never", maxMessages: 3, isDead: true },
  { messageDurability: "never", partitions: 2 },
  { messageDurability: "never", strictOrder: true },
  { strictOrder: true },
  { strictOrder: true, maxMessages: 3, isDead: true },
  { strictOrder: true, partitions: 2, maxDeliveries: 2, isDead: true },
  { messageTtlSeconds: 10 },
  { messageTtlSeconds: 10, isDead: true },
  { retentionSeconds: 20 },
  { retentionSeconds: 20, isDead: true },
  { maxMessages: 3 },
  { maxMessages: 3, isDead: true },
  { maxMessages: 2, messageTtlSeconds: 10, isDead: true },
  { maxMessages: 2, maxDeliveries: 1 },
  { maxBytes: 12 },
  { maxMessages: 3, overflow: "ring" },
  { maxBytes: 12, overflow: "ring" },
  // Here messages expire in the order in which they would be dropped, so the result is defined.
  { maxMessages: 2, messageTtlSeconds: 10, overflow: "ring", isDead: true },
];

/** Settings of dead-letter queues. They have no limits, because the model does not know when messages arrive there. */
const dead: readonly QueueSettings[] = [{}, {}, { maxDeliveries: 1 }, { maxDeliveries: 2 }, { leaseSeconds: 5 }];

export const choices: fc.Arbitrary<number> = fc.nat(ordinary.length * dead.length - 1);

/** One choice for each setting of an ordinary queue. */
export const eachChoice: readonly number[] = [...ordinary.keys()];

export const settingsOf = (choice: number, queue: string): Settings => {
  if (queue.endsWith(".dead")) return { ...defaults, ...dead[choice % dead.length] };
  const { isDead, ...settings } = ordinary[choice % ordinary.length] ?? {};
  const target = queue.endsWith("c") ? null : `${queue}.dead`;
  return { ...defaults, ...settings, deadLetterQueue: isDead === true ? target : null };
};
