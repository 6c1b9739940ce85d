import { partitionOf } from "../../shared/broker/queues/inspect/list.ts";
import { sumOf } from "../../shared/records/queue.ts";
import type { Item } from "../../shared/records/write.ts";
import { Family } from "./exposition.ts";

const TOTALS = [
  ["enqueued", "queue_enqueued_total", "Messages that were added to a queue."],
  ["settled", "queue_settled_total", "Messages that were accepted, purged, redriven or dropped."],
  ["deadLettered", "queue_dead_lettered_total", "Messages that a queue moved to its dead-letter queue."],
  ["dropped", "queue_dropped_total", "Messages that a queue dropped, for any reason."],
] as const;

/** The totals of the queues. They go back when a call fails, which Prometheus would take for a reset, so these never do. */
export class QueueTotals {
  /** The values of the last scrape. */
  #highest = new Map<string, number>();

  /** `queues`: the counters of each queue's partitions, by its name. */
  families(queues: readonly (readonly [name: string, counters: readonly Item[]])[]): readonly Family[] {
    const before = this.#highest;
    this.#highest = new Map();
    return TOTALS.map(([total, name, help]) => {
      const family = new Family(name, "counter", help);
      for (const [queue, counters] of queues) {
        const series = `${total} ${queue} ${counters[0] && partitionOf(counters[0]).generation}`;
        const value = Math.max(sumOf(counters, total), before.get(series) ?? 0);
        this.#highest.set(series, value);
        family.set(value, { queue });
      }
      return family;
    });
  }
}
