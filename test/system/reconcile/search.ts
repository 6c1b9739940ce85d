/**
 * Compares restored and reconciled histories with the same histories without a restore.
 *
 * Many histories play side by side on one site, for two hours before a backup and three after it. The store then shows what each would
 * still deliver in the next hours, by delivering it. That leaves no trace in the database. So the clock goes back, the backup is restored
 * and reconciled, and the new store must deliver the same jobs: on the same queues, in the same hours, and each group in its order.
 * Each difference needs a limit that the manual states. The only `check` lines that these histories may cause are those for a missing
 * binding, and the search follows their advice.
 */
import { isDeepStrictEqual } from "node:util";
import { expect } from "vitest";
import type { Message } from "../../../client/src/index.ts";
import { History, HOUR, nameOf, SITUATIONS } from "./history.ts";
import { type Application, type Backup, COMMITS, type Site } from "./site.ts";

/** From "What a restore loses" in `docs/operations/backups.md`. */
const LIMITS = [
  "plain sends are lost",
  "removed jobs are back",
  "failed jobs get their attempts again",
  "an absorbed send runs",
] as const;

/** A search need not reach the last one. In a block of seeds, the transactions of other histories make the repair fire each hour's timers. */
type Limit = (typeof LIMITS)[number] | "a cron timer skips occurrences";

/** All that a search with enough seeds must reach. */
export const CASES: readonly string[] = [...SITUATIONS, ...LIMITS];

/** So many histories share a site and its restore. Each such block of seeds has the next twist. */
export const AT_ONCE = 40;
const TWISTS = ["none", "early start", "second restore", "no backup"] as const;

type Twist = (typeof TWISTS)[number];

interface Delivered {
  readonly name: string;
  readonly queue: string;
  readonly hour: number;
  /** Those that a final job gets. */
  readonly counts: string;
}

/** Fails for each difference without an excuse. Returns the cases that it has reached. */
export async function search(site: Site, application: Application, seeds: readonly number[]): Promise<string[]> {
  const twist = TWISTS[Math.floor(((seeds[0] ?? 1) - 1) / AT_ONCE) % TWISTS.length] as Twist;
  const histories = seeds.map((seed) => new History(site, application, seed, twist !== "no backup"));
  const inEach = <R>(step: (history: History) => Promise<R>): Promise<R[]> =>
    Promise.all(histories.map((history) => step(history).catch((cause) => Promise.reject(failure(history, cause)))));
  const settle = async (): Promise<void> => {
    const inDoubt = () => site.cairn.connection.call<{ branches: unknown[] }>("GET", "/dtx");
    await expect.poll(inDoubt).toMatchObject({ branches: [] });
  };
  const nextHour = async (): Promise<void> => {
    await settle();
    await site.passTime(HOUR);
    await fireTimers(site, histories);
  };

  await inEach((history) => history.declare());
  await inEach((history) => history.play());
  await nextHour();
  await inEach((history) => history.play());
  await settle();
  // The repair of a table in DynamoDB would put the removed jobs of the last 5 s back.
  await site.passTime(10);
  await inEach((history) => history.beforeBackup());
  site.failingCalls = COMMITS;
  await inEach((history) => history.leaveInDoubt());
  const backup = await site.backUp();
  site.failingCalls = undefined;
  await application.db.recover();
  await application.db.flush();
  await settle();
  for (let hour = 0; hour < 3; hour++) {
    if (hour > 0) await nextHour();
    await inEach((history) => history.play());
  }
  await settle();
  await application.db.stop();

  const lostAtMs = site.now();
  const deliverAll = async (): Promise<Delivered[][]> => {
    const delivered = histories.map((): Delivered[] => []);
    const deliver = (hour: number) =>
      inEach(async (history) => delivered[histories.indexOf(history)]?.push(...(await drain(site, history, hour))));
    for (let hour = 0; hour < 4; hour++) {
      await site.passTime((lostAtMs - site.now()) / 1_000 + hour * HOUR + 60);
      await fireTimers(site, histories);
      await deliver(hour);
    }
    await fireTimers(site, histories);
    await deliver(4);
    return delivered;
  };
  const without = await deliverAll();
  await site.kill();
  await site.passTime((lostAtMs - site.now()) / 1_000 + 30);
  await restore(site, backup, histories, twist);
  const restored = await deliverAll();

  const verdicts = histories.map((history, i) => ({ history, ...compare(history, without[i], restored[i]) }));
  const faults = verdicts
    .filter(({ faults }) => faults.length > 0)
    .map(({ history, faults }) => failure(history, faults.join("; ")).message);
  expect(faults.join("\n\n")).toBe("");
  return verdicts.flatMap(({ history, limits }) => [...history.reached, ...limits]);
}

const failure = ({ seed, steps }: History, cause: unknown): Error =>
  new Error(`SEED=${seed}-${seed}: ${cause}\n  ${steps.join("\n  ")}`, { cause });

async function restore(site: Site, backup: Backup, histories: readonly History[], twist: Twist): Promise<void> {
  const unbound = histories.filter(({ needsBinding }) => needsBinding);
  await (twist === "no backup" ? site.lose() : site.restore(backup));
  if (twist === "no backup") expect(await site.run(...site.reconciling("--since", "2d"))).toMatchObject({ code: 2 });
  else if (unbound.length > 0) {
    const { out } = await site.run(...site.reconciling());
    const lines = unbound.map(({ prefix }) => `check     The binding of queue ${prefix}other`);
    const found = (out.match(/^check .*/gm) ?? []).map((line) => line.replace(/ to exchange .*/, ""));
    expect(found.sort(), out).toEqual(lines.sort());
  }
  if (unbound.length > 0 || twist === "early start" || twist === "no backup") {
    await site.start();
    await Promise.all(histories.map((history) => history.declare()));
    await site.kill();
  }
  await site.succeeds(...site.reconciling());
  if (twist === "second restore") {
    await site.start();
    await site.restore(await site.backUp());
    await site.succeeds(...site.reconciling());
  }
  await site.start();
}

/** Resolves when the service has fired the timers that are due, and sent the final jobs of the cohorts that have ended. */
async function fireTimers(site: Site, histories: readonly History[]): Promise<void> {
  const isDue = async (queue: string): Promise<boolean> => {
    for await (const { dueAt, afterCohort } of site.cairn.queue(queue).timers()) {
      if (dueAt.getTime() <= site.now()) return true;
      if (afterCohort !== undefined && !(await site.cairn.cohort(afterCohort))?.pending) return true;
    }
    return false;
  };
  let queues = histories.flatMap((history) => history.queues.slice(0, 2));
  const look = async (): Promise<readonly string[]> => {
    // A timer pauses between its looks at a cohort.
    await site.passTime(10);
    const answers = await Promise.all(queues.map(isDue));
    queues = queues.filter((_, i) => answers[i]);
    return queues;
  };
  await expect.poll(look, { interval: 1_000, timeout: 90_000 }).toEqual([]);
}

/** Takes all that the queues deliver now, as a program without a database would. */
async function drain(site: Site, history: History, hour: number): Promise<readonly Delivered[]> {
  const post = <T>(path: string, body: object) => site.cairn.connection.call<T>("POST", path, { body });
  const delivered: Delivered[] = [];
  for (const queue of history.queues) {
    for (;;) {
      const { deliveries } = await post<{ deliveries: Message[] }>(`/queues/${queue}/deliveries`, { maxMessages: 100 });
      if (deliveries.length === 0) break;
      await post("/deliveries/accept", { deliveryIds: deliveries.map(({ deliveryId }) => deliveryId) });
      for (const job of deliveries) {
        const { total, done, failed, removed } = JSON.parse(String(job.headers?.["cairn-cohort"] ?? "{}"));
        const counts = JSON.stringify({ total, done, failed, removed });
        const name = nameOf({ ...job, body: JSON.parse(String(job.body)) });
        delivered.push({ name, queue: queue.replace(history.prefix, ""), hour, counts });
      }
    }
  }
  return delivered;
}

function compare(history: History, without: readonly Delivered[] = [], restored: readonly Delivered[] = []) {
  const faults: string[] = [];
  const limits = new Set<Limit>();
  const isDisturbed = (name: string): boolean => history.moved.includes(name) || history.removed.includes(name);
  const seen = [...new Set([...[...without, ...restored].map(({ name }) => name), ...history.handled])];
  /** A cohort counts a job that is back as it ends the second time. */
  const hasOtherCounts = (final: string): boolean =>
    seen.some((name) => history.fateOf(name).cohort === final && isDisturbed(name));

  for (const name of seen) {
    const { kind, options } = history.fateOf(name);
    // A job that is back holds up its group, and its cohort.
    const hasTime = kind !== "final" && options.group === undefined && options.key === undefined;
    const hasCounts = kind === "final" && options.timeoutSeconds === undefined && !hasOtherCounts(name);
    const placesIn = (all: readonly Delivered[]): string[] =>
      all
        .filter((one) => one.name === name)
        .map(({ queue, hour, counts }) => `${queue}${hasTime ? ` in hour ${hour}` : ""}${hasCounts ? counts : ""}`)
        .sort();
    const [expected, found] = [placesIn(without), placesIn(restored)];
    if (isDeepStrictEqual(expected, found)) continue;
    const limit =
      limitFor(history, name, expected.length, found.length) ??
      (found.length === 0 ? limitForTimer(history, name, without, restored) : undefined);
    if (limit === undefined) faults.push(`${name} is delivered on [${found}] instead of [${expected}]`);
    else limits.add(limit);
  }

  const seriesOf = ({ name, queue }: Delivered): string => {
    const { group, key } = history.fateOf(name).options;
    return queue.startsWith("dead") || isDisturbed(name) || !(group ?? key) ? "" : `${group ?? key} on ${queue}`;
  };
  const orderOf = (all: readonly Delivered[], others: readonly Delivered[], series: string): string =>
    all
      .filter((one) => seriesOf(one) === series && others.some((o) => o.name === one.name && o.queue === one.queue))
      .map(({ name }) => name)
      .join();
  for (const series of new Set(without.map(seriesOf).filter(Boolean))) {
    const [expected, found] = [orderOf(without, restored, series), orderOf(restored, without, series)];
    if (expected !== found) faults.push(`the group ${series} has the order ${found} instead of ${expected}`);
  }
  return { faults, limits };
}

/** The limit by which another job stands for a timer's job that the restored store doesn't deliver. */
function limitForTimer(
  history: History,
  name: string,
  without: readonly Delivered[],
  restored: readonly Delivered[],
): Limit | undefined {
  const fate = history.fateOf(name);
  const hour = without.find((one) => one.name === name)?.hour ?? 0;
  if (fate.kind !== "timer" && fate.kind !== "cron") return undefined;
  const isLate = hour === 0 && restored.some((one) => history.fateOf(one.name) === fate && one.name < name);
  return isLate ? "a cron timer skips occurrences" : undefined;
}

/** The limit by which the restored store may deliver a job `found` times instead of `expected`, or elsewhere. None repeats a handled job. */
function limitFor(history: History, name: string, expected: number, found: number): Limit | undefined {
  const { kind, options, isInBackup, isUnlogged, isTimerGone } = history.fateOf(name);
  const countIn = (names: readonly string[]): number => names.filter((one) => one === name).length;
  if (found + countIn(history.handled) > (kind === "publish" ? 2 : 1)) return undefined;
  if (isUnlogged) return "plain sends are lost";
  if (found < expected) return undefined;
  if (found === expected) return history.moved.includes(name) ? "failed jobs get their attempts again" : undefined;
  if (isTimerGone || found <= expected + countIn(history.removed)) return "removed jobs are back";
  const mayBeNew = !isInBackup || kind === "timer" || kind === "cron";
  return options.key !== undefined && mayBeNew ? "an absorbed send runs" : undefined;
}
