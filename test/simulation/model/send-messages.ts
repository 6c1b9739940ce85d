/**
 * Common part of all steps that send messages: to a queue or an exchange; immediately, in a branch, or as a command of a
 * session. Transient messages go through the command queue, and reach their queues when the worker runs.
 */
import * as fc from "fast-check";
import { expect } from "vitest";
import type { Client } from "../../support/http/client.ts";
import type { Answer } from "../../support/http/http.ts";
import type { Enqueued, MessageInput } from "../../support/http/shapes.ts";
import type { CommandScope } from "./backlog.ts";
import { isLater, process } from "./command.ts";
import { drop, sendLater, untilOpen, work } from "./send.ts";
import type { Branch, Headers, Message, Placed, Queue, Ref, Refused } from "./values.ts";
import { callerText, type Remembered, shortBody, type Who, type World } from "./world.ts";

/** The random properties of one message. */
interface Draft {
  readonly size: number;
  readonly ttlSeconds: number;
  readonly delaySeconds: number;
  /** 0: none. */
  readonly deduplication: number;
  readonly group: string;
  readonly headers: Headers;
  readonly isTransient: boolean;
}

export const plainDraft: Draft = {
  size: 0,
  ttlSeconds: 0,
  delaySeconds: 0,
  deduplication: 0,
  group: "",
  headers: {},
  isTransient: false,
};

const drafts: fc.Arbitrary<readonly Draft[]> = fc.array(
  fc.record({
    size: fc.constantFrom(0, 0, 0, 0, 6, 1500),
    ttlSeconds: fc.constantFrom(0, 0, 0, 0, 5),
    delaySeconds: fc.constantFrom(0, 0, 0, 0, 3),
    deduplication: fc.constantFrom(0, 0, 0, 1, 2),
    group: fc.constantFrom("", "", "", "g", "h"),
    headers: fc.constantFrom<Headers>({}, { k: "v" }, { k: "w" }, { k: "v", n: 1 }, { n: 1 }),
    isTransient: fc.nat(3).map((n) => n === 3),
  }),
  { minLength: 1, maxLength: 4 },
);

export const sendParameters = {
  at: process,
  drafts,
  key: fc.constantFrom(0, 0, 0, 0, 1, 2),
  isAgain: fc.boolean(),
  isLater,
};

export interface SendStep {
  readonly at: number;
  readonly who: Who;
  readonly xid: string | undefined;
  readonly drafts: readonly Draft[];
  /** The number of its idempotency key. 0: none. */
  readonly key: number;
  /** If the key was used before: repeat the same request, instead of sending another one with the same key. */
  readonly isAgain: boolean;
  /** Stores the call as a command. Only for sessions outside a branch. */
  readonly isLater: boolean;
  /** Describes the call in the history. */
  readonly word: string;
  readonly path: string;
  /** Other fields of the request body. */
  readonly body: object;
  readonly isMandatory: boolean;
  readonly scope: CommandScope;
  /** Evaluated when the call is executed, because a command is only routed then. */
  readonly missing: () => Refused;
  readonly routeOf: (headers: Headers) => readonly Queue[];
  /** Called with the number of messages that reached no queue. */
  readonly onUnroutable: (count: number) => void;
}

/** Sends the messages, and compares the response with the reference broker. */
export const sendMessages = async (w: World, p: SendStep): Promise<void> => {
  const by = w.ref(p.who, p.xid);
  const idempotency = p.key === 0 ? undefined : `${w.prefix}k${p.key}`;
  const known = idempotency === undefined ? undefined : w.remembered.get(idempotency);
  if (idempotency !== undefined && known !== undefined && known.untilMs > w.broker.nowMs) {
    await repeatKey(w, p, idempotency, known);
    return;
  }
  const isCommand = p.isLater && by !== undefined && p.xid === undefined;
  const hasLiveSession = p.xid === undefined && by !== undefined && w.broker.admit(by) === undefined;
  const messages = p.drafts.map((draft) => inputOf(w, p, draft, isCommand));
  const body = { messages, ...p.body };
  const headers = idempotency === undefined ? {} : { "idempotency-key": idempotency };
  const call = (c: Client) => c.call<Enqueued>("POST", p.path, { body, headers });
  const said = `${p.word} ${messages.map(messageText).join(" ")}${idempotency === undefined ? "" : ` key ${idempotency}`}`;
  const sendCall: SendCall = { p, by, messages };
  const remember = (answer: Answer<unknown>) => {
    if (idempotency === undefined) return;
    const untilMs = w.broker.nowMs + 86_400_000;
    const result = answer.problem?.code ?? answer.body;
    w.remembered.set(idempotency, { by: by?.name, xid: p.xid, path: p.path, body, answer: result, untilMs });
  };
  if (isCommand) {
    const at = { at: p.at, by, said, scope: p.scope };
    const stored = await sendLater(w, at, call, (answer) => applyAndCompare(w, sendCall, answer, p.missing()));
    if (stored !== undefined) remember(stored);
    return;
  }
  const mustWait = () => hasLiveSession && (w.backlog.owner === by.name || joinsBacklog(w, sendCall));
  if (mustWait() && by !== undefined && !w.backlog.canAdd(by.name, p.scope)) await work(w);
  if (mustWait() && by !== undefined) {
    await sendAfterPending(w, sendCall, by, said, call(w.client(p.at, by)), remember);
    return;
  }
  await finishConflicting(w, sendCall);
  const answer = await call(w.client(p.at, by, p.xid));
  w.note(`${said}${callerText(by, p.xid)}`, answer);
  const isOut = p.xid !== undefined && w.activeBranch(p.xid, by) === undefined;
  const refusal = w.broker.admit(by) ?? refusalFor(sendCall) ?? (isOut ? "illegal-state" : undefined);
  if (applyAndCompare(w, { ...sendCall, isKeyed: p.key > 0 }, answer, refusal)) remember(answer);
};

/** A call of a session with pending commands is executed after them. It only waits for its result if a message is persistent. */
const sendAfterPending = async (
  w: World,
  sendCall: SendCall,
  by: Ref,
  said: string,
  answered: Promise<Answer<Enqueued>>,
  remember: (answer: Answer<unknown>) => void,
): Promise<void> => {
  const { stored, transient, isPersisted } = byDurability(copiesOf(w, sendCall), by);
  if (refusalFor(sendCall) !== undefined || isPersisted || stored.size + transient.size === 0) {
    w.backlog.add(by, sendCall.p.scope, answered, (answer) =>
      applyAndCompare(w, sendCall, answer, refusalFor(sendCall)),
    );
    await untilOpen(w, by.name, w.backlog.open.length);
    w.note(`after the pending commands: ${said}${callerText(by, undefined)}`);
    await work(w);
    remember(await answered);
    return;
  }
  const answer = await answered;
  w.note(`after the pending commands, without waiting: ${said}${callerText(by, undefined)}`, answer);
  expect(answer.status).toBe(202);
  const ids = new Map(
    answer.body.messages.flatMap(({ messageId, duplicate }, i) =>
      duplicate ? [] : [[sendCall.messages[i]?.body, messageId] as const],
    ),
  );
  w.backlog.add(by, sendCall.p.scope, "nobody", () =>
    applyAndCompare(w, sendCall, undefined, refusalFor(sendCall), ids),
  );
  remember(answer);
};

/** Whether transient messages must join the session's pending commands, because their queue has strict order. */
const joinsBacklog = (w: World, sendCall: SendCall): boolean => {
  const { stored, isPersisted } = byDurability(copiesOf(w, sendCall), sendCall.by);
  return refusalFor(sendCall) === undefined && stored.size > 0 && !isPersisted;
};

/** Runs the worker first if the order of these messages and pending ones would be undefined. */
const finishConflicting = async (w: World, sendCall: SendCall): Promise<void> => {
  const { transient } = byDurability(copiesOf(w, sendCall), sendCall.by);
  const isMet = w.backlog.transient.some(
    ({ group, queue }) => transient.has(queue) && group !== groupOf(sendCall, queue),
  );
  if (sendCall.p.xid === undefined && (isMet || (transient.size > 0 && w.backlog.open.length > 0))) await work(w);
};

/** Messages of one group keep their order in the command queue. Without a session, each call is its own group. */
const groupOf = ({ by, messages }: SendCall, queue: Queue): string =>
  by?.name ?? `${messages[0]?.body} on ${queue.name}`;

/** Uses an idempotency key again. The same request gets the same response; another request is refused. */
const repeatKey = async (w: World, p: SendStep, idempotency: string, known: Remembered): Promise<void> => {
  const by = known.by === undefined ? undefined : w.ref({ session: w.sessions.indexOf(known.by), isOld: false });
  const body = p.isAgain ? known.body : { ...known.body, messages: [{ body: "another" }] };
  const headers = { "idempotency-key": idempotency };
  const c = w.client(p.at, by, known.xid);
  const answer = await (p.isLater ? c.later : c).call<Enqueued>("POST", known.path, { body, headers });
  w.note(`${known.path} ${p.isAgain ? "again" : "with another body"} key ${idempotency}`, answer);
  const result = typeof known.answer === "string" ? (known.answer as Refused) : undefined;
  if (!w.isRefused(answer, p.isAgain ? result : "idempotency-key-reused")) expect(answer.body).toEqual(known.answer);
};

/** A call that sends messages, with its session. */
interface SendCall {
  readonly p: SendStep;
  readonly by: Ref | undefined;
  readonly messages: readonly MessageInput[];
  /** It has an idempotency key. Then it also sends known duplicates to the worker, so that a retry sends the same messages. */
  readonly isKeyed?: boolean;
}

/** The copies of a message on its queues. */
interface Copies {
  readonly input: MessageInput;
  readonly places: readonly Placed[];
}

const inputOf = (w: World, p: SendStep, draft: Draft, isCommand: boolean): MessageInput => {
  const { ttlSeconds, delaySeconds, deduplication, group, headers, size, isTransient } = draft;
  // With a retention or a drop-oldest queue, it would be undefined which rule removes the message first. A command may be
  // routed to other queues when it runs.
  const hasTime =
    ttlSeconds > 0 &&
    !isCommand &&
    p
      .routeOf(headers)
      .every(
        ({ name, settings }) =>
          settings.retentionSeconds === null && settings.overflow !== "ring" && !name.endsWith(".dead"),
      );
  // The model learns positions from responses or by browsing. A response has no position for messages that are stored later,
  // and browsing does not show delayed ones. On a drop-oldest queue with a time to live, delayed messages would not expire in
  // the order in which they are dropped.
  const isDelayed =
    delaySeconds > 0 &&
    !isCommand &&
    !isTransient &&
    p
      .routeOf(headers)
      .every(
        ({ settings }) =>
          settings.messageDurability !== "never" &&
          (settings.overflow !== "ring" || settings.messageTtlSeconds === null),
      );
  const { body } = w.message(undefined, undefined, { size });
  const { cohort } = isTransient ? {} : w.cohortOf(body);
  return {
    body,
    ...(cohort !== undefined && { cohort }),
    headers,
    ...(isTransient && { deliveryMode: "transient" }),
    ...(hasTime && { ttlSeconds }),
    ...(isDelayed && { delaySeconds }),
    ...(deduplication > 0 && { deduplicationId: `${cohort === undefined ? "" : `${cohort}:`}d${deduplication}` }),
    ...(group !== "" && { group }),
  };
};

const copiesOf = (w: World, { p, by, messages }: SendCall): readonly Copies[] =>
  messages.map((input) => {
    const {
      body,
      headers = {},
      ttlSeconds = Number.POSITIVE_INFINITY,
      delaySeconds = 0,
      deduplicationId,
      group,
    } = input;
    const isTransient = input.deliveryMode === "transient";
    const times = { ttlMs: ttlSeconds * 1000, delayMs: delaySeconds * 1000 };
    const about = {
      body,
      headers: headers as Headers,
      ...times,
      cohort: input.cohort,
      deduplicationId,
      ...(group !== undefined && { group }),
      isTransient,
    };
    const queues = p.routeOf(about.headers);
    return { input, places: queues.map((queue) => ({ queue, message: w.message(by, queue, about) })) };
  });

const unroutableCount = ({ p, messages }: SendCall): number =>
  messages.filter(({ headers = {} }) => p.routeOf(headers as Headers).length === 0).length;

const refusalFor = (sendCall: SendCall): Refused =>
  sendCall.p.missing() ?? (sendCall.p.isMandatory && unroutableCount(sendCall) > 0 ? "no-route" : undefined);

const mustPersist = ({ messageDurability }: Queue["settings"], { isTransient }: Message): boolean =>
  messageDurability === "always" || (messageDurability === "default" && isTransient !== true);

type Targets = Map<Queue, readonly Message[]>;

/** Splits messages by queue into stored and transient ones. On a queue with strict order, a session stores all of them. */
const byDurability = (copies: readonly Copies[], by: Ref | undefined) => {
  const [stored, transient]: [Targets, Targets] = [new Map(), new Map()];
  let isPersisted = false;
  for (const { queue, message } of copies.flatMap(({ places }) => places)) {
    const { settings } = queue;
    if (mustPersist(settings, message)) isPersisted = true;
    const isStored = mustPersist(settings, message) || (settings.strictOrder && by !== undefined);
    const targets = isStored ? stored : transient;
    targets.set(queue, [...(targets.get(queue) ?? []), message]);
  }
  return { stored, transient, isPersisted };
};

/** Applies the call to the reference broker, and compares the response. Returns whether the call succeeded. */
const applyAndCompare = (
  w: World,
  sendCall: SendCall,
  answer: Answer<Enqueued> | undefined,
  refusal: Refused,
  ids?: ReadonlyMap<string | undefined, string>,
): boolean => {
  const { p, by } = sendCall;
  const activeBranch = w.activeBranch(p.xid, by);
  const copies = copiesOf(w, sendCall);
  const all = byDurability(copies, by);
  const isKeyed = sendCall.isKeyed === true && all.stored.size === 0;
  const everything = new Map([...all.stored, ...all.transient].map(([queue]) => [queue, ofQueue(copies, queue)]));
  const [stored, transient] =
    activeBranch === undefined ? [all.stored, all.transient] : [everything, new Map() as Targets];
  const expected = refusal ?? refusalFor(sendCall);
  const originals = expected === undefined ? w.broker.enqueue(stored, activeBranch) : undefined;
  const met = new Map(originals);
  if (w.isRefused(answer, expected ?? (originals === undefined ? "resource-limit-exceeded" : undefined))) {
    // No caller waits for the result: the messages are dropped, and counted on their queues.
    if (ids !== undefined && expected === undefined) for (const [queue, messages] of everything) drop(queue, messages);
    return false;
  }
  if (originals === undefined) return false;
  for (const m of [...everything.values()].flat()) {
    const id = ids?.get(m.body);
    if (id !== undefined) m.id = id;
  }
  for (const [queue, messages] of transient) {
    for (const m of messages) met.set(m, w.broker.originalOf(queue, m, messages) ?? m);
    const left = messages.filter((m) => w.broker.originalOf(queue, m) === undefined);
    if (left.length === 0) continue;
    w.backlog.transient.push({ group: groupOf(sendCall, queue), queue, messages: isKeyed ? messages : left });
  }
  if (answer !== undefined) checkEnqueued(w, copies, { originals: met, stored, transient }, answer, activeBranch);
  p.onUnroutable(copies.filter(({ places }) => places.length === 0).length);
  return true;
};

const ofQueue = (copies: readonly Copies[], queue: Queue): readonly Message[] =>
  copies.flatMap(({ places }) => places.flatMap((place) => (place.queue === queue ? [place.message] : [])));

const messageText = (message: MessageInput): string => {
  const { body, ttlSeconds, delaySeconds, deduplicationId = "", group, headers = {}, deliveryMode } = message;
  return [
    shortBody(body),
    deliveryMode ?? "",
    message.cohort ?? "",
    ttlSeconds === undefined ? "" : `ttl=${ttlSeconds}`,
    delaySeconds === undefined ? "" : `delay=${delaySeconds}`,
    deduplicationId,
    group === undefined ? "" : `group=${group}`,
    ...Object.entries(headers).map(([name, value]) => `${name}=${value}`),
  ]
    .filter(Boolean)
    .join("/");
};

const checkEnqueued = (
  w: World,
  copies: readonly Copies[],
  { originals, stored, transient }: { originals: ReadonlyMap<Message, Message>; stored: Targets; transient: Targets },
  answer: Answer<Enqueued>,
  activeBranch: Branch | undefined,
): void => {
  expect(answer.status).toBe(stored.size === 0 && transient.size > 0 ? 202 : 201);
  expect(answer.body.completed).toBe(activeBranch === undefined);
  expect(answer.body.messages.length).toBe(copies.length);
  const isNew = (place: Placed) => originals.get(place.message) === place.message;
  // A duplicate may come before its original in the call, because stored messages are enqueued before transient ones.
  for (const [i, { messageId }] of answer.body.messages.entries()) {
    for (const place of copies[i]?.places.filter(isNew) ?? []) w.learn(place.message, { messageId }, place.queue);
  }
  for (const [i, result] of answer.body.messages.entries()) {
    const places = copies[i]?.places ?? [];
    expect(result.queues.map(({ queue }) => queue).toSorted()).toEqual(
      places.map(({ queue }) => queue.name).toSorted(),
    );
    expect(result.messageId).toEqual(expect.any(String));
    expect(result.duplicate, copies[i]?.input.body).toBe(places.length > 0 && !places.some(isNew));
    for (const place of places) {
      const m = originals.get(place.message) ?? place.message;
      const sequence = result.queues.find(({ queue }) => queue === place.queue.name)?.sequence;
      const waits =
        activeBranch?.adds.some(({ message }) => message === m) === true ||
        transient.get(place.queue)?.includes(m) === true;
      expect(sequence === undefined, `${m.body} has no sequence yet`).toBe(waits);
      const messageId = isNew(place) ? result.messageId : (m.id ?? "");
      w.learn(m, { messageId, ...(sequence !== undefined && { sequence }) }, place.queue);
    }
    const ids = places.map((place) => (originals.get(place.message) ?? place.message).id);
    if (places.length > 0) expect(ids, "its id, or that of the original message").toContain(result.messageId);
  }
};
