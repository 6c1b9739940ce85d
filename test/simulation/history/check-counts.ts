import { type Anomaly, inOrder } from "./anomaly.ts";
import { type Facts, isBefore, isCertain, isRefused } from "./facts.ts";
import type { Entry } from "./history.ts";

/** At the end, a queue's depth equals the number of drained messages. */
export const depths = ({ entries }: Facts): readonly Anomaly[] =>
  entries.flatMap((drain): readonly Anomaly[] => {
    if (drain.request.call !== "drain" || drain.response === undefined || !("deliveries" in drain.response)) return [];
    const { queue } = drain.request;
    const rest = entries.findLast(
      ({ n, request }) =>
        n < drain.n && request.call === "stats" && request.isFinal === true && request.queue === queue,
    );
    if (rest?.response === undefined || !("stats" in rest.response)) return [];
    const { available, leased, held } = rest.response.stats;
    const found = drain.response.deliveries.length;
    if (available === found && leased === 0 && held === 0) return [];
    const says = `the final stats of ${queue} are ${available} available, ${leased} leased, ${held} held, but its drain found ${found} messages`;
    return [{ name: "wrong depth", says, slice: inOrder(rest, drain) }];
  });

/** The change counter never decreases, and counters include at least all acknowledged changes. */
export const counters = (facts: Facts): readonly Anomaly[] => {
  const reads = facts.entries.filter(({ request }) => request.call === "stats");
  const byQueue = Map.groupBy(reads, ({ request }) => ("queue" in request ? request.queue : ""));
  return [...byQueue].flatMap(([queue, all]) => [...decreasing(queue, all), ...tooLow(facts, queue, all)]);
};

const countsOf = ({ response }: Entry) => (response !== undefined && "stats" in response ? response.stats : undefined);

const decreasing = (queue: string, reads: readonly Entry[]): readonly Anomaly[] => {
  for (const [i, later] of reads.entries()) {
    for (const earlier of reads.slice(0, i)) {
      const [a, b] = [countsOf(earlier), countsOf(later)];
      if (a === undefined || b === undefined || !isBefore(earlier, later)) continue;
      // The others count an attempt before it is made, and are corrected if it fails.
      if (b.changes < a.changes) {
        const says = `changes of ${queue} went from ${a.changes} to ${b.changes}`;
        return [{ name: "counter decreased", says, slice: inOrder(earlier, later) }];
      }
    }
  }
  return [];
};

/** A read includes everything that was acknowledged before it began. */
const tooLow = (facts: Facts, queue: string, reads: readonly Entry[]): readonly Anomaly[] => {
  const ends = [...facts.sent.values()]
    .filter((sent) => sent.queue === queue && sent.xid === undefined && sent.isPersisted && isCertain(sent.entry))
    .filter(({ key, message }) => key === undefined || facts.outs.has(message))
    .map(({ entry }) => entry);
  for (const read of reads) {
    const counts = countsOf(read);
    const certain = ends.filter((entry) => isBefore(entry, read));
    if (counts === undefined || counts.enqueued >= certain.length) continue;
    const says = `enqueued of ${queue} is ${counts.enqueued} after ${certain.length} acknowledged messages`;
    return [{ name: "counter too low", says, slice: inOrder(certain.at(-1), read) }];
  }
  return [];
};

/** After a newer epoch was returned, later calls with an older epoch must have no effect. */
export const fences = ({ recorded }: Facts): readonly Anomaly[] => {
  const entries = [...recorded.values()];
  const attached = entries.filter(
    ({ request, response }) => request.call === "attach" && response !== undefined && "epoch" in response,
  );
  for (const entry of entries) {
    const { request, response } = entry;
    const session = "session" in request ? request.session : undefined;
    if (
      session === undefined ||
      session.epoch === 0 ||
      request.call === "attach" ||
      response === undefined ||
      isRefused(entry)
    )
      continue;
    const newer = attached.find(
      (attach) =>
        attach.request.call === "attach" &&
        attach.request.session.name === session.name &&
        attach.response !== undefined &&
        "epoch" in attach.response &&
        attach.response.epoch > session.epoch &&
        isBefore(attach, entry),
    );
    if (newer !== undefined) {
      return [
        {
          name: "old epoch accepted",
          says: `epoch ${session.epoch} of ${session.name} could still call ${request.call}`,
          slice: inOrder(newer, entry),
        },
      ];
    }
  }
  return [];
};
