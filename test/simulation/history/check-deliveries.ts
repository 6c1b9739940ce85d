import { type Anomaly, inOrder } from "./anomaly.ts";
import { isSamePlace } from "./check-dead-letters.ts";
import { rulesOf } from "./ends.ts";
import { branchIn, effectOf, type Facts, isBefore, isPrepared, type Out, removalsOf } from "./facts.ts";
import type { Entry } from "./history.ts";
import { type IsWithin, timing } from "./timing.ts";

/** Delays and leases last as long as they should, each message is removed once, and pushed queues become empty. */
export const deliveries = (facts: Facts): readonly Anomaly[] => {
  const all = [...facts.outs.values()].flat();
  const isWithin = timing(facts);
  const rivals = Map.groupBy(all, ({ queue, delivered: { message, sequence, dead } }) => {
    // Dead letters don't wait for their group.
    const sent = dead === undefined ? facts.sent.get(message) : undefined;
    const group = sent?.group ?? sent?.key;
    return `${queue} ${group ?? sequence}`;
  });
  return [
    ...all.flatMap((out) => [...early(facts, out, isWithin), ...lostLease(facts, out)]),
    ...[...rivals.values()].flatMap((outs) => concurrent(facts, outs, isWithin)),
    ...[...facts.outs].flatMap(([message, outs]) => settledTwice(facts, message, outs)),
    ...all
      .filter(({ entry, queue }) => entry.request.call === "drain" && rulesOf(facts, queue).push !== undefined)
      .map(
        ({ entry, delivered }): Anomaly => ({
          name: "not pushed",
          says: `${delivered.message} was left on its queue`,
          slice: [entry],
        }),
      ),
  ];
};

const settlesOf = ({ settles }: Facts, { delivered }: Out) => settles.get(delivered.deliveryId) ?? [];

/** The deliveries of the same message from the same position that began after this one had ended. */
const redeliveries = ({ outs }: Facts, out: Out): readonly Out[] =>
  outs.get(out.delivered.message)?.filter((next) => isSamePlace(next, out) && isBefore(out.entry, next.entry)) ?? [];

const early = (facts: Facts, out: Out, isWithin: IsWithin): readonly Anomaly[] => {
  const { message } = out.delivered;
  const during = (cause: Entry, seconds: number | undefined, { entry }: Out): readonly Anomaly[] =>
    isWithin(entry, effectOf(facts, cause).atMs, seconds)
      ? [
          {
            name: "delivered too early",
            says: `${message} was delivered during its delay of ${seconds} s`,
            slice: inOrder(cause, entry),
          },
        ]
      : [];
  const sent = facts.sent.get(message);
  return [
    ...(sent === undefined ? [] : during(sent.entry, sent.delaySeconds, out)),
    ...settlesOf(facts, out).flatMap(({ entry, entry: { request }, status }) =>
      request.call === "release" && status === "released"
        ? redeliveries(facts, out).flatMap((next) => during(entry, request.delaySeconds, next))
        : [],
    ),
  ];
};

const lostLease = (facts: Facts, out: Out): readonly Anomaly[] =>
  settlesOf(facts, out).flatMap(({ entry, status = "" }): readonly Anomaly[] => {
    const next = redeliveries(facts, out).find((one) => isBefore(one.entry, entry));
    if (next === undefined || !["accepted", "released", "rejected", "kept"].includes(status)) return [];
    const says = `${out.delivered.message} was delivered again, and then ${status} with its old delivery id`;
    return [{ name: "lost lease accepted", says, slice: inOrder(out.entry, next.entry, entry) }];
  });

const settledTwice = (facts: Facts, message: string, outs: readonly Out[]): readonly Anomaly[] => {
  const slice = inOrder(...outs.flatMap((out) => removalsOf(facts, out)));
  return slice.length > 1 ? [{ name: "settled twice", says: `${slice.length} calls removed ${message}`, slice }] : [];
};

/** `outs`: the deliveries of one message, or of one group. Of any two, one must have ended before the other was made, unless they are of one run. */
const concurrent = (facts: Facts, outs: readonly Out[], isWithin: IsWithin): readonly Anomaly[] => {
  const outlasts = (a: Out, { entry }: Out): boolean => isLeased(facts, a, entry, isWithin) || isHeld(facts, a, entry);
  for (const a of outs) {
    const together = outs.filter(({ entry }) => entry === a.entry);
    const run = together.length <= (rulesOf(facts, a.queue).maxPerGroup ?? 1) ? together : [];
    const rivals = outs.filter((b) => b !== a && (!run.includes(b) || isSamePlace(a, b)));
    const b = rivals.find(
      (b) => !isBefore(b.entry, a.entry) && outlasts(a, b) && (isBefore(a.entry, b.entry) || outlasts(b, a)),
    );
    if (b === undefined) continue;
    const name = isSamePlace(a, b) ? "delivered during a lease" : "group delivered concurrently";
    const says = `${b.delivered.message} was delivered while ${a.entry.who} had ${a.delivered.message}`;
    return [{ name, says, slice: inOrder(a.entry, b.entry) }];
  }
  return [];
};

/** Whether nothing can have ended the lease before the end of `other`. That of a session ends with it, at any time. */
const isLeased = (facts: Facts, out: Out, other: Entry, isWithin: IsWithin): boolean => {
  const { request: acquire, atMs } = out.entry;
  const isEnd = ({ request }: Entry): boolean =>
    request.call === "end leases" && request.queue === out.queue && request.sequences.includes(out.delivered.sequence);
  return (
    acquire.call === "acquire" &&
    acquire.session === undefined &&
    settlesOf(facts, out).every(({ entry }) => isBefore(other, entry)) &&
    isWithin(other, atMs, acquire.leaseSeconds) &&
    facts.entries.filter(isEnd).every((end) => isBefore(end, out.entry) || isBefore(other, end))
  );
};

/** Whether a branch held the message during all of `other`. */
const isHeld = (facts: Facts, out: Out, other: Entry): boolean =>
  settlesOf(facts, out).some(({ entry, status }) => {
    const calls = branchIn(facts, entry)?.entries ?? [];
    return (
      status === "accepted" &&
      isBefore(entry, other) &&
      calls.some(isPrepared) &&
      calls.every((one) => isBefore(other, one) || !["commit", "rollback"].includes(one.request.call))
    );
  });
