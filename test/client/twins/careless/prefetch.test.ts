// tags: slow
import { expect, it, onTestFinished } from "vitest";
import { sampleOf } from "../../../support/suite/size.ts";
import { makeJobsQuick, roundIn } from "../../support/quick-jobs.ts";
import { RECOVERING } from "../../support/rounds.ts";
import { intercept, useShops } from "../../support/shop.ts";
import { ends, setUps } from "./postgres.ts";
import { AT_ONCE, type OpenJobs, type Work, wrongPrograms } from "./trial.ts";

const newShop = useShops();

/** Rounds pause while many jobs fail, so these come before and after each program. */
const EMPTY_JOBS = Array.from({ length: 4 }, () => ({ body: "" }));

/** A program runs only in its job's first delivery. So a second one tells that it has not committed. */
function jobsInRounds() {
  const prefetched = new Set<string>();
  intercept(({ path, body }) => {
    for (const deliveryId of roundIn(path, body) ?? []) prefetched.add(deliveryId);
    return undefined;
  });
  const endsInRounds = new Set<"committed" | "failed">();
  const openJobs: OpenJobs = async (db, queue) => {
    const jobs = new Map<unknown, { readonly work: Work; readonly deliveries: string[] }>();
    await queue.declare();
    db.consume(
      queue.name,
      ({ body, deliveryId }, tx) => {
        const job = jobs.get(body);
        job?.deliveries.push(deliveryId);
        return job?.deliveries.length === 1 ? job.work(tx) : undefined;
      },
      { concurrency: AT_ONCE, retryDelaySeconds: 0, waitSeconds: 1, onError() {} },
    );
    await queue.sendAll([...EMPTY_JOBS, ...EMPTY_JOBS, ...EMPTY_JOBS]);
    await expect.poll(() => queue.stats()).toMatchObject({ available: 0, leased: 0, held: 0 });
    return async (key, work) => {
      const deliveries: string[] = [];
      jobs.set(key, { work, deliveries });
      await queue.sendAll([...EMPTY_JOBS, { body: key, key }, ...EMPTY_JOBS]);
      expect.soft(await queue.outcome(key, { waitSeconds: 900 })).toMatchObject({ state: "done" });
      const end = deliveries.length === 1 ? "committed" : "failed";
      if (prefetched.has(deliveries[0] ?? "")) endsInRounds.add(end);
      if (end === "failed") throw new Error(`the job had ${deliveries.length} runs`);
    };
  };
  return { openJobs, endsInRounds };
}

const titles = Object.keys(setUps).filter((title) => title !== "PGlite");

it.each(sampleOf(titles, titles.length))(
  "%s: in a round, a careless program commits all its rows and jobs, or none",
  async (title) => {
    const setUp = setUps[title] ?? expect.unreachable();
    const shop = await newShop();
    const { database, limits: own = [], items = shop.items, ...orm } = await setUp(shop);
    const outbox = await shop.open<unknown>({ ...RECOVERING, outbox: true }, database as never);
    const dbs = [await shop.open<unknown>(RECOVERING, database as never), outbox];
    const { openJobs, endsInRounds } = jobsInRounds();
    onTestFinished(makeJobsQuick());
    // A handler that cancels its own job would wait for the end of its round, and may be too late.
    const limits = [...own, "cancel" as const];

    const stage = { ...shop, title, orm, dbs, outbox, ends, limits, items, openJobs, seeds: 1 };
    expect(await wrongPrograms(stage)).toEqual([]);
    expect(endsInRounds).toEqual(new Set(["committed", "failed"]));
  },
);
