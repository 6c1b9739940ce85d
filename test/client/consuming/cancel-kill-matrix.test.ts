// tags: slow needs-time nightly-on-mariadb
/**
 * A cancel races with the transaction of its job, which also meets a fault at one of its steps. Its process is then killed. When all
 * leases have ended, another process recovers, and handles what is left.
 */
import { expect, it } from "vitest";
import { withDynamo } from "../../../client/src/dynamodb.ts";
import { isFull, sampleOf } from "../../support/suite/size.ts";
import { PARTS } from "../support/crowd.ts";
import { useDynamo } from "../support/dynamo.ts";
import { faults, roundsOf, scenariosOf, useKills } from "../support/kills.ts";
import { type Database, run as runKind, type Work } from "../support/kinds.ts";
import { handOver, type Shop } from "../support/shop.ts";
import { byDialect, isPostgres } from "../support/sql/database.ts";
import type { Reached, Scenario } from "../support/victim.ts";

const { service, newShop, run } = await useKills();
const dynamo = useDynamo();

const STORES = isPostgres ? (["sql", "dynamodb"] as const) : (["sql"] as const);
const METHODS = ["consume", "consumeBatch", "handler", "batchHandler"] as const;
const MOMENTS = ["before the prepare", "during the prepare", "after the prepare", "after the kill"] as const;
/** From the prepare to the commit at the service. */
const steps = { backlog: byDialect({ postgres: 4, mysql: 6 }) };
const anHourAhead = { NODE_OPTIONS: "--import=data:text/javascript,Date.now=(now=>()=>now()+3600000)(Date.now)" };

const racesOn = (on: Scenario["on"]): readonly Scenario[] => {
  const struck = faults.flatMap((fault) => scenariosOf({ on, steps }, "backlog", fault));
  const all = METHODS.flatMap((method) =>
    MOMENTS.flatMap((cancel) =>
      struck.map((one) => {
        const item = one.item.replace("backlog", `${method}-${cancel.replace(" the ", "-")}`);
        return { ...one, item, race: { method, cancel } };
      }),
    ),
  );
  // These reach each ending, whatever the sample is.
  const always = all.filter(
    ({ fault, step, race }) =>
      fault === "killed after" &&
      (step === 0 || step === steps.backlog - 2) &&
      (race.cancel === "before the prepare" || race.cancel === "after the prepare"),
  );
  const race = { method: "consume", cancel: "after the kill" } as const;
  const calm: Scenario = { on, does: "backlog", item: `${on}-calm`, fault: "refused", step: -1, race };
  // The kinds of consumer share their statements, so they take turns on the other databases.
  const inTurns = all.filter(
    ({ race }, at) => race.method === METHODS[(at % (all.length / METHODS.length)) % METHODS.length],
  );
  return [calm, ...new Set([...always, ...(isFull && !(isPostgres && on === "sql") ? inTurns : sampleOf(all, 23))])];
};

/** One shares the job's batch, two can be in an answer that is lost, and one shows that the consumer goes on. */
const othersOf = ({ item }: Scenario): string[] => [1, 2, 3, 4].map((n) => `${item}/${n}`);
const jobOf = ({ item }: Scenario): string => `${item}/job`;

const fill = async ({ cairn }: Shop, one: Scenario): Promise<void> => {
  for (const name of [one.item, `${one.item}-out`]) await cairn.queue(name).declare();
  await cairn.queue(one.item).send(jobOf(one), { key: "job" });
  await cairn.queue(one.item).sendAll(othersOf(one).map((body) => ({ body })));
};

/** Cancels the job unless the killed process has done that. If the service dies during a cancel, only the outcome has the answer. */
const answerOf = async ({ cairn }: Shop, { item }: Scenario, reached: Reached | undefined): Promise<string> => {
  const queue = cairn.queue(item);
  const answer = reached?.cancelAnswer ?? (await queue.cancelJob("job"));
  return answer === "none" && (await queue.outcome("job", { waitSeconds: 0 })).cancelled ? "cancelled" : answer;
};

/** Empties the queue, and returns whether the job was delivered again. */
const finish = async ({ cairn, quick }: Shop, db: Database, { item }: Scenario): Promise<boolean> => {
  const queue = cairn.queue<string>(item);
  let hasReturned = false;
  const work: Work = async ({ body, key }, { write, outgoing }) => {
    hasReturned ||= key === "job";
    await write();
    await outgoing?.send(`${item}-out`, body);
  };
  const consumer = runKind("consumeBatch", queue, db, work, { ...quick, keepResults: true });
  await expect.poll(() => queue.stats(), { message: item }).toMatchObject({ available: 0, leased: 0, held: 0 });
  await consumer.stop();
  return hasReturned;
};

it("a cancelled job leaves nothing, and any other commits once, if the process, service or database fails at any step", async () => {
  const shop = await newShop();
  const { cairn } = shop;
  await dynamo.createTable("items");
  const races = STORES.flatMap(racesOn);
  const answers = new Map<Scenario, string>();
  for (const waiting = [...races]; waiting.length > 0;) {
    const some = waiting.splice(0, 70);
    await Promise.all(some.map((one) => fill(shop, one)));
    const reached = await run(shop, { steps, env: dynamo.env }, some);
    for (const [at, one] of some.entries()) answers.set(one, await answerOf(shop, one, reached[at]));
  }

  await Promise.all([shop.waitForLocks(), service.restart(anHourAhead)]);
  const options = { table: "items", recoverEverySeconds: 0, onError: shop.quick.onError };
  const onSql = await shop.open();
  await using onDynamo = await withDynamo(cairn, dynamo.client(), options);
  await Promise.all([onSql.recover(), onDynamo.recover()]);
  expect((await shop.call("GET", "/dtx")).branches, "in doubt after the recovery").toEqual([]);
  const returned = new Set<Scenario>();
  for (const waiting = [...races]; waiting.length > 0;)
    await Promise.all(
      waiting.splice(0, 10).map(async (one) => {
        if (await finish(shop, one.on === "sql" ? onSql : onDynamo, one)) returned.add(one);
      }),
    );
  await handOver(onSql);

  const rows = [...(await shop.items()), ...(await dynamo.scan("items")).map(({ item }) => item)];
  for (const [one, answer] of answers) {
    const isCancelled = answer === "cancelled";
    const committed = [...othersOf(one), ...(isCancelled ? [] : [jobOf(one)])];
    const found = {
      rows: rows.filter((row) => String(row).startsWith(`${one.item}/`)).sort(),
      sent: (await shop.bodiesOn(`${one.item}-out`)).sort(),
      outcome: await cairn.queue(one.item).outcome("job", { waitSeconds: 0 }),
      hasReturned: returned.has(one),
    };
    expect.soft(found, `${one.item}: ${answer}`).toMatchObject({
      rows: committed,
      sent: committed,
      outcome: isCancelled ? { state: "failed", cancelled: true } : { state: "done" },
      ...(answer !== "too-late" && { hasReturned: false }),
    });
  }
  for (const [kind, own] of Map.groupBy(races, ({ on, race }) => `${on}: ${race?.method}`)) {
    const endings = own.map((one) => `${answers.get(one)}${returned.has(one) ? ", and rolled back" : ""}`);
    expect(endings, kind).toEqual(expect.arrayContaining(["cancelled", "too-late", "too-late, and rolled back"]));
  }
}, 1_200_000);

if (isFull && isPostgres)
  it("the same holds for a job in a round, and the other jobs of that round commit once", async () => {
    // The test above has left the service's clock ahead.
    await service.restart();
    const shop = await newShop();
    const { cairn } = shop;
    const store = roundsOf(shop);
    const struck = faults.flatMap((fault) => scenariosOf(store, "round", fault));
    const races = MOMENTS.flatMap((cancel) =>
      struck
        .filter(({ killedAfter }) => killedAfter === undefined)
        .map(
          (one): Scenario => ({
            ...one,
            item: `${one.item}-${cancel.replace(" the ", "-")}`,
            race: { method: "consume", cancel },
          }),
        ),
    );
    const answers = new Map<Scenario, string>();
    for (const waiting = [...races]; waiting.length > 0;) {
      const some = waiting.splice(0, 40);
      for (const { item } of some) for (const name of [item, `${item}-out`]) await cairn.queue(name).declare();
      const reached = await run(shop, store, some);
      await Promise.all(some.map(async (one, at) => answers.set(one, await answerOf(shop, one, reached[at]))));
    }

    await Promise.all([shop.waitForLocks(), service.restart(anHourAhead)]);
    await store.recover(races);
    expect((await shop.call("GET", "/dtx")).branches, "in doubt after the recovery").toEqual([]);
    const db = await shop.open();
    const returned = new Set<Scenario>();
    for (const waiting = [...races]; waiting.length > 0;)
      await Promise.all(waiting.splice(0, 10).map(async (one) => (await finish(shop, db, one)) && returned.add(one)));

    const rows = await shop.items();
    for (const [one, answer] of answers) {
      const committed = PARTS.filter((_, at) => answer !== "cancelled" || at !== 1).map(
        (part) => `${one.item}/${part}`,
      );
      const found = {
        rows: rows.filter((row) => String(row).startsWith(`${one.item}/`)).sort(),
        sent: (await shop.bodiesOn(`${one.item}-out`)).sort(),
      };
      expect.soft(found, `${one.item}: ${answer}`).toEqual({ rows: committed, sent: committed });
    }
    const endings = races.map((one) => `${answers.get(one)}${returned.has(one) ? ", and rolled back" : ""}`);
    expect(endings).toEqual(expect.arrayContaining(["cancelled", "too-late", "too-late, and rolled back"]));
  });
