/** Stores calls as commands of their session, and runs the worker that executes them. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "vitest";
import { type Client, deferred } from "../../support/http/client.ts";
import type { Answer } from "../../support/http/http.ts";
import type { Problem } from "../../support/http/problems.ts";
import type { Completion } from "../../support/http/shapes.ts";
import { browseAll, expectOk } from "../../support/steps/moves.ts";
import type { Check, CommandScope, PendingCommand } from "./backlog.ts";
import type { Message, Queue, Ref } from "./values.ts";
import type { World } from "./world.ts";

/** Sends a call, or stores it as a command if `later` is a session. */
export const send = async <T>(
  w: World,
  how: { readonly at: number; readonly later: Ref | undefined; readonly said: string; readonly scope: CommandScope },
  call: (c: Client) => Promise<Answer<T>>,
  check: Check<T>,
): Promise<void> => {
  const { at, later: by, said } = how;
  if (by !== undefined) {
    await sendLater(w, { ...how, by }, call, check);
    return;
  }
  const answer = await call(w.client(at));
  w.note(said, answer);
  check(answer);
};

/** Stores a call as a command. Returns the response, or undefined if it was refused. */
export const sendLater = async <T>(
  w: World,
  {
    at,
    by,
    said,
    scope,
  }: { readonly at: number; readonly by: Ref; readonly said: string; readonly scope: CommandScope },
  call: (c: Client) => Promise<Answer<T>>,
  check: Check<T>,
): Promise<Answer<unknown> | undefined> => {
  if (!w.backlog.canAdd(by.name, scope)) await work(w);
  const answer: Answer<unknown> = await call(w.client(at, by).later);
  w.note(`later by ${by.name}@${by.epoch}: ${said}`, answer);
  if (w.isRefused(answer, w.broker.admit(by))) return undefined;
  expect(deferred(answer)).toBe(String(w.backlog.add(by, scope, "session", check as Check<never>)));
  return answer;
};

/** Waits until the session has this many pending commands. Then a waiting call has stored its command. */
export const untilOpen = async (w: World, session: string, count: number): Promise<void> => {
  for (let round = 0; round < 1000; round++) {
    if (expectOk(await w.client(0).getSession(session)).incompleteCommands === String(count)) return;
    await sleep(5);
  }
  throw new Error(`session ${session} never had ${count} pending commands`);
};

/** Runs the worker, and compares the results with the reference broker: the commands in order, then the transient messages. */
export const work = async (w: World): Promise<void> => {
  const { open, transient } = w.backlog;
  if (open.length === 0 && transient.length === 0) return;
  for (const name of w.queues) await w.syncDeadLetters(name);
  await w.runWorker();
  w.backlog.open = [];
  const completions = await completionsOf(w, open);
  for (const one of open) {
    const answer = typeof one.replyTo === "object" ? await one.replyTo : completions.get(one.id);
    w.note(`  ${one.by.name}'s ${one.id}`, answer);
    one.check(answer as Answer<never> | undefined);
  }
  for (const { queue, messages } of w.backlog.transient.splice(0)) arrive(w, queue, messages);
  w.broker.settling.clear();
  w.broker.settle();
  for (const queue of w.broker.queues.values()) await find(w, queue);
};

/** Reads the completions of these commands. There must be one for each command whose result goes to the session. */
const completionsOf = async (
  w: World,
  open: readonly PendingCommand[],
): Promise<ReadonlyMap<number, Answer<unknown>>> => {
  const [first] = open;
  if (first === undefined) return new Map();
  const { name } = first.by;
  const result = open.filter(
    ({ by, replyTo }) => replyTo === "session" && !w.broker.detached.has(`${by.name}@${by.epoch}`),
  );
  const page = expectOk(await w.client(0).completions(name, { after: String(first.id - 1) }));
  expect(page.completions.map(({ commandId }) => commandId)).toEqual(result.map(({ id }) => String(id)));
  expect(page.completedThrough).toBe(String(w.backlog.highest(name)));
  for (const one of result) w.backlog.tell(one, w.broker.nowMs);
  return new Map(page.completions.map((completion) => [Number(completion.commandId), answerOf(completion)]));
};

/** Converts a completion to the response that the call would have had. */
const answerOf = ({ status, body }: Completion): Answer<unknown> => ({
  status,
  body,
  problem: status < 400 ? undefined : (body as Problem),
  headers: new Headers(),
  receipt: { wru: 0, rru: 0 },
});

/** Enqueues transient messages in the model. A full queue drops and counts them; a deleted one ignores them. */
const arrive = (w: World, queue: Queue, messages: readonly Message[]): void => {
  if (queue.deletedAtMs !== undefined) return;
  if (w.broker.enqueue(new Map([[queue, messages]])) === undefined) drop(queue, messages);
};

/** Counts dropped messages as enqueued and settled. */
export const drop = (queue: Queue, messages: readonly Message[]): void => {
  queue.enqueued += messages.length;
  queue.settled.push(...messages);
};

/** Learns values by browsing that no response contained: some message ids, and the partitions of messages without a session. */
const find = async (w: World, queue: Queue): Promise<void> => {
  const open = queue.messages.filter(({ partition, id, state }) => state !== "held" && (partition === -1 || !id));
  if (open.length === 0) return;
  const browsed = await browseAll(w.client(0), queue.name);
  for (const message of open) {
    const found = browsed.find(({ body }) => body === message.body);
    expect(found, `${message.body} on ${queue.name}`).toBeDefined();
    if (found !== undefined) w.learn(message, found, queue);
  }
};
