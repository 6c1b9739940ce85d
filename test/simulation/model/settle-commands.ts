/** The calls that settle deliveries or extend their leases, for current and old deliveries. */
import * as fc from "fast-check";
import { expect } from "vitest";
import type { Client } from "../../support/http/client.ts";
import type { Answer } from "../../support/http/http.ts";
import type { Settled } from "../../support/http/shapes.ts";
import { expectOk } from "../../support/steps/moves.ts";
import { acquireMessages, acquiring } from "./acquire-commands.ts";
import {
  branch,
  hasGiven,
  isBlind,
  isLater,
  onBranch,
  process,
  queue,
  rarely,
  someone,
  steps,
  worker,
} from "./command.ts";
import { pauseAfter } from "./reference.ts";
import { sendLater } from "./send.ts";
import type { Branch, Message, Ref } from "./values.ts";
import { callerText, type Given, shortBody, type World } from "./world.ts";

const picks = fc.array(fc.nat(9), { minLength: 1, maxLength: 4 });

/** Picks earlier deliveries. 0 is the latest one. */
export const picked = (w: World, numbers: readonly number[]): readonly Given[] =>
  numbers.flatMap((n) => w.given.at(-1 - (n % Math.max(1, w.given.length))) ?? []);

/** Restricts a call to one queue, because the order of dead letters from several queues is undefined. */
const ofOneQueue = (given: readonly Given[]): readonly Given[] =>
  given.filter(({ delivery }) => delivery.queue === given[0]?.delivery.queue);

export const accept = steps(
  "accept",
  { at: process, who: someone, picks, isLater },
  async (w, p) => {
    await acceptAll(w, p.at, w.ref(p.who), undefined, picked(w, p.picks), p.isLater);
  },
  hasGiven,
);

export const acceptInBranch = steps(
  "accept in branch",
  { at: process, who: worker, branch, picks, isBlind },
  async (w, p) => {
    const xid = w.xids[p.branch];
    await acceptAll(w, p.at, w.ref(p.who, xid), xid, picked(w, p.picks));
  },
  (w, p) => hasGiven(w) && onBranch(w, p),
);

/** Acquires messages in a branch, and accepts them there. */
export const consumeInBranch = steps(
  "consume in branch",
  { ...acquiring, who: worker, branch, isRemoving: rarely, isBlind },
  async (w, p) => {
    const xid = w.xids[p.branch];
    const by = w.ref(p.who, xid);
    const before = w.given.length;
    await acquireMessages(w, p, by, xid);
    await acceptAll(w, p.at, by, xid, w.given.slice(before));
  },
  onBranch,
);

const acceptAll = async (
  w: World,
  at: number,
  by: Ref | undefined,
  xid: string | undefined,
  given: readonly Given[],
  isLater = false,
): Promise<void> => {
  const activeBranch = w.activeBranch(xid, by);
  const refusal = xid !== undefined && activeBranch === undefined ? ("illegal-state" as const) : undefined;
  const call = { word: "accepted", at, by, xid, given, refusal, isLater };
  await settle(
    w,
    call,
    (c, ids) => c.accept(ids),
    (done) => {
      for (const { message, queue } of deliveriesOf(done)) {
        if (activeBranch === undefined) w.broker.leave(queue, [message], "accepted");
        else if (message.state === "leased") {
          Object.assign(message, { state: "held", holder: activeBranch });
          activeBranch.removes.push({ queue, message });
        }
      }
    },
  );
};

export const release = steps(
  "release",
  { at: process, who: someone, picks, delaySeconds: fc.constantFrom(undefined, 0, 0, 5, 30), isLater },
  async (w, { at, who, picks, delaySeconds, isLater }) => {
    const call = { word: "released", at, by: w.ref(who), given: ofOneQueue(picked(w, picks)), isLater };
    await settle(
      w,
      call,
      (c, ids) => c.release(ids, delaySeconds === undefined ? {} : { delaySeconds }),
      (done) => {
        for (const { message } of deliveriesOf(done))
          w.broker.free(message, delaySeconds === undefined ? pauseAfter(message) : delaySeconds * 1000);
        w.broker.settle();
      },
    );
  },
  hasGiven,
);

export const reject = steps(
  "reject",
  { at: process, who: someone, picks, isLater },
  async (w, { at, who, picks, isLater }) => {
    const call = { word: "rejected", at, by: w.ref(who), given: ofOneQueue(picked(w, picks)), isLater };
    await settle(
      w,
      call,
      (c, ids) => c.reject(ids),
      (done) => {
        const rejected = new Set(deliveriesOf(done).map(({ message }) => message));
        const queue = done[0]?.delivery.queue;
        if (queue === undefined) return;
        // They reach the dead-letter queue in their original order.
        const inOrder = queue.messages.filter((m) => rejected.has(m));
        if (w.broker.keepsFailed(queue)) w.broker.keep(inOrder);
        else w.broker.leave(queue, inOrder, "rejected");
        w.broker.settle();
      },
    );
  },
  hasGiven,
);

export const extend = steps(
  "extend",
  { at: process, who: someone, picks, leaseSeconds: fc.constantFrom(5, 60) },
  async (w, { at, who, picks, leaseSeconds }) => {
    const call = { word: "extended", at, by: w.ref(who), given: picked(w, picks) };
    await settle(
      w,
      call,
      (c, ids) => c.extend(ids, leaseSeconds),
      (done) => {
        const expiresAtMs = w.broker.nowMs + leaseSeconds * 1000;
        // A later expiry is kept.
        for (const { lease } of deliveriesOf(done))
          if (lease) lease.expiresAtMs = Math.max(lease.expiresAtMs, expiresAtMs);
      },
    );
  },
  hasGiven,
);

/** Lists the leases of a queue, and ends some of them. */
export const endLeases = steps(
  "end leases",
  { at: process, queue, every: fc.integer({ min: 1, max: 3 }) },
  async (w, p) => {
    const name = w.queues[p.queue] ?? "";
    await w.syncDeadLetters(name);
    const found = w.queue(name);
    const answer = await w.client(p.at).leases(name, { limit: 500 });
    w.note(`leases of ${name}`, answer);
    if (w.isRefused(answer, found === undefined ? "not-found" : undefined) || found === undefined) return;
    const leased = new Map(found.messages.flatMap((m) => (m.state === "leased" ? [[String(m.sequence), m]] : [])));
    const listed = answer.body.leases.map(({ sequence }) => sequence);
    expect(listed.toSorted()).toEqual([...leased.keys()].toSorted());
    const chosen = listed.filter((_, i) => i % p.every === 0);
    if (chosen.length === 0) return;
    const ended = await w.client(p.at).endLeases(name, chosen);
    w.note(`end ${chosen.length} leases of ${name}`, ended);
    expect(expectOk(ended)).toEqual({ ended: chosen.length });
    for (const sequence of chosen) w.broker.free(leased.get(sequence) as Message);
    w.broker.settle();
  },
);

interface Settling {
  /** The status of a successful outcome. */
  readonly word: string;
  readonly at: number;
  readonly by: Ref | undefined;
  readonly xid?: string | undefined;
  readonly given: readonly Given[];
  /** The expected refusal of the whole call. */
  readonly refusal?: "illegal-state" | undefined;
  /** As a command of its session. */
  readonly isLater?: boolean;
}

const settle = async (
  w: World,
  { word, at, by, xid, given, refusal, isLater = false }: Settling,
  call: (c: Client, ids: readonly string[]) => Promise<Answer<Settled>>,
  effect: (done: readonly Given[]) => void,
): Promise<void> => {
  if (given.length === 0) return;
  for (const name of new Set(given.map(({ delivery }) => delivery.queue.name))) await w.syncDeadLetters(name);
  const result = given.map(
    ({ delivery: { message, lease } }) => `${shortBody(message.body)}${lease === message.lease ? "" : "(old)"}`,
  );
  const ids = given.map(({ deliveryId }) => deliveryId);
  if (isLater && by !== undefined) {
    const scope = { isAlone: given.some(({ delivery }) => delivery.queue.name.endsWith(".dead")) };
    const said = `${word} ${result.join(" ")}`;
    const stored = await sendLater(
      w,
      { at, by, said, scope },
      (c) => call(c, ids),
      (answer) => {
        if (!w.isRefused(answer, undefined))
          effect(checkOutcomes(w, given, answer && expectOk(answer), word, undefined));
      },
    );
    if (stored !== undefined) w.broker.settling.add(`${by.name}@${by.epoch}`);
    return;
  }
  const answer = await call(w.client(at, by, xid), ids);
  const statuses = answer.problem?.code ?? answer.body.outcomes.map(({ status }) => status).join(" ");
  w.note(`${word}${callerText(by, xid)} ${result.join(" ")} → ${statuses}`);
  const branch = w.activeBranch(xid, by);
  const allowed = given.map(({ delivery }) => w.broker.allowedOutcomes(delivery, branch));
  const mayBeLost = allowed.some((outcomes) => outcomes.some((outcome) => outcome !== "ok"));
  const mustBeLost = allowed.some((outcomes) => !outcomes.includes("ok"));
  const isLost = branch !== undefined && (mustBeLost || (mayBeLost && answer.problem !== undefined));
  const expected = w.broker.admit(by) ?? refusal ?? (isLost ? "delivery-lost" : undefined);
  if (branch !== undefined && expected === "delivery-lost") w.broker.fail(branch);
  if (w.isRefused(answer, expected)) return;
  effect(checkOutcomes(w, given, expectOk(answer), word, branch));
};

/** Checks the outcomes, and returns the settled deliveries. Without a response, these are the ones that must succeed. */
const checkOutcomes = (
  w: World,
  given: readonly Given[],
  settled: Settled | undefined,
  usualWord: string,
  activeBranch: Branch | undefined,
): readonly Given[] => {
  const outcomes = settled?.outcomes ?? [];
  if (settled !== undefined) {
    expect(outcomes.map(({ deliveryId }) => deliveryId)).toEqual(given.map(({ deliveryId }) => deliveryId));
  }
  const done = given.filter(({ delivery }, i) => {
    const word = usualWord === "rejected" && w.broker.keepsFailed(delivery.queue) ? "kept" : usualWord;
    const allowed = w.broker
      .allowedOutcomes(delivery, activeBranch)
      .map((outcome) => (outcome === "ok" ? word : outcome));
    if (settled === undefined) return allowed[0] === word;
    expect(allowed, `outcome of ${shortBody(delivery.message.body)}`).toContain(outcomes[i]?.status);
    return outcomes[i]?.status === word;
  });
  return [...new Map(done.map((one) => [one.delivery.message, one])).values()];
};

const deliveriesOf = (given: readonly Given[]) => given.map(({ delivery }) => delivery);
