import { SEQUENCES_OF_A_GROWTH, SEQUENCES_OF_A_LANE } from "../../../shared/domain/queue.ts";
import { type Anomaly, inOrder } from "./anomaly.ts";
import { rulesOf } from "./ends.ts";
import { effectOf, type Facts, isBefore, isCertain, redrivesBetween, removalsOf, type Sent } from "./facts.ts";
import type { Delivered, Entry } from "./history.ts";

/** Messages are delivered in the order in which they were enqueued. */
export const order = (facts: Facts): readonly Anomaly[] => [
  ...withinCalls(facts),
  ...betweenCalls(facts),
  ...withinSessions(facts),
  ...withinGroups(facts),
];

interface Placed {
  readonly message: string;
  readonly sequence: bigint;
  /** The entry that enqueued the message. For a branch, that is its answered commit. */
  readonly by: Entry;
}

/** The queue where it was enqueued. If it may have been redriven, its original position only counts from its enqueue. */
export const sequenceOf = (facts: Facts, sent: Sent): bigint | undefined => {
  const { entry, index, queue } = sent;
  const response =
    entry.response !== undefined && "sequences" in entry.response ? entry.response.sequences[index] : undefined;
  const seen = facts.outs.get(sent.message)?.find((out) => out.queue === queue);
  const isAtItsFirst = seen !== undefined && redrivesBetween(facts, queue, entry, seen.entry).length === 0;
  const sequence =
    response === undefined || response === "" ? (isAtItsFirst ? seen.delivered.sequence : undefined) : response;
  return sequence === undefined ? undefined : BigInt(sequence);
};

/** The messages of one call, of one branch on one queue, and of one response, each in their order. */
const withinCalls = (facts: Facts): readonly Anomaly[] => {
  const groups = Map.groupBy(facts.sent.values(), ({ entry, xid, queue }) =>
    // The next call of a branch may overtake one that got no response.
    xid === undefined || !isCertain(entry) ? `call ${entry.n} on ${queue}` : `branch ${xid} on ${queue}`,
  );
  const sendings = [...groups].flatMap(([group, all]) =>
    rising(
      `messages of ${group}`,
      all.flatMap((sent) => {
        const sequence = sequenceOf(facts, sent);
        return sequence === undefined ? [] : [{ message: sent.message, sequence, by: sent.entry }];
      }),
    ),
  );
  const answers = facts.entries.flatMap((entry) => {
    const { request, response } = entry;
    if (response === undefined || !("deliveries" in response)) return [];
    // A drain consists of several responses, each with the next message of a group.
    const isOfOneResponse = ({ message }: Delivered) =>
      request.call !== "drain" || (facts.sent.get(message)?.group ?? facts.sent.get(message)?.key) === undefined;
    return rising(
      "messages of one response",
      response.deliveries
        .filter(isOfOneResponse)
        .map(({ message, sequence }) => ({ message, sequence: BigInt(sequence), by: entry })),
    );
  });
  return [...sendings, ...answers];
};

/** The partition of a sequence, for queues that were declared with one. There is no order between partitions, or between lanes. */
export const partitionOf = ({ sequence }: Pick<Placed, "sequence">): string => {
  const partitions = sequence / SEQUENCES_OF_A_GROWTH || 1n;
  const lane = (sequence % SEQUENCES_OF_A_GROWTH) / SEQUENCES_OF_A_LANE;
  return `${sequence % partitions} of ${partitions} in lane ${lane}`;
};

const rising = (what: string, all: readonly Placed[]): readonly Anomaly[] =>
  [...Map.groupBy(all, partitionOf).values()].flatMap((some) => risingInPartition(what, some));

const risingInPartition = (what: string, all: readonly Placed[]): readonly Anomaly[] => {
  const at = all.findIndex((placed, i) => i > 0 && placed.sequence <= (all[i - 1]?.sequence ?? 0n));
  const [before, after] = [all[at - 1], all[at]];
  if (before === undefined || after === undefined) return [];
  return [
    {
      name: "reordered",
      says: `${what}: ${after.message} must come after ${before.message}`,
      slice: inOrder(before.by, after.by),
    },
  ];
};

/**
 * The messages of a session are on a queue in the order in which they were sent, as commands or not. This holds among
 * persistent messages and among transient ones; on a queue with strict order, for both together.
 */
const withinSessions = (facts: Facts): readonly Anomaly[] => {
  const groups = Map.groupBy(facts.sent.values(), ({ session, queue, xid, isPersisted }) => {
    if (session === undefined || xid !== undefined) return undefined;
    const isStrict = rulesOf(facts, queue).strictOrder === true;
    return `${session} to ${queue}: ${isStrict ? "all messages" : isPersisted ? "persistent messages" : "transient messages"}`;
  });
  return [...groups].flatMap(([group, all]): readonly Anomaly[] => {
    if (group === undefined) return [];
    const there = all.flatMap((sent): readonly Placed[] => {
      const sequence = sequenceOf(facts, sent);
      const by = facts.recorded.get(sent.entry.n) ?? sent.entry;
      return sequence === undefined ? [] : [{ message: sent.message, sequence, by }];
    });
    for (const later of there) {
      const earlier = there.find(
        (one) => isCertain(one.by) && isBefore(one.by, later.by) && one.sequence > later.sequence,
      );
      if (earlier === undefined) continue;
      const says = `${group}: ${later.message} was sent after ${earlier.message}, but is before it on the queue`;
      return [{ name: "reordered", says, slice: inOrder(earlier.by, later.by) }];
    }
    return [];
  });
};

/** A message of a group is only delivered when those before it have left their positions, or in one run with them. */
const withinGroups = (facts: Facts): readonly Anomaly[] => {
  const grouped = [...facts.sent.values()].filter(({ group }) => group !== undefined);
  return [...Map.groupBy(grouped, ({ group, queue }) => `${group} on ${queue}`)].flatMap(
    ([group, all]): readonly Anomaly[] => {
      const outsOf = ({ message, queue }: Sent) => facts.outs.get(message)?.filter((out) => out.queue === queue) ?? [];
      for (const earlier of all) {
        const sequence = String(sequenceOf(facts, earlier));
        // These calls found it still in its position.
        const witnesses = outsOf(earlier)
          .filter(({ delivered }) => delivered.sequence === sequence)
          .flatMap((out) => [out.entry, ...removalsOf(facts, out)]);
        for (const out of all.filter((later) => isSentBefore(facts, earlier, later)).flatMap(outsOf)) {
          if (out.entry.request.call === "acquire" && witnesses.includes(out.entry)) continue;
          const witness = witnesses.find((entry) => isBefore(out.entry, effectOf(facts, entry)));
          if (witness === undefined) continue;
          const says = `group ${group}: ${out.delivered.message} was delivered before ${earlier.message} was settled`;
          return [{ name: "reordered", says, slice: inOrder(earlier.entry, out.entry, witness) }];
        }
      }
      return [];
    },
  );
};

const isSentBefore = (facts: Facts, a: Sent, b: Sent): boolean => {
  if (a.entry === b.entry) return a.index < b.index;
  if (a.xid !== undefined && a.xid === b.xid) return isBefore(a.entry, b.entry);
  return a.isPersisted && isBefore(effectOf(facts, a.entry), effectOf(facts, b.entry));
};

/** Messages of an answered call come before the messages of all later calls. */
const betweenCalls = (facts: Facts): readonly Anomaly[] => {
  const byQueue = Map.groupBy(
    [...facts.sent.values()].flatMap((sent) => placed(facts, sent)),
    (one) => `${one.queue} ${partitionOf(one)}`,
  );
  return [...byQueue.values()].flatMap((all): readonly Anomaly[] => {
    const ended = all
      .filter(({ by, isThere }) => by.untilMs !== undefined && isThere)
      .toSorted((a, b) => (a.by.untilMs ?? 0) - (b.by.untilMs ?? 0));
    const begun = all.toSorted((a, b) => a.by.atMs - b.by.atMs);
    let highest: Placed | undefined;
    let next = 0;
    for (const later of begun) {
      for (let done = ended[next]; done !== undefined && (done.by.untilMs ?? 0) < later.by.atMs; done = ended[++next]) {
        if (highest === undefined || done.sequence > highest.sequence) highest = done;
      }
      if (highest !== undefined && later.sequence < highest.sequence) {
        return [
          {
            name: "reordered",
            says: `${later.message} was enqueued after ${highest.message}, but is before it on the queue`,
            slice: inOrder(highest.by, later.by),
          },
        ];
      }
    }
    return [];
  });
};

/** `isThere`: the message had its position when its call was answered. */
interface PlacedOn extends Placed {
  readonly queue: string;
  readonly isThere: boolean;
}

const placed = (facts: Facts, sent: Sent): readonly PlacedOn[] => {
  const sequence = sequenceOf(facts, sent);
  if (sequence === undefined) return [];
  const { message, queue, isPersisted: isThere } = sent;
  if (sent.xid === undefined) return [{ message, sequence, by: sent.entry, queue, isThere }];
  // Any of several attempts may have been the one that committed. Only a first attempt shows when.
  const commits = facts.branches.get(sent.xid)?.entries.filter(({ request }) => request.call === "commit") ?? [];
  const [only] = commits;
  return only === undefined || commits.length > 1 ? [] : [{ message, sequence, by: only, queue, isThere }];
};
