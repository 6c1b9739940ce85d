/** The calls on queues: declare, delete, purge, stats, list and browse. */
import * as fc from "fast-check";
import { expect } from "vitest";
import type { QueueStats } from "../../support/http/shapes.ts";
import { browseAll, expectOk } from "../../support/steps/moves.ts";
import { later, process, queue, rarely, steps } from "./command.ts";
import { send } from "./send.ts";
import { choices, type Settings, settingsOf } from "./settings.ts";
import type { Queue, Ref } from "./values.ts";
import { shortBody, type World } from "./world.ts";

export const declare = steps("declare", { at: process, queue, choice: choices, later }, async (w, p) => {
  await declareQueue(w, w.queues[p.queue] ?? "", p.choice, p.at, w.ref(p.later));
});

export const declareQueue = async (w: World, name: string, choice: number, at: number, later?: Ref): Promise<void> => {
  await w.syncDeadLetters(name);
  const chosen = settingsOf(choice, name);
  const wouldRefuseMembers = w.cohorts.length > 0 && chosen.messageDurability === "never";
  const settings: Settings = wouldRefuseMembers ? { ...chosen, messageDurability: "default" } : chosen;
  const said = `declare ${name} ${JSON.stringify(settings)}`;
  await send(
    w,
    { at, later, said, scope: scopeOf(name) },
    (c) => c.declare(name, settings),
    (answer) => {
      const before = w.queue(name);
      const isSame = before !== undefined && JSON.stringify(before.settings) === JSON.stringify(settings);
      const { deadLetterQueue } = settings;
      const isMissing = before === undefined && deadLetterQueue !== null && w.queue(deadLetterQueue) === undefined;
      const hasOthers = before !== undefined && !isSame;
      if (w.isRefused(answer, isMissing ? "not-found" : hasOthers ? "precondition-failed" : undefined)) return;
      if (answer !== undefined) {
        expect(answer.status).toBe(isSame ? 200 : 201);
        expect(answer.body).toEqual({ queue: name, ...settings });
      }
      if (before === undefined) w.broker.queues.set(name, emptyQueue(name, settings));
    },
  );
};

export const scopeOf = (queue: string) => ({ isAlone: queue.endsWith(".dead") });

const emptyQueue = (name: string, settings: Settings): Queue => ({
  name,
  settings,
  deduplicationIds: new Map(),
  messages: [],
  enqueued: 0,
  repeats: [],
  settled: [],
  dead: [],
});

export const deleteQueue = steps(
  "delete",
  { at: process, queue, ifEmpty: rarely, ifUnused: rarely, force: fc.boolean(), later },
  async (w, { at, ifEmpty, ifUnused, force, ...p }) => {
    const name = w.queues[p.queue] ?? "";
    await w.syncDeadLetters(name);
    const said = `delete ${name} ${JSON.stringify({ ifEmpty, ifUnused, force })}`;
    // `ifUnused` depends on bindings, which other pending commands may change.
    const scope = { isAlone: name.endsWith(".dead") || ifUnused };
    await send(
      w,
      { at, later: w.ref(p.later), said, scope },
      (c) => c.deleteQueue(name, { ifEmpty, ifUnused, force }),
      (answer) => {
        const found = w.queue(name);
        const bound = [...w.broker.exchanges.values()].flatMap(({ bindings }) => bindings.map((b) => b.queue));
        const isUsed =
          found !== undefined && (bound.includes(found) || found.messages.some((m) => m.state !== "available"));
        const hasFailed = (ifEmpty && found && found.messages.length > 0) || (ifUnused && isUsed);
        const isNamed = !force && [...w.broker.queues.values()].some((q) => q.settings.deadLetterQueue === name);
        const refused = hasFailed ? "precondition-failed" : isNamed ? "not-allowed" : undefined;
        if (w.isRefused(answer, found === undefined ? "not-found" : refused) || found === undefined) return;
        w.broker.queues.delete(name);
        w.broker.deleted.push(Object.assign(found, { deletedAtMs: w.broker.nowMs }));
        w.broker.settle();
      },
    );
  },
);

export const purge = steps(
  "purge",
  { at: process, queue, state: fc.constantFrom(undefined, "delayed", "retrying") },
  async (w, p) => {
    const name = w.queues[p.queue] ?? "";
    await w.syncDeadLetters(name);
    const found = w.queue(name);
    const answer = await w.client(p.at).purge(name, undefined, p.state);
    w.note(`purge ${name} ${p.state ?? ""}`, answer);
    if (w.isRefused(answer, found === undefined ? "not-found" : undefined) || found === undefined) return;
    const purged = p.state === undefined ? w.broker.available(found) : w.broker.delayed(found, p.state === "retrying");
    expect(answer.body).toEqual({ purged: purged.length, more: false });
    w.broker.leave(found, purged, "purged");
  },
);

/** Lists the delayed messages of a queue, and runs some of them now. */
export const endDelays = steps(
  "end delays",
  { at: process, queue, every: fc.integer({ min: 1, max: 3 }) },
  async (w, p) => {
    const name = w.queues[p.queue] ?? "";
    await w.syncDeadLetters(name);
    const found = w.queue(name);
    const answer = await w.client(p.at).browse(name, { state: "delayed", limit: 500 });
    w.note(`delays of ${name}`, answer);
    if (w.isRefused(answer, found === undefined ? "not-found" : undefined) || found === undefined) return;
    const [listed, delayed] = [answer.body.messages, w.broker.delayed(found)];
    expect(listed.map(({ body }) => body).toSorted()).toEqual(delayed.map(({ body }) => body).toSorted());
    const chosen = listed.filter((_, i) => i % p.every === 0);
    if (chosen.length === 0) return;
    const ended = await w.client(p.at).endDelays(
      name,
      chosen.map(({ sequence }) => sequence),
    );
    w.note(`end ${chosen.length} delays of ${name}`, ended);
    expect(expectOk(ended)).toEqual({ ended: chosen.length });
    for (const m of delayed) if (chosen.some(({ body }) => body === m.body)) w.broker.free(m);
  },
);

export const stats = steps("stats", { at: process, queue }, async (w, p) => {
  await checkStats(w, w.queues[p.queue] ?? "", p.at);
});

/** Compares the settings and counts of a queue with the reference broker. */
export const checkStats = async (w: World, name: string, at: number): Promise<void> => {
  await w.syncDeadLetters(name);
  const found = w.queue(name);
  const answer = await w.client(at).getQueue(name);
  w.note(`stats ${name}`, answer);
  if (w.isRefused(answer, found === undefined ? "not-found" : undefined) || found === undefined) return;
  const { queue: result, stats: counts, ...settings } = answer.body;
  expect({ queue: result, ...settings }).toEqual({ queue: name, ...found.settings });
  const held = found.messages.filter((m) => m.state === "held").length;
  const available = w.broker.available(found);
  const leased = found.messages.length - held - available.length;
  expect(counts).toMatchObject({
    available: String(available.length),
    leased: String(leased),
    delayed: String(w.broker.delayed(found).length),
    retrying: String(w.broker.delayed(found, true).length),
    held: String(held),
  });
  const oldestMs = Math.min(...available.map((m) => m.putAtMs));
  // The model does not know when a message was moved to a dead-letter queue.
  const isLate = found.name.endsWith(".dead");
  const ageSeconds = available.length === 0 ? null : Math.floor((w.broker.nowMs - oldestMs) / 1000);
  if (ageSeconds === null || !isLate) expect(counts.oldestAgeSeconds).toBe(ageSeconds);
  checkCounters(w, found, counts);
};

/**
 * Checks the cumulative counters. An expired message is only counted when a call or the scheduled job finds it. A duplicate
 * that a commit dropped has used a position, so it may be counted as enqueued, or only as a change.
 */
const checkCounters = (w: World, queue: Queue, result: QueueStats): void => {
  const [enqueued, settled, dead] = [Number(result.enqueued), Number(result.settled), Number(result.deadLettered)];
  const changes = enqueued + settled + dead;
  const expectBetween = (what: string, count: number, least: number, most: number): void => {
    expect(count, `${what}: at least ${least}`).toBeGreaterThanOrEqual(least);
    // A job that crashes may have counted a change that it has not made.
    if (w.awaitJobs === undefined) expect(count, `${what}: at most ${most}`).toBeLessThanOrEqual(most);
  };
  expectBetween("changes", Number(result.changeCounter), changes, changes + queue.repeats.length);
  const onTheirWay = w.broker.due.filter(({ from }) => from === queue).flatMap(({ messages }) => messages).length;
  const uncounted = queue.settled.filter(({ hasExpired }) => hasExpired).length;
  const gone = queue.settled.length + queue.dead.length;
  expectBetween("enqueued", enqueued, queue.enqueued, queue.enqueued + queue.repeats.length);
  expectBetween("dead letters", dead, queue.dead.length, queue.dead.length + onTheirWay);
  expectBetween("settled and dead", settled + dead, gone - uncounted, gone + onTheirWay);
};

export const list = steps("list", { at: process }, async (w, p) => {
  const answer = await w.client(p.at).listQueues({ prefix: w.prefix });
  w.note("list", answer);
  const names = [...w.broker.queues.keys()].toSorted();
  expect(expectOk(answer).queues.map((q) => q.queue)).toEqual(names);
});

export const browse = steps("browse", { at: process, queue, after: fc.nat(3) }, async (w, p) => {
  const name = w.queues[p.queue] ?? "";
  await w.syncDeadLetters(name);
  const found = w.queue(name);
  if (found === undefined) {
    const answer = await w.client(p.at).browse(name);
    w.note(`browse ${name}`, answer);
    w.isRefused(answer, "not-found");
    return;
  }
  const browsed = await browseAll(w.client(p.at), name);
  w.note(`browse ${name} → ${browsed.map(({ body }) => shortBody(body)).join(" ")}`);
  const sequences = browsed.map(({ sequence }) => BigInt(sequence));
  expect(sequences).toEqual(sequences.toSorted((a, b) => (a < b ? -1 : 1)));
  const available = w.broker.available(found);
  expect(browsed.length).toBe(available.length);
  for (const partition of found.settings.partitions === 2 ? [0, 1] : [0]) {
    const expected = available.filter((m) => m.partition === partition);
    const here = browsed.filter(
      ({ sequence }) => Number(BigInt(sequence) % BigInt(found.settings.partitions)) === partition,
    );
    expect(here.map(({ body }) => body)).toEqual(expected.map((m) => m.body));
    for (const [i, m] of expected.entries()) w.learn(m, here[i] ?? { messageId: "" }, found);
  }
  const at = sequences[p.after];
  if (at === undefined) return;
  const rest = expectOk(await w.client(p.at).browse(name, { after: String(at), limit: 500 })).messages;
  expect(rest.map((m) => m.sequence)).toEqual(browsed.slice(p.after + 1).map((m) => m.sequence));
});
