/** A run of the model: the initial state, the possible steps, and the cleanup. */
import * as fc from "fast-check";
import { expect, vi } from "vitest";
import { expectOk } from "../../support/steps/moves.ts";
import { acquire, acquireMessages, take, waitInCrowd } from "./acquire-commands.ts";
import * as backlog from "./backlog-commands.ts";
import * as branches from "./branch-commands.ts";
import { beginCohorts, endCohorts } from "./cohort-checks.ts";
import type { Command } from "./command.ts";
import { enqueue, enqueueInBranch, enqueueMessages, publish, publishInBranch } from "./enqueue-commands.ts";
import * as exchanges from "./exchange-commands.ts";
import * as queues from "./queue-commands.ts";
import { redrive } from "./redrive-commands.ts";
import { plainDraft } from "./send-messages.ts";
import * as sessions from "./session-commands.ts";
import { choices } from "./settings.ts";
import * as settling from "./settle-commands.ts";
import { bringWork } from "./work-commands.ts";
import type { World } from "./world.ts";

/** The queues (by the number of their settings, or none) and exchanges at the beginning of a run. */
export const beginnings = fc.record({
  queues: fc.tuple(...[0, 1, 2, 3, 4].map(() => fc.option(choices, { freq: 12 }))),
  exchanges: exchanges.exchangesAtFirst,
  isCrowded: fc.nat(4).map((n) => n === 4),
  hasCohorts: fc.boolean(),
});

export const command: fc.Arbitrary<Command> = fc.oneof(
  { weight: 1, arbitrary: queues.declare },
  { weight: 1, arbitrary: queues.deleteQueue },
  { weight: 2, arbitrary: queues.purge },
  { weight: 2, arbitrary: queues.endDelays },
  { weight: 3, arbitrary: queues.stats },
  { weight: 2, arbitrary: queues.browse },
  { weight: 1, arbitrary: queues.list },
  { weight: 9, arbitrary: enqueue },
  { weight: 7, arbitrary: enqueueInBranch },
  { weight: 6, arbitrary: publish },
  { weight: 4, arbitrary: publishInBranch },
  { weight: 1, arbitrary: exchanges.declare },
  { weight: 1, arbitrary: exchanges.remove },
  { weight: 2, arbitrary: exchanges.look },
  { weight: 3, arbitrary: exchanges.bind },
  { weight: 1, arbitrary: exchanges.unbind },
  { weight: 1, arbitrary: exchanges.list },
  { weight: 3, arbitrary: redrive },
  { weight: 10, arbitrary: acquire },
  { weight: 4, arbitrary: settling.accept },
  { weight: 3, arbitrary: settling.acceptInBranch },
  { weight: 8, arbitrary: settling.consumeInBranch },
  { weight: 4, arbitrary: settling.release },
  { weight: 3, arbitrary: settling.reject },
  { weight: 2, arbitrary: settling.extend },
  { weight: 2, arbitrary: settling.endLeases },
  { weight: 6, arbitrary: backlog.workNow },
  { weight: 2, arbitrary: backlog.completions },
  { weight: 2, arbitrary: backlog.sync },
  { weight: 2, arbitrary: sessions.attach },
  { weight: 1, arbitrary: sessions.keepAlive },
  { weight: 2, arbitrary: sessions.detach },
  { weight: 1, arbitrary: sessions.lookAtSession },
  { weight: 6, arbitrary: sessions.advance },
  { weight: 1, arbitrary: sessions.recovery },
  { weight: 7, arbitrary: branches.start },
  { weight: 3, arbitrary: branches.end },
  { weight: 2, arbitrary: branches.join },
  { weight: 1, arbitrary: branches.resume },
  { weight: 4, arbitrary: branches.finish },
  { weight: 8, arbitrary: branches.complete },
  { weight: 6, arbitrary: bringWork },
  { weight: 1, arbitrary: branches.heuristic },
  { weight: 1, arbitrary: branches.forget },
  { weight: 1, arbitrary: branches.timeout },
  { weight: 2, arbitrary: branches.lookAtBranch },
  { weight: 1, arbitrary: branches.listPrepared },
);

type Beginning = typeof beginnings extends fc.Arbitrary<infer T> ? T : never;

export const begin = async (w: World, beginning: Beginning): Promise<void> => {
  // Without jitter, the model knows when each pause ends.
  vi.spyOn(Math, "random").mockClear().mockReturnValue(0);
  if (beginning.hasCohorts) await beginCohorts(w);
  // Dead-letter queues come last in the list, and must exist first.
  for (const [i, choice] of [...beginning.queues.entries()].toReversed()) {
    if (choice !== null) await queues.declareQueue(w, w.queues[i] ?? "", choice, 0);
  }
  if (beginning.isCrowded) await beginCrowded(w);
  await exchanges.beginExchanges(w, beginning.exchanges);
  for (const name of w.sessions.slice(0, 2)) await sessions.attachSession(w, name, 600);
};

/** Leases so many messages of the first queue that consumers share a list of the other ones. */
const beginCrowded = async (w: World): Promise<void> => {
  const { partitions, maxMessages, maxBytes, messageDurability } = w.queue(w.queues[0] ?? "")?.settings ?? {};
  if (partitions !== 1 || maxMessages !== null || maxBytes !== null || messageDurability === "never") return;
  const call = { at: 0, who: "nobody", xid: undefined, queue: 0, key: 0, isAgain: false, isLater: false } as const;
  for (const half of ["c", "d"]) {
    // Messages of different groups are stored separately, as if each had been enqueued by its own call.
    const drafts = Array.from({ length: CROWD / 2 }, (_, i) => ({ ...plainDraft, group: `${half}${i}` }));
    await enqueueMessages(w, { ...call, drafts });
  }
  const how = { at: 0, queue: 0, isAimed: false, max: CROWD, leaseSeconds: 600, isRemoving: false };
  await acquireMessages(w, how, undefined, undefined);
};

const CROWD = 120;

/** Longer than any lease, delay or session timeout in the steps. */
const ALL_OVER_SECONDS = 601;
/** After this time, the scheduled job of a later run deletes the last records of deleted queues. */
const DELETED_SECONDS = 17 * 60;

/** Lets all leases and sessions expire, ends all branches, and removes all messages. The counts must match them. */
export const drain = async (w: World): Promise<void> => {
  await backlog.finishBacklog(w);
  await w.removeStuck();
  for (const name of w.queues) await queues.checkStats(w, name, 0);
  w.advance(ALL_OVER_SECONDS);
  w.note(`${ALL_OVER_SECONDS} s pass`);
  await w.removeStuck();
  for (const xid of w.xids) {
    if (w.broker.branches.get(xid)?.state.startsWith("heur")) await branches.forgetBranch(w, xid);
    await branches.completeBranch(w, xid, "rollback");
    expect(w.broker.branches.has(xid)).toBe(false);
    await w.removeStuck();
  }
  // The rollbacks have made some messages pause.
  w.advance(ALL_OVER_SECONDS);
  w.note(`${ALL_OVER_SECONDS} s pass`);
  await w.removeStuck();
  for (const name of w.queues) {
    await drainQueue(w, name);
    if (w.queue(name) !== undefined) await queues.checkStats(w, name, 0);
  }
  await endCohorts(w);
  await exchanges.endExchanges(w);
  for (const name of w.broker.queues.keys()) expectOk(await w.client(0).deleteQueue(name, { force: true }), 204);
  w.advance(DELETED_SECONDS);
};

const drainQueue = async (w: World, name: string): Promise<void> => {
  await w.syncDeadLetters(name);
  const queue = w.queue(name);
  if (queue === undefined) return;
  for (let last = -1; last !== 0;) {
    waitInCrowd(w, queue);
    const { deliveries } = expectOk(await w.client(0).acquire(name, { maxMessages: 500, settle: "none" }));
    take(w, queue, deliveries, 500, undefined, undefined);
    last = deliveries.length;
  }
  expect(queue.messages, "nothing is left").toEqual([]);
  // The acquires have found all expired messages, so the counters must include them now.
  for (const m of queue.settled) m.hasExpired = false;
};
