import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";
import type { Cairn } from "../../client/src/index.ts";
import type { Transaction, withPostgres } from "../../client/src/postgres.ts";
import { pause } from "../../client/src/waiting.ts";
import { filled, repeat } from "../peers/contest.ts";
import { expectOnce, type Numbered, takeMessages, takeRows, upTo } from "../peers/ledger.ts";
import { order } from "../peers/stage.ts";
import type { Case } from "./cases.ts";

/** A client with its own service. */
export interface Version {
  readonly cairn: Cairn;
  readonly withPostgres: typeof withPostgres;
  readonly schema: string;
}

export interface Run {
  readonly perSecond: number;
  /** Without the transactions that are slow or fail on purpose. Empty for a consumer, whose caller doesn't see the end of one. */
  readonly tookMs: readonly number[];
}

interface Plan {
  readonly handlerMs: number;
  /** Below 0, the COMMIT fails. */
  readonly commitMs: number;
}

/** A deferred trigger runs in the COMMIT. */
export const TABLES = `
  create table orders (n int not null, commit_ms float8 not null);
  create table hot as select 0 as updates;
  create function at_commit() returns trigger language plpgsql as $$
    begin if new.commit_ms < 0 then raise 'refused on purpose'; end if; perform pg_sleep(new.commit_ms / 1000); return null; end $$;
  create constraint trigger at_commit after insert on orders initially deferred
    for each row when (new.commit_ms <> 0) execute function at_commit()`;

const [USUAL_MS, SLOW_MS] = [2, 200];
/** More than a consumer takes on the machines that were tried. */
const BACKLOG_PER_MS = 2;

/** Runs the application for `ms`, and checks its messages against its rows. A seed gives each version the same work. */
export const runApplication = async (
  { cairn, withPostgres, schema }: Version,
  pool: pg.Pool,
  { atOnce = 1, perSecond, ...untidy }: Case,
  ms: number,
  seed: number,
): Promise<Run> => {
  const backlog = untidy.consumes ? ms * BACKLOG_PER_MS : 0;
  const [source, target] = [await filled({ cairn }, backlog), await filled({ cairn }, 0)];
  await pool.query("vacuum hot");
  const db = await withPostgres(cairn, pool, { schema, recoverEverySeconds: 0 });
  const [random, over, startMs] = [randomFrom(seed), new AbortController(), performance.now()];
  const ending = sleep(ms).then(() => over.abort());
  const [tookMs, committed, errors]: [number[], number[], unknown[]] = [[], [], []];
  let [planned, done] = [0, 0];

  const newPlan = (): Plan => {
    const [i, chance, leftMs] = [planned++, random(), Math.max(0, startMs + ms - performance.now())];
    const handlerMs = !untidy.varies ? 0 : i === 3 ? ms : chance < 0.03 ? SLOW_MS : USUAL_MS;
    if (untidy.hangs && i === 2 * atOnce) return { handlerMs, commitMs: leftMs };
    if (chance < (untidy.failingCommits ?? 0)) return { handlerMs, commitMs: -1 };
    return { handlerMs, commitMs: chance < (untidy.slowCommits ?? 0) ? SLOW_MS : 0 };
  };
  const handle = async (tx: Transaction<unknown>, n: number, { handlerMs, commitMs }: Plan): Promise<void> => {
    if (untidy.hasHotRow) await tx.query("update hot set updates = updates + 1");
    await tx.query("insert into orders values ($1, $2)", [n, commitMs]);
    if (handlerMs > 0) await pause(handlerMs, over.signal);
    await tx.send(target.name, { ...order, n });
    if (commitMs >= 0) committed.push(n);
  };
  const onError = (error: unknown): void => {
    if (Object(error).message !== "refused on purpose") errors.push(error);
  };
  const transact = async (): Promise<void> => {
    const [n, plan, beginMs] = [planned, newPlan(), performance.now()];
    await db.transaction(async (tx) => {
      await handle(tx, n, plan);
      if (untidy.nests) await db.transaction((inner) => handle(inner, planned, newPlan()));
    });
    if (!over.signal.aborted) done++;
    if (plan.handlerMs <= USUAL_MS && plan.commitMs === 0) tookMs.push(performance.now() - beginMs);
  };

  if (untidy.consumes) {
    const options = { concurrency: atOnce, waitSeconds: 1, retryDelaySeconds: 0, onError };
    const consumer = db.consume<Numbered>(source.name, ({ body }, tx) => handle(tx, body.n, newPlan()), options);
    await ending;
    done = committed.length;
    await consumer.stop();
  } else if (perSecond !== undefined) {
    const arrivals = arrivalsMs(perSecond, ms, randomFrom(seed + 1));
    await Promise.all([ending, ...arrivals.map((atMs) => sleep(atMs).then(transact).catch(onError))]);
  } else {
    await repeat(atOnce, atOnce, async () => {
      while (!over.signal.aborted) await transact().catch(onError);
    });
  }
  await db.stop();
  if (errors.length > 0) throw errors[0];
  expectOnce("rows", await takeRows(pool), committed);
  expectOnce("messages", await takeMessages(cairn, target.name), committed);
  if (untidy.consumes)
    expectOnce("messages of the backlog", [...committed, ...(await takeMessages(cairn, source.name))], upTo(backlog));
  return { perSecond: (done * 1_000) / ms, tookMs };
};

const arrivalsMs = (perSecond: number, ms: number, random: () => number): readonly number[] => {
  const gapMs = (): number => (-1_000 * Math.log(1 - random())) / perSecond;
  const times: number[] = [];
  for (let atMs = 0; atMs < ms; atMs += gapMs()) times.push(atMs);
  return times;
};

/** A linear congruential generator, from 0 to below 1. */
const randomFrom = (seed: number): (() => number) => {
  let state = Math.imul(seed, 2_654_435_761);
  return () => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return state / 2 ** 32;
  };
};
