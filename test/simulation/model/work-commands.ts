/** Prepares and one-phase commits with the whole work of a branch. */
import * as fc from "fast-check";
import { expect } from "vitest";
import { acquireMessages, acquiring } from "./acquire-commands.ts";
import { checkVerdict, syncDeadLettersOf } from "./branch-commands.ts";
import { branch, isBlind, queue, someone, steps } from "./command.ts";
import { picked } from "./settle-commands.ts";
import { callerText, type Given, shortBody, type World } from "./world.ts";

export const bringWork = steps(
  "bring work",
  {
    ...acquiring,
    who: someone,
    branch,
    verb: fc.constantFrom("prepare" as const, "onePhase" as const),
    to: queue,
    sizes: fc.array(fc.constantFrom(0, 0, 6, 1500), { maxLength: 3 }),
    picks: fc.array(fc.nat(5), { maxLength: 2 }),
    /** Accepts what it has just acquired. */
    isConsuming: fc.boolean(),
    isAgain: fc.boolean(),
    isBlind,
  },
  async (w, p) => {
    const xid = w.xids[p.branch] ?? "";
    const isKnown = w.broker.isKnown(xid);
    const earlier = p.isAgain && isKnown ? w.works.get(xid) : undefined;
    const before = w.given.length;
    if (earlier === undefined && p.isConsuming)
      await acquireMessages(w, { ...p, isRemoving: false }, w.ref(p.who), undefined);
    const call = earlier ?? newCall(w, p, p.isConsuming ? w.given.slice(before) : picked(w, p.picks));
    if (earlier === undefined && !isKnown) w.works.set(xid, call);
    await send(w, p.at, xid, { ...call, verb: p.verb }, w.ref(p.who));
  },
  (w, p) => {
    const xid = w.xids[p.branch] ?? "";
    // Without a session, the partition is random, and no response contains it.
    const hasOnePartition = w.queue(w.queues[p.to] ?? "")?.settings.partitions !== 2;
    return hasOnePartition && (p.isBlind || !w.broker.isKnown(xid) || (p.isAgain && w.works.has(xid)));
  },
);

/** A call as it was first made. It may be repeated with the other verb. */
export interface WorkCall {
  readonly verb: "prepare" | "onePhase";
  readonly queue: string;
  readonly bodies: readonly string[];
  readonly given: readonly Given[];
}

const newCall = (
  w: World,
  p: Pick<WorkCall, "verb"> & {
    readonly to: number;
    readonly sizes: readonly number[];
  },
  given: readonly Given[],
): WorkCall => ({
  verb: p.verb,
  queue: w.queues[p.to] ?? "",
  bodies: p.sizes.map((size) => w.message(undefined, undefined, { size }).body),
  given,
});

const send = async (w: World, at: number, xid: string, call: WorkCall, by: ReturnType<World["ref"]>): Promise<void> => {
  const { verb, queue: name, bodies, given } = call;
  await syncDeadLettersOf(w, [name, ...given.map(({ delivery }) => delivery.queue.name)]);
  const messages = bodies.map((body) => ({ body, messageId: shortBody(body), ...w.cohortOf(body) }));
  const work = {
    accept: given.map(({ deliveryId }) => deliveryId),
    enqueue: messages.length === 0 ? [] : [{ queue: name, messages }],
  };
  const c = w.client(at, by);
  const answer = await (verb === "prepare" ? c.prepare(xid, work) : c.commit(xid, { onePhase: true, ...work }));
  const removed = given.map(({ delivery }) => shortBody(delivery.message.body)).join(" ");
  const added = messages.map(({ messageId }) => messageId).join(" ");
  w.note(
    `${verb} ${xid.slice(-1)}${callerText(by, undefined)} accepting ${removed}, sending ${added} to ${name}`,
    answer,
  );
  // A commit with the work of an earlier prepare commits that branch.
  const isRepeated = w.broker.isKnown(xid) && !(verb === "onePhase" && w.broker.branches.has(xid));
  const queue = w.queue(name);
  const adds = messages.map(({ body, messageId }) =>
    w.message(undefined, queue, { body, id: messageId, ...w.cohortOf(body) }),
  );
  const outcomes = given.map(({ delivery }) => w.broker.allowedOutcomes(delivery, undefined));
  const deliveries = given.map(({ delivery }) => delivery);
  const expected =
    w.broker.admit(by) ??
    w.broker.bringWork(xid, verb, { text: JSON.stringify(work), queue, adds, deliveries }, by?.name);
  checkVerdict(w, xid, answer, expected);
  if (answer.problem === undefined) expect(answer.body.remembered).toBe(isRepeated ? true : undefined);
  if (answer.problem?.code !== "delivery-lost") return;
  const lost = outcomes.flatMap((allowed, i) => (allowed.includes("ok") ? [] : [{ path: `accept[${i}]`, allowed }]));
  expect(answer.problem.errors?.map(({ path }) => path)).toEqual(lost.map(({ path }) => path));
  for (const [i, { message }] of (answer.problem.errors ?? []).entries()) expect(lost[i]?.allowed).toContain(message);
};
