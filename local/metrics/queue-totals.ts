import type { Backlog } from "../../shared/broker/queues/inspect/backlogs.ts";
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

  families(queues: readonly Backlog[]): readonly Family[] {
    const before = this.#highest;
    this.#highest = new Map();
    return TOTALS.map(([total, name, help]) => {
      const family = new Family(name, "counter", help);
      for (const queue of queues) {
        const series = `${total} ${queue.name} ${queue.generation}`;
        const value = Math.max(queue[total], before.get(series) ?? 0);
        this.#highest.set(series, value);
        family.set(value, { queue: queue.name });
      }
      return family;
    });
  }
}
