// tags: nightly-on-mariadb nightly-on-mysql
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it, onTestFinished } from "vitest";
import { useInlineService } from "../support/inline-service.ts";
import { aMinuteLater, insert, intercept, useShops } from "../support/shop.ts";
import { driver } from "../support/sql/database.ts";
import { insertInOutbox } from "../support/sql/statements.ts";

const newShop = useShops(useInlineService());

describe("a recovery between the prepare and the commit of another process", () => {
  async function sellDuringRecovery(isOverdue: boolean) {
    const { open, items, sendInTwoPhases, sentInTwoPhases } = await newShop();
    const [db, other] = [await open(), await open()];
    intercept((call) =>
      call.path.endsWith("/prepare") ? call.pass().finally(() => other.recover()) : isOverdue && aMinuteLater(call),
    );
    const [{ status }] = await Promise.allSettled([
      db.transaction(async (tx) => {
        await tx.query(insert, ["a"]);
        await sendInTwoPhases(tx, "a");
      }),
    ]);
    return { status, both: async () => [await items(), await sentInTwoPhases()] };
  }

  it("leaves a young transaction alone", async () => {
    const { status, both } = await sellDuringRecovery(false);
    expect(status).toBe("fulfilled");
    await expect.poll(both).toEqual([["a"], ["a"]]);
  });

  it("wins against an overdue one", async () => {
    const { status, both } = await sellDuringRecovery(true);
    expect([status, ...(await both())]).toEqual(["rejected", [], []]);
  });
});

describe("a hand-over that has stopped", () => {
  /** One process stops before this call, with row 1. `db` is another one. */
  async function stopBefore(verb: "prepare" | "commit") {
    const shop = await newShop();
    const [stopped, db] = [await shop.open({ outbox: true }), await shop.open({ outbox: true })];
    const add = (body: string) => shop.admin.query(insertInOutbox, [shop.name, body, null]);
    // The first hand-over creates the row that later ones lock.
    await add("0").then(() => stopped.flush());
    const [reached, gate] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const end = intercept(({ path, pass }) => {
      if (!path.endsWith(`/${verb}`)) return false;
      reached.resolve();
      return gate.promise.then(pass);
    });
    await add("1");
    const flushed = stopped.flush();
    const proceed = () => {
      gate.resolve();
      return flushed;
    };
    onTestFinished(proceed);
    await reached.promise;
    end();
    return { ...shop, db, add, proceed };
  }

  it("before its prepare keeps its rows from other processes", async () => {
    const { open, newPool, proceed, bodies } = await stopBefore("prepare");
    const deletes: string[] = [];
    const pool = driver.around(newPool(), (text, run) => {
      if (/delete .*cairn_outbox/s.test(text)) deletes.push(text);
      return run();
    });
    const flushed = (await open({ outbox: true }, pool)).flush();
    // Time for the other process to read the row, if it could.
    await sleep(500);
    expect(deletes).toEqual([]);
    await Promise.all([proceed(), flushed]);
    expect(await bodies()).toEqual([0, 1]);
  });

  it("before its commit is not overtaken by the next one", async () => {
    const { db, add, bodies } = await stopBefore("commit");
    await add("2");
    await db.flush();
    expect(await bodies()).toEqual([0, 1, 2]);
  });

  it("before its commit is finished by the flush of another process", async () => {
    const { db, bodies } = await stopBefore("commit");
    await db.flush();
    expect(await bodies()).toEqual([0, 1]);
  });
});
