/** For tests of rounds. The clock of rounds stands still until a test moves it, so every job is quick on any machine. */
import { expect, onTestFinished, vi } from "vitest";
import { roundClock } from "../../../client/src/consuming/round-clock.ts";
import type { ConsumeOptions, Message, Queue, SendOptions } from "../../../client/src/index.ts";
import type { Transaction, Transactions } from "../../../client/src/postgres.ts";
import { numerals } from "../../support/names.ts";
import { insert, intercept, type Shop } from "./shop.ts";

/** Rounds need a `db` that recovers. After its start, this one does so only if a test asks for that. */
export const RECOVERING = { recoverEverySeconds: 3_600 } as const;

export function stopRoundClock() {
  let nowMs = 0;
  const timers = new Set<{ readonly atMs: number; act(): void }>();
  const start = vi.spyOn(roundClock, "start").mockImplementation(() => {
    const startMs = nowMs;
    return () => nowMs - startMs;
  });
  const after = vi.spyOn(roundClock, "after").mockImplementation((ms, act) => {
    const timer = { atMs: nowMs + ms, act };
    timers.add(timer);
    return () => void timers.delete(timer);
  });
  onTestFinished(() => {
    start.mockRestore();
    after.mockRestore();
  });
  return {
    /** Time passes, but no timer runs. */
    freezeFor(ms: number): void {
      nowMs += ms;
    },
    advance(ms: number): void {
      nowMs += ms;
      for (const timer of timers) if (timer.atMs <= nowMs && timers.delete(timer)) timer.act();
    },
  };
}

type Rule = Parameters<typeof intercept>[0];

/** Notes the client's calls. `rounds` has the size of each round that Cairn has prepared. */
export function watchRounds(rule?: Rule) {
  const rounds: number[] = [];
  const calls: { readonly path: string; readonly body: string }[] = [];
  intercept((call) => {
    calls.push(call);
    const pass = async (): Promise<Response> => {
      const response = await call.pass();
      if (response.ok && preparesRound(call)) rounds.push(JSON.parse(call.body).parts.length);
      return response;
    };
    return rule?.({ ...call, pass }) || (preparesRound(call) && pass());
  });
  return { rounds, calls };
}

export const asksAhead = ({ body }: { readonly body: string }): boolean => body.includes('"ahead":true');

export const preparesRound = ({ body }: { readonly body: string }): boolean => body.includes('"early":');

export const JOBS = numerals(5);

const WARM_UP = "warm-up";

export interface Script<Tx> {
  readonly jobs?: readonly string[];
  readonly fieldsOf?: (body: string) => SendOptions;
  /** Runs after the job has inserted its row. */
  readonly handler?: (message: Message<string>, tx: Transaction<Tx>) => unknown;
  /** The first attempt of this job waits for `resume`, after `handler`. */
  readonly holdAt?: string;
  readonly warmUpMs?: number;
  readonly options?: ConsumeOptions<string>;
  readonly db?: Transactions<Tx>;
  readonly queue?: Queue<string>;
  readonly rule?: Rule;
  /** Runs when the jobs have been sent. */
  readonly beforeRound?: () => Promise<unknown>;
}

/**
 * Starts a consumer on one job that does nothing. The test's jobs arrive just when it first asks for a round, so all
 * can be in that. With `holdAt`, this returns when that job is waiting.
 */
export async function startRounds<Tx>(shop: Shop, script: Script<Tx> = {}) {
  const { jobs = JOBS, queue = shop.cairn.queue<string>(shop.name), db = await shop.open<Tx>(RECOVERING) } = script;
  const clock = stopRoundClock();
  let sending: Promise<unknown> | undefined;
  const { rounds, calls } = watchRounds((call) => {
    if (sending !== undefined || !asksAhead(call)) return script.rule?.(call);
    sending = queue.sendAll(jobs.map((body) => ({ body, ...script.fieldsOf?.(body) }))).then(script.beforeRound);
    return sending.then(() => script.rule?.(call) || call.pass());
  });
  const started: Message<string>[] = [];
  const held = Promise.withResolvers<void>();
  const resumed = Promise.withResolvers<void>();
  const attemptsOf = (job: string): number[] =>
    started.filter(({ body }) => body === job).map(({ deliveryCount }) => deliveryCount);
  const handle = async (message: Message<string>, tx: Transaction<Tx>): Promise<void> => {
    if (message.body === WARM_UP) return clock.advance(script.warmUpMs ?? 0);
    started.push(message);
    await tx.query(insert, [message.body]);
    await script.handler?.(message, tx);
    if (message.body !== script.holdAt || attemptsOf(message.body).length > 1) return;
    held.resolve();
    await resumed.promise;
  };
  await queue.send(WARM_UP);
  // No lease ends, and none is renewed, unless a test wants that.
  const usual = { waitSeconds: 0, retryDelaySeconds: 0, leaseSeconds: 3_600 };
  const consumer = db.consume(queue, handle, { ...shop.quick, ...usual, ...script.options });
  onTestFinished(() => {
    resumed.resolve();
    return consumer.stop({ withinMs: 1_000 });
  });
  if (script.holdAt !== undefined) await held.promise;
  return {
    ...{ clock, rounds, calls, consumer, db, started, attemptsOf },
    resume: resumed.resolve,
    /** Waits until these jobs have one row each and the queue is empty, and checks that there was a round. */
    async expectDone(done = jobs): Promise<void> {
      await expect.poll(async () => (await shop.items()).toSorted()).toEqual(done.toSorted());
      await expect.poll(() => queue.stats()).toMatchObject({ available: 0, leased: 0, held: 0 });
      expect(await shop.items()).toHaveLength(done.length);
      expect(rounds).not.toEqual([]);
    },
    expectFirstAttempts: (): void => expect(started.filter(({ deliveryCount }) => deliveryCount > 1)).toEqual([]),
  };
}
