/** Reads through the API what a case has left. The table only says which queues, branches, sessions and exchanges there are. */

import { countParts, packOf, partXids } from "../../../shared/domain/pack.ts";
import type { Xid } from "../../../shared/domain/xid.ts";
import type { Client } from "../../support/http/client.ts";
import type { BranchView } from "../../support/http/shapes.ts";
import { drain, expectOk } from "../../support/steps/moves.ts";
import { packXids } from "../../support/steps/packs.ts";
import { timersOn } from "../../support/steps/timers.ts";
import type { Row } from "../scheduler/table.ts";
import type { Outcome } from "./judge.ts";
import type { Scenario, Stage } from "./scenario.ts";
import { deliverySummary, detailsOf, summaryOf } from "./summary.ts";

export const [X, Y] = ["1.0a.01", "1.0b.01"] as const;

const pack = packXids(2, "0c".repeat(20));
/** A pack, and its parts. */
export const [P, P0 = P, P1 = P] = [pack.xid, ...pack.parts];

/** Longer than the leases in the scenarios, but shorter than their sessions. */
const PAST_LEASES_MS = 60_000;
const PAST_DELAYS_MS = 30 * 60_000;
/** Longer than the sweep of a deleted queue takes. */
const SWEPT_MS = 17 * 60_000;

/** What callers can see without consuming a message. */
export const readVisible = async (stage: Stage): Promise<Outcome> => {
  const browse = async (queue: string) =>
    comparable(
      stage,
      queue,
      expectOk(await stage.client.browse(queue, { limit: 500 })).messages.map(({ body }) => body),
    );
  return { ...(await readState(stage)), messages: [await each(queuesOf(stage), browse)] };
};

/** Consumes all messages: at once, after the leases have expired, and after branches and delays have ended. Then fills limited queues. */
export const readFinal = async (stage: Stage): Promise<Outcome> => {
  const { client, scheduler, process, scene } = stage;
  const sweep = async () => {
    if (!deletesQueue(scene.scenario)) return;
    scheduler.nowMs += SWEPT_MS;
    await process.runSchedule();
  };
  const drainAll = () =>
    each(queuesOf(stage), async (queue) => comparable(stage, queue, (await drain(client, queue)).map(deliverySummary)));
  await process.runWorker();
  await sweep();
  const state = await readState(stage);
  await scene.scenario.audit?.beforeDrain?.(stage);
  const messages = [await drainAll()];
  scheduler.nowMs += PAST_LEASES_MS;
  messages.push(await drainAll());
  for (const xid of branchesOf(stage)) await abandon(client, xid);
  scheduler.nowMs += PAST_DELAYS_MS;
  await sweep();
  if (hasTimers(stage)) await process.invoke("schedule/wake", {});
  messages.push(await drainAll());
  const observed = await scene.scenario.audit?.observe?.(stage);
  const left = namesIn(stage, /^(PAYLOAD|TIMER|DUE)#|(?<=^TPL#.*)(XID|OPS)#|(?<= )(M|COMMAND)#/, isKeptForRepair);
  await scene.scenario.audit?.afterDrain?.(stage, { ...state, messages });
  const limited = namesIn(stage, /(?<=^QUEUE#)\w+(?= CAPACITY#)/).filter((queue) => queuesOf(stage).includes(queue));
  return {
    ...state,
    messages,
    left,
    observed,
    freeCapacity: await each(limited, (queue) => freeCapacityOf(client, queue)),
  };
};

/** A queue with tenants promises no order. */
const comparable = ({ table }: Stage, queue: string, messages: readonly string[]): readonly string[] =>
  table.rows().some(({ pk, item }) => pk === `QUEUE#${queue}` && "tenants" in item) ? messages.toSorted() : messages;

export const deletesQueue = ({ given, actors }: Scenario): boolean =>
  [...given, ...actors.flat()].some(({ route }) => route === "DELETE /queues/{queue}");

/** What the pattern finds in the keys of the records, which are written `<pk> <sk>`. */
export const namesIn = ({ table }: Stage, pattern: RegExp, isIgnored?: (row: Row) => boolean): readonly string[] =>
  table.rows().flatMap((row) => (isIgnored?.(row) ? [] : (pattern.exec(`${row.pk} ${row.sk}`)?.[0] ?? [])));

/** The bodies of a pack that was unpacked, until they expire. */
const isKeptForRepair = ({ pk, item }: Row): boolean =>
  countParts(/(?<=^PAYLOAD#)[^@]+|$/.exec(pk)?.[0] as Xid) > 0 && "ttl" in item;

/** The dead-letter queue d comes last, because reading another queue may add messages to it. */
export const queuesOf = (stage: Stage): readonly string[] =>
  namesIn(stage, /(?<=^QUEUE#)\w+(?= SETTINGS)/).toSorted((a, b) => Number(a === "d") - Number(b === "d"));

const hasTimers = (stage: Stage): boolean => namesIn(stage, /^(TIMER|DUE)#/).length > 0;

const readTimers = async (stage: Stage, queue: string): Promise<string> => {
  const { timers } = hasTimers(stage) ? expectOk(await timersOn(stage.client, queue).list()) : { timers: [] };
  return timers
    .map(({ key, message, xid = "no branch" }) => `; timer ${key}: ${message.body}, held by ${xid}`)
    .join("");
};

const branchesOf = (stage: Stage): readonly string[] => {
  const known = namesIn(stage, /(?<=(XID|OUTCOME)#)\S+/);
  return [...[X, Y].filter((xid) => known.includes(xid)), ...new Set(known.flatMap((xid) => partXids(xid as Xid)))];
};

const readState = async (stage: Stage): Promise<Outcome> => {
  const { client } = stage;
  const counters: Record<string, number> = {};
  const queues = await each(queuesOf(stage), async (queue) => {
    const { stats, maxMessages, deadLetterQueue, leaseSeconds, maxDeliveries, partitions } = expectOk(
      await client.getQueue(queue),
    );
    for (const name of ["enqueued", "settled", "deadLettered", "changeCounter"] as const)
      counters[`${name} of ${queue}`] = Number(stats[name]);
    return `${detailsOf({ stats })}; ${[maxMessages, deadLetterQueue, leaseSeconds, maxDeliveries, partitions]}${await readTimers(stage, queue)}`;
  });
  const readExchange = async (name: string) =>
    [await client.getExchange(name), await client.listBindings(name)].map(summaryOf);
  return {
    queues,
    counters,
    branches: await each(branchesOf(stage), (xid) => readBranch(client, xid)),
    sessions: await each(namesIn(stage, /(?<=^SESSION#)\w+(?= STATE)/), (session) => readSession(client, session)),
    exchanges: await each(namesIn(stage, /(?<=^EXCHANGE#)\w+(?= SETTINGS)/), readExchange),
  };
};

const each = async <T>(names: readonly string[], read: (name: string) => Promise<T>): Promise<Record<string, T>> => {
  const all: Record<string, T> = {};
  for (const name of names) all[name] = await read(name);
  return all;
};

/** Only a branch that is not complete has associations and operations. */
type Shown = Pick<BranchView, "state"> &
  Partial<Pick<Extract<BranchView, { operations: unknown }>, "associations" | "operations"> & { dropped: number }>;

const findBranch = async (client: Client, xid: string): Promise<Shown | undefined> => {
  const answer = await client.getBranch(xid);
  return answer.problem?.code === "not-found" ? undefined : expectOk(answer);
};

const readBranch = async (client: Client, xid: string): Promise<string | undefined> => {
  // A call for a part would unpack it, and a listing does not.
  const listed = packOf(xid as Xid) ? (await client.recover()).find((one) => one.xid === xid) : undefined;
  if (listed !== undefined) return listed.state;
  const branch = await findBranch(client, xid);
  if (branch === undefined) return undefined;
  const { state, associations = [], operations = [], dropped = 0 } = branch;
  return [
    state,
    ...associations.map((association) => `${association.state} at epoch ${association.epoch}`),
    ...operations.map(({ kind, messages }) => `${kind} ${messages}`),
    ...(dropped === 0 ? [] : [`dropped ${dropped}`]),
  ].join(", ");
};

const readSession = async (client: Client, session: string): Promise<readonly string[]> => {
  const [state, answer] = [summaryOf(await client.getSession(session)), await client.completions(session)];
  if (answer.problem !== undefined) return [state, answer.problem.code];
  const { completions, completedThrough } = answer.body;
  const texts = completions.map(({ commandId, status, body }) => `${commandId}: ${status} ${detailsOf(body ?? {})}`);
  return [state, ...texts, `all through ${completedThrough}`];
};

/** How many messages a queue accepts, up to 15. It accepts all messages of a request or none. */
const freeCapacityOf = async (client: Client, queue: string): Promise<number> => {
  let accepted = 0;
  for (const count of [8, 4, 2, 1]) {
    if ((await client.enqueue(queue, Array(count).fill({ body: "filler" }))).status === 201) accepted += count;
  }
  return accepted;
};

/** Ends a branch, whatever its state. */
export const abandon = async (client: Client, xid: string): Promise<void> => {
  const { state = "rolled-back", associations = [] } = (await findBranch(client, xid)) ?? {};
  if (state === "committed" || state === "rolled-back") return;
  // If this is rejected, the session has ended, and the association with it.
  for (const { session, epoch } of associations) await client.with({ session, epoch }).end(xid);
  const summary = summaryOf(await (state.startsWith("heuristically") ? client.forget(xid) : client.rollback(xid)));
  if (!/^(204|XA_OK|XA_RBTIMEOUT)/.test(summary)) throw new Error(`the ${state} branch could not be ended: ${summary}`);
};
