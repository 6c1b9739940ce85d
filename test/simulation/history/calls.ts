/** The calls of the soak: how they are sent, and how the history records them. */
import type * as api from "../../../client/src/api.ts";
import type { Redelivery } from "../../../shared/domain/message-batch.ts";
import { contextHeaders } from "../../support/http/client.ts";
import type { Delivery, Settled } from "../../support/http/shapes.ts";
import { jobFieldsOf, wholeHistory } from "../mixed-work.ts";
import {
  type CallResponse,
  type Completed,
  copyOf,
  type Delivered,
  type DeliveryRef,
  type QueueRules,
  type Sending,
  type SessionAt,
  type ShownRun,
  type Work,
} from "./history.ts";
import type { Recorder } from "./recorder.ts";

const contextOf = (session: SessionAt | undefined, xid?: string, prefersAsync = false): Record<string, string> =>
  contextHeaders({
    ...(session && { session: session.name, epoch: session.epoch }),
    ...(xid && { xid }),
    prefersAsync,
  });

const inContext = (session: SessionAt | undefined, xid?: string) => ({
  ...(session !== undefined && { session }),
  ...(xid !== undefined && { xid }),
});

/** For a call that may have become a command. */
const orCommand =
  <B, T>(read: (body: B) => T) =>
  (body: B | api.Command): T | api.Command =>
    isCommand(body) ? { commandId: body.commandId } : read(body);

const isCommand = (body: unknown): body is api.Command =>
  typeof body === "object" && body !== null && "commandId" in body;

const fieldsOf = ({ isTransient = false, delaySeconds, ...fields }: Sending, index: number) => ({
  ...jobFieldsOf(fields, index),
  ...(isTransient && { deliveryMode: "transient" }),
  ...(delaySeconds !== undefined && { delaySeconds }),
});

export const declare = (to: Recorder, who: string, queue: string, rules: QueueRules, leaseSeconds: number) =>
  to.call(
    who,
    { call: "declare", queue, rules },
    {
      method: "PUT",
      path: `/queues/${queue}`,
      body: { deadLetterQueue: null, ...rules, leaseSeconds, history: wholeHistory },
    },
    () => ({ done: true as const }),
  );

export const enqueue = (
  to: Recorder,
  who: string,
  queue: string,
  messages: readonly string[],
  session?: SessionAt,
  xid?: string,
  { ttlSeconds, ...how }: Sending & { readonly ttlSeconds?: number } = {},
) =>
  to.call(
    who,
    {
      call: "enqueue",
      queue,
      messages,
      ...(ttlSeconds !== undefined && { ttlSeconds }),
      ...inContext(session, xid),
      ...how,
    },
    {
      method: "POST",
      path: `/queues/${queue}/messages`,
      headers: contextOf(session, xid, how.isLater),
      body: {
        messages: messages.map((body, i) => ({
          body,
          ...fieldsOf(how, i),
          ...(ttlSeconds !== undefined && { ttlSeconds }),
        })),
      },
    },
    orCommand((body: api.Enqueued) => ({
      // A message that was absorbed has the sequence of another.
      sequences: body.messages.map(({ queues: [first], duplicate }) => (duplicate ? "" : (first?.sequence ?? ""))),
    })),
  );

/** An exchange's name, a routing key, and the queues that its bindings lead to. */
export interface Route {
  readonly exchange: string;
  readonly routingKey: string;
  readonly queues: readonly string[];
}

/** The suffix of a publish's bodies. It shows that copies are identified by their queue too. */
const PUBLISHED = "*";

export const publish = (
  to: Recorder,
  who: string,
  { exchange, routingKey, queues }: Route,
  names: readonly string[],
  session?: SessionAt,
  xid?: string,
  how: Sending = {},
) => {
  const messages = names.map((name) => `${name}${PUBLISHED}`);
  return to.call(
    who,
    { call: "publish", exchange, queues, messages, ...inContext(session, xid), ...how },
    {
      method: "POST",
      path: `/exchanges/${exchange}/messages`,
      headers: contextOf(session, xid, how.isLater),
      body: { routingKey, messages: messages.map((body, i) => ({ body, ...fieldsOf(how, i) })) },
    },
    orCommand((body: api.Enqueued) => ({
      sequences: body.messages.flatMap((message) =>
        queues.map((name) => message.queues.find(({ queue }) => queue === name)?.sequence ?? ""),
      ),
    })),
  );
};

interface DeliveriesBody {
  readonly deliveries: readonly Pick<Delivery, "body" | "deliveryId" | "sequence" | "redelivered" | "deadLetter">[];
}

export const deliveriesIn = (body: DeliveriesBody, from: string): readonly Delivered[] =>
  body.deliveries.map(({ body: message, deliveryId, sequence, redelivered, deadLetter }) => ({
    message: message.endsWith(PUBLISHED) ? copyOf(message, deadLetter?.queue ?? from) : message,
    deliveryId,
    sequence,
    redelivered,
    ...(deadLetter !== undefined && {
      dead: { queue: deadLetter.queue, reason: deadLetter.reason, deliveryCount: deadLetter.deliveryCount },
    }),
  }));

export const acquire = async (
  to: Recorder,
  who: string,
  queue: string,
  maxMessages: number,
  leaseSeconds: number,
  session?: SessionAt,
  waitSeconds = 0,
) => {
  const response = await to.call(
    who,
    { call: "acquire", queue, leaseSeconds, ...inContext(session) },
    {
      method: "POST",
      path: `/queues/${queue}/deliveries`,
      headers: contextOf(session),
      body: { maxMessages, leaseSeconds, waitSeconds, maxPerGroup: Math.min(maxMessages, 10) },
    },
    (body: DeliveriesBody) => ({ deliveries: deliveriesIn(body, queue) }),
  );
  return response !== undefined && "deliveries" in response ? response.deliveries : [];
};

const statusesIn = (body: Settled) => ({ statuses: body.outcomes.map(({ status }) => status) });

export const refsOf = (deliveries: readonly DeliveryRef[]): readonly DeliveryRef[] =>
  deliveries.map(({ message, deliveryId }) => ({ message, deliveryId }));

const idsOf = (deliveries: readonly DeliveryRef[]) => ({ deliveryIds: deliveries.map(({ deliveryId }) => deliveryId) });

export const accept = (
  to: Recorder,
  who: string,
  deliveries: readonly DeliveryRef[],
  session?: SessionAt,
  xid?: string,
  isLater = false,
) =>
  to.call(
    who,
    { call: "accept", deliveries: refsOf(deliveries), ...inContext(session, xid), ...(isLater && { isLater }) },
    { method: "POST", path: "/deliveries/accept", headers: contextOf(session, xid, isLater), body: idsOf(deliveries) },
    orCommand(statusesIn),
  );

/** One request that accepts and acquires. The history has a call for each. */
export const refill = async (
  to: Recorder,
  who: string,
  queue: string,
  done: readonly DeliveryRef[],
  leaseSeconds: number,
) => {
  const atMs = performance.now();
  const body = { accept: idsOf(done).deliveryIds, maxMessages: done.length, leaseSeconds, waitSeconds: 0 };
  const reply = await to.send({ method: "POST", path: `/queues/${queue}/deliveries`, body });
  if (reply !== undefined && "refused" in reply)
    throw new Error(`an acquire that accepts was refused: ${reply.refused}`);
  const answer = reply?.body as (DeliveriesBody & Settled) | undefined;
  const deliveries = answer ? deliveriesIn(answer, queue) : [];
  to.add(`${who}, refilling`, { call: "accept", deliveries: refsOf(done) }, answer && statusesIn(answer), atMs);
  to.add(`${who}, refilling`, { call: "acquire", queue, leaseSeconds }, answer && { deliveries }, atMs);
  return deliveries;
};

const completedIn = ({ completions, completedThrough }: api.Completions) => ({
  completions: completions.map(({ commandId, status, body }): Completed => {
    const { messages, outcomes, code } = (body ?? {}) as Partial<api.Enqueued & Settled & api.Problem>;
    return {
      id: commandId,
      status,
      ...(status >= 400 && { refused: String(code) }),
      ...(messages !== undefined && {
        places: messages.map(({ queues }) =>
          Object.fromEntries(queues.map(({ queue, sequence = "" }) => [queue, sequence])),
        ),
      }),
      ...(outcomes !== undefined && { statuses: outcomes.map((outcome) => outcome.status) }),
    };
  }),
  through: completedThrough,
});

export const completions = (to: Recorder, who: string, name: string, after: string, isFinal = false) =>
  to.call(
    who,
    { call: "completions", session: { name, epoch: 0 }, after, ...(isFinal && { isFinal }) },
    { method: "GET", path: `/sessions/${name}/completions?after=${after}` },
    completedIn,
  );

export const release = (to: Recorder, who: string, deliveries: readonly DeliveryRef[], how: Redelivery) =>
  to.call(
    who,
    { call: "release", deliveries: refsOf(deliveries), ...how },
    { method: "POST", path: "/deliveries/release", body: { ...idsOf(deliveries), ...how } },
    statusesIn,
  );

/** To their dead-letter queue, or dropped if there is none. */
export const reject = (to: Recorder, who: string, queue: string, deliveries: readonly DeliveryRef[]) =>
  to.call(
    who,
    { call: "reject", queue, deliveries: refsOf(deliveries) },
    { method: "POST", path: "/deliveries/reject", body: { ...idsOf(deliveries), reason: "the soak says so" } },
    statusesIn,
  );

export const redrive = (to: Recorder, who: string, queue: string) =>
  to.call(
    who,
    { call: "redrive", queue },
    { method: "POST", path: `/queues/${queue}/redrive`, body: {} },
    ({ redriven }: api.Redriven) => ({ redriven }),
  );

export const attach = (to: Recorder, who: string, name: string, timeoutSeconds: number) =>
  to.call(
    who,
    { call: "attach", session: { name, epoch: 0 } },
    { method: "PUT", path: `/sessions/${name}`, body: { timeoutSeconds } },
    ({ epoch }: api.Attached) => ({ epoch }),
  );

export const detach = (to: Recorder, who: string, session: SessionAt) =>
  to.call(
    who,
    { call: "detach", session },
    { method: "DELETE", path: `/sessions/${session.name}`, headers: contextOf(session) },
    () => ({ done: true as const }),
  );

export const verb = (
  to: Recorder,
  who: string,
  call: "start" | "end" | "prepare" | "commit" | "rollback",
  xid: string,
  session?: SessionAt,
  body: Readonly<Record<string, unknown>> = {},
) =>
  to.call(
    who,
    { call, xid, ...inContext(session) },
    { method: "POST", path: `/dtx/${xid}/${call}`, headers: contextOf(session), body },
    ({ xa }: api.Verb) => ({ xa }),
  );

/** A prepare or a one-phase commit that brings all the work of its branch. */
export const withWork = (to: Recorder, who: string, call: "prepare" | "commit", xid: string, work: Work) =>
  to.call(
    who,
    { call, xid, work },
    {
      method: "POST",
      path: `/dtx/${xid}/${call}`,
      body: { ...(call === "commit" && { onePhase: true }), ...bodyOf(work) },
    },
    ({ xa }: api.Verb) => ({ xa }),
  );

const bodyOf = (work: Work) => ({
  accept: work.flatMap((part) => (part.call === "accept" ? idsOf(part.deliveries).deliveryIds : [])),
  enqueue: work
    .filter((part) => part.call === "enqueue")
    .map(({ queue, messages, ...how }) => ({
      queue,
      messages: messages.map((body, i) => ({ body, ...fieldsOf(how, i) })),
    })),
});

export interface BranchCall {
  readonly call: "prepare" | "commit";
  readonly xid: string;
  readonly work?: Work;
}

interface BranchResult {
  readonly xid: string;
  readonly xa: string;
  readonly problem?: { readonly status: number; readonly code: string; readonly state?: string };
}

/** One request for several branches. The history has a call for each. */
export const together = async (to: Recorder, who: string, calls: readonly BranchCall[]) => {
  const atMs = performance.now();
  const list = (verb: string) =>
    calls.filter(({ call }) => call === verb).map(({ xid, work }) => ({ xid, ...(work && bodyOf(work)) }));
  const reply = await to.send({
    method: "POST",
    path: "/dtx",
    body: { prepare: list("prepare"), commit: list("commit") },
  });
  if (reply !== undefined && "refused" in reply) throw new Error(`POST /dtx was refused: ${reply.refused}`);
  const results = Object.values((reply?.body ?? {}) as Record<string, readonly BranchResult[]>).flat();
  return calls.map((request) => {
    const result = results.find(({ xid }) => xid === request.xid);
    const response = result && responseIn(result);
    to.add(who, request, response, atMs);
    return { request, response };
  });
};

const responseIn = ({ xa, problem }: BranchResult): CallResponse | undefined => {
  if (problem === undefined) return { xa };
  const { status, code, state } = problem;
  return status >= 500 ? undefined : { refused: code, ...(state !== undefined && { state }) };
};

export const stats = (to: Recorder, who: string, queue: string, isFinal = false) =>
  to.call(
    who,
    { call: "stats", queue, ...(isFinal && { isFinal }) },
    { method: "GET", path: `/queues/${queue}` },
    (body: api.QueueWithStats) => {
      const { available, leased, held, enqueued, settled, deadLettered, changeCounter } = body.stats;
      return {
        stats: {
          available: Number(available),
          leased: Number(leased),
          held: Number(held),
          enqueued: Number(enqueued),
          settled: Number(settled),
          deadLettered: Number(deadLettered),
          changes: Number(changeCounter),
        },
      };
    },
  );

export const outcome = (to: Recorder, xid: string) =>
  to.call("the end", { call: "outcome", xid }, { method: "GET", path: `/dtx/${xid}` }, ({ state }: api.Branch) => ({
    outcome: state === "committed" || state === "rolled-back" ? state : ("unknown" as const),
  }));

/** Acquires everything on a queue, as one entry. Throws if a response is lost, because then the contents are unknown. */
export const drain = async (to: Recorder, queue: string): Promise<void> => {
  const taken: Delivered[] = [];
  for (;;) {
    await retryStuck(to, queue);
    const reply = await to.send({
      method: "POST",
      path: `/queues/${queue}/deliveries`,
      body: { maxMessages: 500, settle: "none" },
    });
    if (reply === undefined || "refused" in reply) throw new Error(`the drain of ${queue} got no response`);
    const some = deliveriesIn(reply.body as DeliveriesBody, queue);
    taken.push(...some);
    if (some.length === 0) break;
  }
  to.add("the end", { call: "drain", queue }, { deliveries: taken });
  to.add("the end", { call: "runs", queue }, { runs: await runsOf(to, queue) });
};

/** Without a dead-letter queue, a rejected message would wait for an hour. */
const retryStuck = async (to: Recorder, queue: string): Promise<void> => {
  const reply = await to.send({ method: "GET", path: `/queues/${queue}/messages?state=retrying&limit=500` });
  if (reply === undefined || "refused" in reply) throw new Error(`the retries of ${queue} got no response`);
  const sequences = (reply.body as api.MessagePage).messages.map(({ sequence }) => sequence);
  if (sequences.length > 0) await to.send({ method: "POST", path: `/queues/${queue}/delays/end`, body: { sequences } });
};

const runsOf = async (to: Recorder, queue: string, from = ""): Promise<readonly ShownRun[]> => {
  const reply = await to.send({ method: "GET", path: `/queues/${queue}/runs?limit=500${from}` });
  if (reply === undefined || "refused" in reply) throw new Error(`the runs of ${queue} got no response`);
  const { runs, cursor } = reply.body as api.RunPage;
  return [
    ...runs.map(({ body = "", outcome, attempt, enqueuedAt }) => ({ body, outcome, attempt, enqueuedAt })),
    ...(cursor === undefined ? [] : await runsOf(to, queue, `&cursor=${cursor}`)),
  ];
};
