/** Holds the rows of the database against the messages. */
import { CONSUMERS_PER_BATCH } from "../../../shared/domain/limits.ts";
import { described, type Event, type Send } from "./history.ts";

export const promises = {
  lost: "guarantees 1 and 2: the message of a committed row arrives, and stays until a handler commits",
  invented: "guarantee 1: a message is sent only if its row is committed, and after that",
  duplicated: "guarantees 1 and 2: a message is sent once, and only one run of a handler commits",
  reordered: "guarantee 3: the messages of a group arrive in the order of their transactions",
  "wrong cancel": "guarantee 43: a job never commits after a cancel has succeeded, and its outcome agrees",
  "wrong last step":
    "client/src/db/long-jobs.ts: a fault of the database repeats only the last step, and none begins after an abort or a prepare",
  "wrong result":
    "docs/guides/transactions.md: a call that succeeds has committed, and one that rejects has not, or says so",
  "failed without a cause": "docs/guides/transactions.md: recovery finishes only what dead processes have left",
  "prepared twice": "client/src/coordinator/prepares.ts: no transaction fails because its pack has",
  "flushed too early": "docs/guides/outbox.md: a flush resolves when Cairn has all earlier rows",
  "row dropped": "docs/guides/outbox.md: a row that can't be sent is set aside, and no other",
  "miscounted bytes":
    "docs/reference/options.md: a queue stays within its limits, and only a full one refuses a message",
  unfinished: "docs/guides/transactions.md: when the faults end, the clients finish all work on their own",
  "wrong history":
    "docs/guides/history.md: the history shows only runs that happened, and lacks one only after a fault",
  "internal error": "a fault may make a call fail, and nothing else",
} as const;

export interface Anomaly {
  readonly name: keyof typeof promises;
  readonly says: string;
  /** The events that show it. */
  readonly slice: readonly Event[];
}

/** A transaction may well take so long after its prepare. */
const YOUNG_MS = 5_000;

type Of<What extends Event["what"]> = Event & { readonly what: What };

/** All that is known of one message. */
interface Trace {
  readonly send: Of<"send">;
  readonly result: Of<"result"> | undefined;
  readonly isCommitted: boolean;
  /** It has got its place in its group after this event. */
  readonly placedAfter: number;
  /** Its committed effects or its first plain handling, and where a drain has found it. */
  readonly arrivals: readonly Event[];
  readonly events: readonly Event[];
}

/** The history must end with the rows, the effects and the drained messages. */
export const check = (events: readonly Event[]): readonly Anomaly[] => {
  const byMessage = Map.groupBy(events, (event) => ("message" in event ? event.message : undefined));
  const results = new Map(all(events, "result").map((result) => [result.transaction, result]));
  const returns = new Map(all(events, "return").map(({ transaction, n }) => [transaction, n]));
  const traces = all(events, "send").map((send): Trace => {
    const [own, result] = [byMessage.get(send.message) ?? [], results.get(send.transaction)];
    byMessage.delete(send.message);
    const arrivals = [...all(own, "effect"), ...all(own, "plainly handled").slice(0, 1), ...all(own, "drained")];
    const [isCommitted, placedAfter] = [all(own, "row").length > 0, returns.get(send.transaction) ?? send.n];
    return { send, result, isCommitted, placedAfter, arrivals, events: result ? [...own, result] : own };
  });
  byMessage.delete(undefined);
  return [
    ...[...byMessage].map(([message, own]) => anomaly("invented", `${message} was never sent`, own)),
    ...traces.flatMap((trace) => rowAndMessage(trace, traces, events)),
    ...order(traces),
    ...all(events, "flush").flatMap((flush) => flushed(flush, traces)),
    ...setAside(events, traces),
    ...failedWithoutCause(events),
    ...lastSteps(events),
    ...all(events, "abort")
      .filter(({ ageMs }) => ageMs < YOUNG_MS)
      .map((event) =>
        anomaly("failed without a cause", `recovery has rolled back the young branch ${event.xid}`, [event]),
      ),
    ...all(events, "overlooked").map((event) =>
      anomaly("prepared twice", `the work of the stored pack ${event.xid} was prepared again`, [event]),
    ),
    ...all(events, "room")
      .filter(({ room }) => room !== "exact")
      .map((event) => anomaly("miscounted bytes", `${event.queue} is empty, and has ${event.room} room`, [event])),
    ...all(events, "unfinished").map((event) => anomaly("unfinished", event.line, [event])),
    ...all(events, "bug").map((event) => anomaly("internal error", "an unexpected error was thrown", [event])),
  ];
};

/** Only a fault or a restore of the service's table can keep a run out of the history. Faults of the clients and their network can't. */
export const missingRuns = (events: readonly Event[]): readonly Anomaly[] => {
  const excuses = ["a call to the table fails", "Cairn is restored from a backup"];
  if (all(events, "fault").some(({ name }) => excuses.includes(name))) return [];
  const shown = new Set(all(events, "shown done").map(({ message }) => message));
  return all(events, "effect")
    .filter(({ message }) => !shown.has(message))
    .map((effect) => anomaly("wrong history", `${effect.message} has its effect, but is not done`, [effect]));
};

/** Each anomaly with the events that show it. */
export const report = (anomalies: readonly Anomaly[]): string =>
  anomalies
    .map(
      ({ name, says, slice }) =>
        `${name}: ${says}\n  broken: ${promises[name]}\n${slice.map((event) => `  ${described(event)}\n`).join("")}`,
    )
    .join("")
    .replace(/x{100,}/g, "x…");

const all = <What extends Event["what"]>(events: readonly Event[], what: What): readonly Of<What>[] =>
  events.filter((event): event is Of<What> => event.what === what);

const anomaly = (name: Anomaly["name"], says: string, slice: readonly Event[]): Anomaly => ({
  name,
  says,
  slice: [...new Set(slice)].toSorted((a, b) => a.n - b.n),
});

const rowAndMessage = (
  { send, result, isCommitted, arrivals, events }: Trace,
  traces: readonly Trace[],
  history: readonly Event[],
): readonly Anomaly[] => {
  const isDue = isCommitted && send.fate === undefined;
  const [shown, handled] = [all(events, "shown done"), arrivals.filter(({ what }) => what !== "drained")];
  const hadIt = (consumer: string | undefined): boolean =>
    consumer === "push" ||
    (consumer === undefined && hasTooManyConsumers(send.queue, history)) ||
    [...all(events, "handle"), ...all(events, "plainly handled")].some(({ who }) => who === consumer);
  const told = send.fate === "undone" ? undefined : result?.result;
  const isCancelled = all(events, "shown cancelled").length > 0;
  const answers = all(events, "cancel answered").map(({ answer }) => answer);
  const mayBeCancelled =
    answers.includes("cancelled") ||
    answers.length < all(events, "cancel").length ||
    isNoneAfterFailure(events, history);
  const breaches: readonly (readonly [boolean, Anomaly["name"], string])[] = [
    [
      isDue && arrivals.length === 0 && !isCancelled && !mayBeAbsorbed(send, traces),
      "lost",
      "has its row, but no effect, and is on no queue",
    ],
    [!isDue && arrivals.length > 0, "invented", "has arrived, although no committed transaction has sent it"],
    [all(events, "handle").some((one) => !one.isRowVisible), "invented", "was delivered while its row was not visible"],
    [shown.length > Math.min(1, handled.length), "wrong history", "is done more often than a handler has succeeded"],
    [shown.some(({ consumer }) => !hadIt(consumer)), "wrong history", "is done by a consumer that has not handled it"],
    [isCancelled && arrivals.length > 0, "wrong cancel", "is cancelled, but has its effect or is on its queue"],
    [
      !isCancelled && answers.includes("cancelled"),
      "wrong cancel",
      "is not cancelled, although a cancel has succeeded",
    ],
    [isCancelled && !mayBeCancelled, "wrong cancel", "is cancelled, although no cancel has succeeded"],
    [arrivals.length > 1, "duplicated", `has arrived ${arrivals.length} times`],
    [told === "committed" && !isCommitted, "wrong result", "has no row, although its call has succeeded"],
    [
      (told === "failed" || told === "aborted") && isCommitted,
      "wrong result",
      "has its row, although its call has failed",
    ],
  ];
  return breaches.flatMap(([holds, name, says]) => (holds ? anomaly(name, `${send.message} ${says}`, events) : []));
};

/** `Run` in docs/reference/client.md: a batch keeps only so many names, and the runs of further consumers have none. */
const hasTooManyConsumers = (queue: string, history: readonly Event[]): boolean => {
  const acquires = all(history, "call").filter(({ line }) => line.startsWith(`POST /queues/${queue}/deliveries `));
  return new Set(acquires.map(({ who }) => who)).size > CONSUMERS_PER_BATCH;
};

/** `Queue.cancelJob`: if the service dies during a cancel, the repeated call may answer `none`. */
const isNoneAfterFailure = (own: readonly Event[], history: readonly Event[]): boolean =>
  all(own, "cancel answered").some(({ answer, who, n }) => {
    const since = all(own, "cancel").find((cancel) => cancel.who === who)?.n ?? n;
    const calls = all(history, "call").filter((call) => call.who === who && since < call.n && call.n < n);
    return answer === "none" && calls.some(({ line }) => /^DELETE \S+\/keys .*→ 5/.test(line));
  });

/** Only a message of the same key absorbs a send, and its handler runs after that. */
const mayBeAbsorbed = ({ key, queue, n }: Of<"send">, traces: readonly Trace[]): boolean =>
  key !== undefined &&
  traces.some(
    ({ send, arrivals, events }) =>
      send.key === key &&
      send.queue === queue &&
      arrivals.length > 0 &&
      [...all(events, "handle"), ...all(events, "drained")].some((one) => one.n > n),
  );

/** Whether the call that sent the message had succeeded before this event. */
const isKnownBefore = ({ result }: Trace, n: number): boolean => result?.result === "committed" && result.n < n;

const mustPrecede = (a: Trace, b: Trace): boolean =>
  a.send.transaction === b.send.transaction ? a.send.n < b.send.n : isKnownBefore(a, b.placedAfter);

/** A key is the default group of its job. */
const groupOf = ({ group, key }: Send): string | undefined => group ?? key;

const order = (traces: readonly Trace[]): readonly Anomaly[] => {
  const grouped = traces.filter(({ send, arrivals }) => groupOf(send) !== undefined && arrivals.length > 0);
  return [...Map.groupBy(grouped, ({ send }) => `${groupOf(send)} on ${send.queue}`)].flatMap(([group, members]) => {
    const arrived = members.toSorted((a, b) => (a.arrivals[0]?.n ?? 0) - (b.arrivals[0]?.n ?? 0));
    for (const [i, early] of arrived.entries()) {
      const late = arrived.slice(i + 1).find((one) => mustPrecede(one, early));
      if (late === undefined) continue;
      const says = `group ${group}: ${early.send.message} has overtaken ${late.send.message}`;
      return anomaly("reordered", says, [...late.events, ...early.events]);
    }
    return [];
  });
};

/** Without `outbox: true`, a plain job may be in its transaction's branch, for which no flush waits. */
const flushed = (flush: Of<"flush">, traces: readonly Trace[]): readonly Anomaly[] =>
  traces
    .filter(({ send }) => send.hasOutbox || groupOf(send) !== undefined)
    .filter(({ send }) => send.queue === flush.queue && send.fate === undefined)
    .filter((trace) => isKnownBefore(trace, flush.since) && !flush.found.includes(trace.send.message))
    .map(({ send, events }) => anomaly("flushed too early", `${send.message} was on no queue`, [...events, flush]));

const setAside = (events: readonly Event[], traces: readonly Trace[]): readonly Anomaly[] => {
  const invalid = traces.filter(({ send, isCommitted }) => send.fate === "invalid" && isCommitted);
  return all(events, "set aside")
    .filter(({ count }) => count !== invalid.length)
    .map((event) =>
      anomaly("row dropped", `${invalid.length} invalid rows were committed, but ${event.count} are set aside`, [
        ...invalid.map(({ send }) => send),
        event,
      ]),
    );
};

const lastSteps = (events: readonly Event[]): readonly Anomaly[] => {
  const prepares = all(events, "prepare");
  const releases = all(events, "call").filter(({ line }) => line.startsWith("POST /deliveries/release "));
  return [...Map.groupBy(all(events, "long job"), ({ delivery }) => delivery)].flatMap(([delivery, parts]) => {
    const own = [
      ...parts,
      ...prepares.filter(({ deliveries }) => deliveries.includes(delivery)),
      ...releases.filter(({ line }) => line.includes(`"${delivery}"`)),
    ].toSorted((a, b) => a.n - b.n);
    const order = own.map((one) => ("part" in one ? one.part : one.what === "call" ? "release" : one.what)).join();
    const breaches = [
      [/work.*work/, "its slow work has run twice"],
      [/abort.*step/, "a last step has begun after its signal had aborted"],
      [/prepare.*step/, "a last step has begun after its prepare"],
      [/^work,step,database fault,release/, "it was released although only the database had failed its last step"],
    ] as const;
    return breaches.flatMap(([pattern, says]) =>
      pattern.test(order) ? anomaly("wrong last step", `in the delivery ${delivery}, ${says}`, own) : [],
    );
  });
};

/** The crash of one process is no reason for a transaction of another to fail. */
const failedWithoutCause = (events: readonly Event[]): readonly Anomaly[] => {
  const first = all(events, "fault").find(({ name }) => !name.endsWith("before a crash"));
  return all(events.slice(0, first && events.indexOf(first)), "result")
    .filter(({ result }) => result === "failed" || result === "unknown")
    .map((event) => anomaly("failed without a cause", `${event.transaction} has failed before any fault`, [event]));
};
