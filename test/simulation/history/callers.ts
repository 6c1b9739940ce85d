/** The callers of a soak. Each runs until it is stopped, and makes the same choices for the same seed. */
import { setTimeout as sleep } from "node:timers/promises";
import { allQueues, deadLetterQueue, queues, routes } from "./broker.ts";
import {
  accept,
  acquire,
  attach,
  type BranchCall,
  detach,
  enqueue,
  publish,
  redrive,
  refill,
  refsOf,
  reject,
  release,
  stats,
  together,
  verb,
  withWork,
} from "./calls.ts";
import type { DeliveryRef, Sending, SessionAt, Work } from "./history.ts";
import type { Chance } from "./random.ts";
import type { Recorder } from "./recorder.ts";

export interface Caller {
  readonly who: string;
  readonly to: Recorder;
  readonly chance: Chance;
  readonly isOver: () => boolean;
  /** Default: all. On few queues, callers meet more often. */
  readonly queues?: readonly [string, ...string[]];
}

export const managers = ["manager-1", "manager-2", "manager-3"] as const;

export const newMessages = ({ who, to }: Caller, n: number): readonly string[] =>
  Array.from({ length: n }, () => `${who}/${to.newNumber()}`);

const newXid = ({ to }: Caller): string => `1.${to.newNumber().toString(16).padStart(8, "0")}.01`;

export const anyQueue = (caller: Caller): string => caller.chance.of(caller.queues ?? queues);

const anySending = ({ chance }: Caller): Sending => ({
  ...(chance.isOneIn(6) && { delaySeconds: chance.whole(1, 3) }),
  ...(chance.isOneIn(3) && { group: `g${chance.whole(1, 5)}` }),
});

export const paced = async ({ chance, isOver }: Caller, round: () => Promise<void>, longestMs = 60): Promise<void> => {
  while (!isOver()) {
    await round();
    await sleep(chance.whole(0, longestMs));
  }
};

/** Sends to one queue or to an exchange, sometimes with a group, a time to live or a delay. */
export const produce = (caller: Caller): Promise<void> =>
  paced(caller, async () => {
    const { who, to, chance } = caller;
    const messages = newMessages(caller, chance.whole(1, 5));
    const how = anySending(caller);
    if (chance.isOneIn(4)) await publish(to, who, chance.of(routes), messages, undefined, undefined, how);
    else {
      const ttlSeconds = chance.isOneIn(6) ? chance.whole(2, 20) : undefined;
      const isTransient = chance.isOneIn(6);
      const more = { ...how, ...(ttlSeconds !== undefined && { ttlSeconds }), ...(isTransient && { isTransient }) };
      await enqueue(to, who, anyQueue(caller), messages, undefined, undefined, more);
    }
  });

/** Sends runs of messages with long delays, which consumers learn to skip. */
export const remind = (caller: Caller): Promise<void> =>
  paced(
    caller,
    async () => {
      const { who, to, chance } = caller;
      const [queue, delaySeconds] = [anyQueue(caller), chance.whole(6, 30)];
      const one = () =>
        enqueue(to, who, queue, newMessages(caller, 1), undefined, undefined, { ...anySending(caller), delaySeconds });
      await Promise.all(Array.from({ length: chance.whole(20, 120) }, one));
    },
    20_000,
  );

/** Accepts, rejects or releases messages, or lets their leases expire. */
export const consume = (caller: Caller): Promise<void> =>
  paced(caller, async () => {
    const { who, to, chance } = caller;
    const queue = chance.isOneIn(12) ? deadLetterQueue : anyQueue(caller);
    const [...got] = await acquire(
      to,
      who,
      queue,
      chance.whole(1, 6),
      chance.of([1, 1, 2, 2, 3, 3, 14]),
      undefined,
      chance.isOneIn(8) ? 1 : 0,
    );
    if (got.length === 0) return;
    if (chance.isOneIn(20)) await sleep(chance.whole(500, 2_000));
    // So the messages of a run end in any order, and in different ways.
    if (got.length > 1 && chance.isOneIn(4)) {
      const one = got.splice(chance.whole(0, got.length - 1), 1);
      await (chance.isOneIn(2) ? accept(to, who, one) : release(to, who, one, { countDelivery: chance.isOneIn(2) }));
    }
    const dice = chance.whole(1, 12);
    if (dice <= 2) await release(to, who, got, { delaySeconds: chance.whole(0, 1), countDelivery: !chance.isOneIn(4) });
    else if (dice <= 4) await reject(to, who, queue, got);
    else if (dice <= 8) await accept(to, who, got);
    else if (dice <= 10) {
      const next = await refill(to, who, queue, got, chance.whole(1, 3));
      if (next.length > 0) await accept(to, who, next);
    }
  });

/** An operator who has fixed the cause of dead letters, and redrives them. */
export const operate = (caller: Caller): Promise<void> =>
  paced(
    caller,
    async () => {
      await redrive(caller.to, caller.who, deadLetterQueue);
    },
    5_000,
  );

/** An operator who takes messages away from consumers, also from those that still work. */
export const endLeases = (caller: Caller): Promise<void> =>
  paced(
    caller,
    async () => {
      const { who, to, chance } = caller;
      const queue = anyQueue(caller);
      const path = `/queues/${queue}/leases`;
      const reply = await to.send({ method: "GET", path: `${path}?limit=10` });
      if (reply === undefined || "refused" in reply) return;
      const { leases } = reply.body as { readonly leases: readonly { readonly sequence: string }[] };
      const sequences = leases.filter(() => chance.isOneIn(2)).map(({ sequence }) => sequence);
      if (sequences.length === 0) return;
      const request = { method: "POST", path: `${path}/end`, body: { sequences } };
      await to.call(who, { call: "end leases", queue, sequences }, request, () => ({ done: true as const }));
    },
    50,
  );

/** Runs one branch with more records than a transaction of the table can hold. */
export const importAll = async (caller: Caller, name: string): Promise<void> => {
  const { who, to } = caller;
  const response = await attach(to, who, name, 3_600);
  if (response === undefined || !("epoch" in response)) return;
  const [xid, session] = [newXid(caller), { name, epoch: response.epoch }];
  await verb(to, who, "start", xid, session, { timeoutSeconds: 3_600 });
  await work(caller, xid, session, true);
  await verb(to, who, "end", xid, session);
  await finish(caller, xid, session);
};

/** An operator who gives queues more partitions. */
export const grow = (caller: Caller): Promise<void> =>
  paced(
    caller,
    async () => {
      const body = { partitions: caller.chance.whole(1, 4) };
      await caller.to.send({ method: "PATCH", path: `/queues/${anyQueue(caller)}`, body });
    },
    4_000,
  );

/** Moves messages between queues as the client does: without a session, and with all the work in one call. */
export const transact = (caller: Caller): Promise<void> =>
  paced(caller, async () => {
    const { who, to, chance } = caller;
    await inOneCall(caller, await acquire(to, who, anyQueue(caller), chance.whole(1, 4), chance.whole(1, 3)));
  });

/** A busy client: each message has a branch of its own, and one request prepares new branches and commits earlier ones. */
export const transactMany = (caller: Caller): Promise<void> => {
  const { who, to, chance } = caller;
  let calls: BranchCall[] = [];
  return paced(caller, async () => {
    const got =
      calls.length > 12 ? [] : await acquire(to, who, anyQueue(caller), chance.whole(1, 6), chance.whole(1, 3));
    // Of two branches that accept one delivery, only one may succeed.
    for (const one of chance.isOneIn(8) ? [...got, ...got] : got) {
      calls.push({ call: "prepare", xid: newXid(caller), work: workWith(caller, [one]) });
    }
    if (calls.length === 0) return;
    calls = (await together(to, who, calls)).flatMap(({ request, response }): BranchCall[] => {
      if (response === undefined) return [request];
      return request.call === "prepare" && "xa" in response ? [{ call: "commit", xid: request.xid }] : [];
    });
  });
};

const workWith = (caller: Caller, got: readonly DeliveryRef[]): Work => [
  { call: "accept", deliveries: refsOf(got) },
  ...Array.from({ length: caller.chance.whole(got.length === 0 ? 1 : 0, 2) }, () => ({
    call: "enqueue" as const,
    queue: anyQueue(caller),
    messages: newMessages(caller, caller.chance.whole(1, 2)),
    ...anySending(caller),
  })),
];

/** Accepts these deliveries, and sends new messages, unless the work is `given`. */
export const inOneCall = async (caller: Caller, got: readonly DeliveryRef[], given?: Work): Promise<void> => {
  const { who, to, chance } = caller;
  const xid = newXid(caller);
  const work = given ?? workWith(caller, got);
  const call = chance.isOneIn(3) ? "commit" : "prepare";
  const send = () => withWork(to, who, call, xid, work);
  // A client that gives up waiting repeats a call that still runs, or gives its messages back.
  await Promise.all([
    settled(caller, send),
    chance.isOneIn(8) && send(),
    got.length > 0 && chance.isOneIn(12) && release(to, who, got, {}),
  ]);
  if (call === "prepare") await decide(caller, xid);
  if (chance.isOneIn(8)) await send();
};

/** Moves messages between queues in branches, and ends the branches in all possible ways. */
export const manage = async (caller: Caller, name: string): Promise<void> => {
  let session: SessionAt | undefined;
  await paced(caller, async () => {
    const { who, to, chance } = caller;
    if (session === undefined || chance.isOneIn(8)) {
      const response = await attach(to, who, name, chance.whole(3, 8));
      session = response !== undefined && "epoch" in response ? { name, epoch: response.epoch } : undefined;
      if (session === undefined) return;
    }
    const xid = newXid(caller);
    const started = await verb(to, who, "start", xid, session, { timeoutSeconds: chance.whole(2, 8) });
    if (started !== undefined && "refused" in started) session = undefined;
    if (session === undefined) return;
    await work(caller, xid, session, chance.isOneIn(60));
    if (chance.isOneIn(10)) {
      // The process dies: the next round takes over its session.
      session = undefined;
      return;
    }
    if (chance.isOneIn(12)) await detach(to, who, session);
    await verb(to, who, "end", xid, session);
    await finish(caller, xid, session);
  });
};

const work = async (caller: Caller, xid: string, session: SessionAt, isLarge: boolean): Promise<void> => {
  const { who, to, chance } = caller;
  const queue = chance.isOneIn(12) ? deadLetterQueue : anyQueue(caller);
  const got = await acquire(to, who, queue, chance.whole(1, 4), chance.whole(1, 5), session);
  if (got.length > 0) await accept(to, who, got, session, xid);
  const calls = isLarge ? 110 : chance.whole(1, 4);
  for (let i = 0; i < calls; i++) {
    const messages = newMessages(caller, chance.whole(1, 3));
    // A queue with a limit would make the branch fail.
    if (isLarge) await enqueue(to, who, chance.of(["soak-a", "soak-b"]), messages, session, xid, anySending(caller));
    else if (chance.isOneIn(5)) await publish(to, who, chance.of(routes), messages, session, xid);
    else await enqueue(to, who, anyQueue(caller), messages, session, xid, anySending(caller));
  }
};

const finish = async (caller: Caller, xid: string, session: SessionAt): Promise<void> => {
  const { who, to, chance } = caller;
  const how = chance.whole(1, 20);
  if (how <= 4) return settled(caller, () => verb(to, who, "commit", xid, session, { onePhase: true }));
  if (how <= 6) return settled(caller, () => verb(to, who, "rollback", xid, session));
  const prepared = await verb(to, who, "prepare", xid, session);
  if (prepared !== undefined && !("xa" in prepared && prepared.xa === "XA_OK")) return;
  await decide(caller, xid, session);
};

export const decide = async (caller: Caller, xid: string, session?: SessionAt): Promise<void> => {
  const { who, to, chance } = caller;
  const how = chance.whole(1, 14);
  if (how <= 8) return settled(caller, () => verb(to, who, "commit", xid, session));
  if (how <= 10) return settled(caller, () => verb(to, who, "rollback", xid, session));
  if (how === 11) {
    await Promise.all([verb(to, who, "commit", xid), verb(to, `${who}'s other hand`, "rollback", xid)]);
  }
  // Otherwise the branch stays in doubt.
};

/** Repeats a call without a response, as a client does. */
const settled = async ({ isOver }: Caller, call: () => Promise<unknown>): Promise<void> => {
  for (let attempt = 0; attempt < 5 && (await call()) === undefined && !isOver(); attempt++) await sleep(200);
};

/** Takes over the sessions of running transaction managers. */
export const takeOver = (caller: Caller): Promise<void> =>
  paced(
    caller,
    async () => {
      await attach(caller.to, caller.who, caller.chance.of(managers), 5);
    },
    4_000,
  );

/** A restarted transaction manager. It decides the branches that it finds in doubt. */
export const resolve = (caller: Caller): Promise<void> => paced(caller, () => decideInDoubt(caller, 3), 1_500);

/** Decides one in this many of the branches in doubt. */
export const decideInDoubt = async ({ who, to, chance }: Caller, oneIn: number): Promise<void> => {
  const reply = await to.send({ method: "GET", path: "/dtx?state=prepared&limit=100" });
  if (reply === undefined || "refused" in reply) return;
  const { branches } = reply.body as { readonly branches: readonly { readonly xid: string }[] };
  for (const { xid } of branches) {
    if (chance.isOneIn(oneIn)) await verb(to, who, chance.isOneIn(3) ? "rollback" : "commit", xid);
  }
};

export const watch = (caller: Caller): Promise<void> =>
  paced(
    caller,
    async () => {
      const queue = allQueues[caller.chance.whole(0, allQueues.length - 1)] ?? deadLetterQueue;
      await stats(caller.to, caller.who, queue);
    },
    400,
  );
