/** Lets `victim.ts` meet faults at the steps of its transactions, and holds their rows against their messages. */
import { fork } from "node:child_process";
import { expect } from "vitest";
import { freePort } from "../../support/servers/free-port.ts";
import { useService } from "../../support/service.ts";
import { isFull, isLong } from "../../support/suite/size.ts";
import { isPart, PARTS } from "./crowd.ts";
import { isInOrder } from "./long-trace.ts";
import { aMinuteLater, intercept, type Shop, useShops } from "./shop.ts";
import { byDialect, isPostgres } from "./sql/database.ts";
import type { Reached, Scenario } from "./victim.ts";

export const faults = [
  "killed before",
  "killed after",
  "answer lost",
  "service killed",
  "connection killed",
  "refused",
] as const;

/** Where the victim writes its rows. */
export interface Store {
  readonly on: Scenario["on"];
  /** Begins the names of its queues, which the tests of a file must not share. Default: `on`. */
  readonly name?: string;
  readonly steps: Partial<Record<Scenario["does"], number>>;
  readonly env?: Readonly<Record<string, string>>;
  /** A restart also strikes its database, so no victim may be starting then. Its scenarios share a process even in a long run. */
  readonly isRestarted?: boolean;
  /** As a process that finishes what these scenarios have left. */
  recover(scenarios: readonly Scenario[]): Promise<unknown>;
  items(): Promise<unknown[]>;
}

export const sqlOf = (shop: Shop): Store => ({
  on: "sql",
  steps: byDialect({
    // begin, a mark, insert, a mark, reading the marks, prepare, record, commit, and the commit at the service.
    postgres: { send: 9, consume: 9 },
    // start, two for the guard, insert, the send, the guard's check, commit, restoring autocommit, and the first call of the
    // hand-over. In place of the send, an accept has three for its mark, the prepare, the record, and the commit at the service.
    mysql: { send: 9, consume: 13 },
  }),
  recover: async () => (await shop.open()).recover(),
  items: shop.items,
});

/** The prepare, the commit of each part with its record, and the first two calls that end them. */
export const packsOf = (shop: Shop): Store => ({ ...sqlOf(shop), steps: { pack: 3 + PARTS.length } });

/** From the handler's end to the commit that also acquires. */
export const backlogOf = (shop: Shop): Store => ({
  ...sqlOf(shop),
  steps: { backlog: byDialect({ postgres: 4, mysql: 9 }) },
});

/** From the end of the slow work to the commit that also acquires. On MySQL, each send uses the outbox. */
export const longJobsOf = (shop: Shop, outbox = !isPostgres): Store => ({
  ...sqlOf(shop),
  ...(outbox && isPostgres && { on: "outbox" }),
  steps: { long: byDialect({ postgres: outbox ? 7 : 5, mysql: 14 }) },
  async recover() {
    const db = await shop.open({ outbox });
    await db.recover();
    if (outbox) await db.flush();
  },
});

/**
 * The prepare of a round, the insert and the commit of each job, and the commit of the round. Without `outbox`, each job also cancels a
 * timer. So it gives its part up, which is one more call.
 */
export const roundsOf = (shop: Shop, outbox = true): Store => ({
  ...longJobsOf(shop, outbox),
  steps: { round: outbox ? 2 + 2 * PARTS.length : 1 + 3 * PARTS.length },
  // A restart for another process could lose the answer with the round's jobs.
  isRestarted: true,
});

/** If one of these strikes a long job before its prepare, only its last step may run again. */
const OF_DATABASE: readonly Scenario["fault"][] = ["connection killed", "refused"];

/** One for the handler, one for an answer that is lost, and one that shows that the consumer goes on. */
const BACKLOG = [1, 2, 3];

export const scenariosOf = (
  { on, name = on, steps }: Pick<Store, "on" | "name" | "steps">,
  does: Scenario["does"],
  fault: Scenario["fault"],
): Scenario[] =>
  Array.from({ length: steps[does] ?? 0 }, (_, step) => step).flatMap((step) => {
    const one = { on, does, fault, step, item: `${name}-${does}-${fault.replace(" ", "-")}-${step}` };
    // What a fault begins, a kill may end.
    const killed = { ...one, killedAfter: step + 1, item: `${one.item}-then-killed` };
    if (does === "long" && !isFull) return fault === "killed after" || OF_DATABASE.includes(fault) ? one : [];
    // CI tries both for a lost answer, and otherwise lets them take turns.
    const both =
      fault === "answer lost" || isFull ? [one, killed] : [(step + Number(does === "send")) % 2 === 0 ? one : killed];
    return fault.startsWith("killed") ? [one] : both;
  });

const hasBacklog = (does: Scenario["does"]) => does === "backlog" || does === "long";
const hasParts = (does: Scenario["does"]) => does === "pack" || does === "round";
const sendsOn = (does: Scenario["does"]) => hasParts(does) || does === "long";

const shareOf = (rows: number) => (rows === 0 ? "none" : rows < PARTS.length ? "some" : "all");

export const useKills = async (serviceEnv: Record<string, string> = {}) => {
  // A restart must come back at the same address.
  const service = useService({ ...serviceEnv, PORT: String(await freePort()) });
  return Object.assign(
    killsOn(useShops(service), () => service.restart()),
    { service },
  );
};

/** `restart` is the fault "service killed". */
export const killsOn = (newShop: ReturnType<typeof useShops>, restart: () => Promise<unknown>) => {
  let turns: Promise<unknown> = Promise.resolve();
  /** Restarts can follow each other for longer than a call is repeated, so the test's own calls run between two. */
  const inTurn = (work: () => Promise<unknown>) => {
    turns = turns.then(work);
    return turns;
  };

  /** Resolves when the process has ended. */
  const run = async (shop: Shop, store: Pick<Store, "env" | "steps">, scenarios: readonly Scenario[]) => {
    await inTurn(async () => {
      for (const { item, does, race } of scenarios) {
        // The test of a race fills its own queues.
        if (race !== undefined) continue;
        await shop.cairn.queue(item).declare();
        if (does === "consume") await shop.cairn.queue(item).send(item);
        if (hasBacklog(does)) await shop.cairn.queue(item).sendAll(BACKLOG.map((body) => ({ body })));
        if (sendsOn(does)) await shop.cairn.queue(`${item}-out`).declare();
        if (does === "pack") await shop.cairn.queue(item).sendAll(PARTS.map((part) => ({ body: `${item}/${part}` })));
      }
    });
    const env = { ...process.env, ...store.env, SQL_SETTINGS: JSON.stringify(shop.settings), CAIRN_URL: shop.url };
    const child = fork(new URL("./victim.ts", import.meta.url), [JSON.stringify(scenarios)], { env });
    let reached: readonly Reached[] = [];
    child.on("message", async (message) => {
      if (Array.isArray(message)) reached = message;
      if (message !== "restart") return;
      await inTurn(restart);
      // The process may have killed itself by now.
      child.send("restarted", () => {});
    });
    expect(await new Promise((ended) => child.once("close", (_, signal) => ended(signal)))).toBe("SIGKILL");
    // How many calls end the parts of a pack depends on the machine.
    for (const [at, { step, does }] of scenarios.entries())
      if (step === -1 && hasBacklog(does))
        expect(reached[at]?.joinedAt, "the faults reach the commit that acquires").toBeLessThan(
          Number(store.steps[does]),
        );
      else if (does === "round") expect(reached[at]?.steps, "a round has begun").toBeGreaterThan(0);
      else if (step === -1 && does !== "pack")
        expect(reached[at]?.steps, `no step is without faults: ${does}`).toBeLessThanOrEqual(Number(store.steps[does]));
    return reached;
  };

  const expectAgreement = async (
    storeOf: (shop: Shop) => Store | Promise<Store>,
    tried: readonly Scenario["fault"][],
  ) => {
    const shop = await newShop();
    const store = await storeOf(shop);
    const kinds = Object.keys(store.steps) as Scenario["does"][];
    const struck = tried.flatMap((fault) => kinds.flatMap((does) => scenariosOf(store, does, fault)));
    const calm = kinds.map(
      (does): Scenario => ({
        on: store.on,
        does,
        item: `${store.name ?? store.on}-${does}`,
        fault: "refused",
        step: -1,
      }),
    );
    const waiting = [...calm, ...struck];
    const reached = new Map<Scenario, Reached | undefined>();
    // In a long run, each scenario has a process of its own, and a restart of the service also strikes those beside it.
    const areApart = isLong && !store.isRestarted;
    await Promise.all(
      Array.from({ length: areApart ? 4 : 1 }, async () => {
        while (waiting.length > 0) {
          const some = waiting.splice(0, areApart ? 1 : 70);
          const reports = await run(shop, store, some);
          for (const [at, one] of some.entries()) reached.set(one, reports[at]);
        }
      }),
    );
    await Promise.all([turns, shop.waitForLocks()]);
    const inDoubt = async () => (await shop.call("GET", "/dtx")).branches;
    const xids: string[] = (await inDoubt()).map(({ xid }: { xid: string }) => xid);
    expect(kinds.some(hasParts) ? xids.filter(isPart) : xids, "in doubt after the kills").not.toEqual([]);
    const end = intercept(aMinuteLater);
    // Two processes recover at the same time.
    await Promise.all([1, 2].map(() => store.recover([...calm, ...struck])));
    end();

    const items = await store.items();
    const itemsOf = ({ item }: Scenario) => items.filter((stored) => String(stored).split("/")[0] === item);
    const rowsOf = (one: Scenario) => itemsOf(one).length;
    for (const one of struck) {
      const { available, leased, held } = await shop.cairn.queue(one.item).stats();
      const left = {
        send: rowsOf(one),
        consume: 1 - rowsOf(one),
        pack: PARTS.length - rowsOf(one),
        round: PARTS.length - rowsOf(one),
        backlog: BACKLOG.length - rowsOf(one),
        long: BACKLOG.length - rowsOf(one),
      };
      expect.soft(available + leased + held, one.item).toBe(left[one.does]);
      if (sendsOn(one.does))
        expect.soft((await shop.bodiesOn(`${one.item}-out`)).sort(), one.item).toEqual(itemsOf(one).sort());
      if (one.does === "round") {
        const doneOrWaiting = [...itemsOf(one), ...(await shop.bodiesOn(one.item))];
        expect.soft(doneOrWaiting, one.item).toEqual([...new Set(doneOrWaiting)]);
      }
      const { trace = [], isStruckEarly } = reached.get(one) ?? {};
      expect.soft(trace, one.item).toSatisfy(isInOrder);
      // Only the first delivery writes, so the row shows that the slow work was not lost.
      if (isStruckEarly && OF_DATABASE.includes(one.fault) && one.killedAfter === undefined)
        expect.soft(rowsOf(one), `${one.item}: ${trace}`).toBe(1);
    }
    // DynamoDB gets its first request after the prepare.
    if (kinds.includes("long") && store.on !== "dynamodb") {
      const repeated = struck.filter((one) => reached.get(one)?.trace.join().includes("step,step,prepare"));
      expect(
        repeated.map(({ fault }) => fault),
        "the faults that have repeated a last step",
      ).toEqual(expect.arrayContaining(OF_DATABASE.filter((fault) => tried.includes(fault))));
    }
    expect(await inDoubt(), "in doubt after the recovery").toEqual([]);
    for (const does of kinds) {
      const rows = struck.filter((one) => one.does === does).map(rowsOf);
      const shares = rows.map((count) => (hasParts(does) ? shareOf(count) : count));
      const expected = hasParts(does) ? ["none", "some", "all"] : [0, 1];
      expect(new Set(shares), `not all end the same way: ${does}`).toEqual(new Set<unknown>(expected));
    }
  };
  return Object.assign(expectAgreement, { newShop, run });
};
