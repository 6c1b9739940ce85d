// tags: slow
/** A statement reaches the driver only while the transaction for which it was written is open. `twins/` tries random programs. */
import { describe, it } from "vitest";
import type { Outgoing } from "../../../../client/src/index.ts";
import { useInlineService } from "../../support/inline-service.ts";
import { loadOrms, orms } from "../../support/orms.ts";
import { useShops } from "../../support/shop.ts";
import { expect, useSideBySide } from "../../support/side-by-side.ts";
import { ENDED, fail, failure, reasonOf, straggler } from "../../support/stragglers.ts";

useSideBySide();
await loadOrms();
const newShop = useShops(useInlineService());

type Work = (client: unknown) => Promise<unknown>;

describe.concurrent.each(Object.entries(orms))("%s", (title, connect) => {
  async function start(outbox = false) {
    const shop = await newShop();
    const orm = await connect(shop);
    const db = await shop.open<unknown>({ outbox }, orm.pool ?? orm.database);
    const run = (client: unknown, text: string) => orm.database.query(client, text, []);
    const sell = async (client: unknown, item: string, { send }: Pick<Outgoing, "send"> = db.within(client)) => {
      await orm.add(client, item);
      await send(shop.name, item);
    };
    const expectSold = async (...items: string[]) => {
      await db.stop();
      expect(await shop.both()).toEqual([items, items]);
    };
    /** A transaction that the application runs with the ORM alone. */
    const foreign = (work: Work): Promise<unknown> => {
      const own = Object(orm.database.orm);
      if (title === "Prisma") return own.$transaction(work, { timeout: 60_000, maxWait: 60_000 });
      if (title === "Kysely") return own.transaction().execute(work);
      return title === "postgres.js" ? own.begin(work) : own.transaction(work);
    };
    return { ...shop, ...orm, db, run, sell, expectSold, foreign };
  }

  it("commits nothing of the other branches of a failed Promise.all", async () => {
    const { db, add, expectSold } = await start();
    let branch: Promise<string> | undefined;
    const addMany = async (client: unknown) => {
      for (let count = 0; count < 20; count++) await add(client, "late");
    };
    const failing = db.transaction(({ client }) => {
      branch = reasonOf(addMany(client));
      return Promise.all([branch, add(client, "first").then(fail)]);
    });

    await expect(failing).rejects.toBe(failure);
    expect(await branch).toMatch(ENDED);
    await expectSold();
  });

  it("refuses a handle after its commit, and spares the connection's next user", async () => {
    const { db, add, run, sell, expectSold } = await start();
    const { leaked } = await db.transaction(({ client }) => ({ leaked: client }));
    expect(await reasonOf(add(leaked, "late"))).toMatch(ENDED);
    await db.transaction(async (tx) => {
      await sell(tx.client, "coffee", tx);
      for (const text of ["rollback", "commit"]) expect(await reasonOf(run(leaked, text))).toMatch(ENDED);
    });

    await expectSold("coffee");
  });

  it("commits nothing after an early COMMIT or ROLLBACK, even if the function catches each error", async () => {
    const { db, add, run, sell, expectSold } = await start();
    for (const end of ["COMMIT", "ROLLBACK"]) {
      const selling = db.transaction(async (tx) => {
        await sell(tx.client, "before", tx);
        await reasonOf(run(tx.client, end));
        await reasonOf(add(tx.client, "after"));
      });
      await expect(selling).rejects.toThrow(`is rolled back, because other code has run ${end}`);
    }

    await expectSold();
  });

  if (title === "pg") return;

  it("refuses a late send in a transaction of the application", async () => {
    const { db, name, sell, foreign, expectSold } = await start(true);
    const late = straggler();
    await expect(foreign((client) => late.failBeside(() => db.within(client).send(name, "late")))).rejects.toBe(
      failure,
    );
    expect(await late.resume()).toMatch(ENDED);
    await foreign((client) => sell(client, "coffee"));

    await expectSold("coffee");
  });

  it("lets a transaction of the application roll back and begin again by hand", async () => {
    const { run, sell, foreign, expectSold } = await start(true);
    // postgres.js gives up the connection when the server reports no transaction.
    const inTwoSteps = title.includes("postgres.js") ? [] : [["rollback", "begin"]];
    await foreign(async (client) => {
      for (const texts of [...inTwoSteps, ["rollback and chain"]]) {
        await sell(client, "lost");
        for (const text of texts) await run(client, text);
      }
      await sell(client, "coffee");
    });

    await expectSold("coffee");
  });

  if (title === "Kysely") return;

  it("refuses only the statements of a failed nested transaction, even within one tick", async () => {
    const { db, add, sell, nested, foreign, expectSold } = await start(true);
    const work: Work = async (client) => {
      const late = straggler();
      await reasonOf(nested(client, () => late.failBeside(() => add(client, "late"))));
      const [reason] = await Promise.all([late.resume(), sell(client, "coffee")]);
      expect(reason).toContain("the nested transaction has failed");
    };
    await db.transaction(({ client }) => work(client));
    await foreign(work);

    await expectSold("coffee", "coffee");
  });

  it("fails as a whole if a failed nested transaction sends late", async () => {
    const { db, name, sell, nested, expectSold } = await start();
    const selling = db.transaction(async (tx) => {
      const late = straggler();
      await sell(tx.client, "coffee", tx);
      await reasonOf(nested(tx.client, () => late.failBeside(() => tx.send(name, "late"))));
      await late.resume();
    });

    await expect(selling).rejects.toThrow("the nested transaction has failed");
    await expectSold();
  });

  it("commits nothing if a nested transaction ends while the one around it fails", async () => {
    const { db, sell, nested, foreign, expectSold } = await start(true);
    for (const begin of [foreign, (work: Work) => db.transaction(({ client }) => work(client))]) {
      const sold = Promise.withResolvers<void>();
      let inner: Promise<string> | undefined;
      const failing = begin(async (client) => {
        await sell(client, "outer");
        const outlive = async (part: unknown) => {
          await sell(part, "inner");
          await new Promise((resolve) => sold.resolve(void setImmediate(resolve)));
        };
        inner = reasonOf(nested(client, outlive));
        await sold.promise.then(fail);
      });
      await expect(failing).rejects.toBe(failure);
      await inner;
      await begin((client) => sell(client, "coffee"));
    }

    await expectSold("coffee", "coffee");
  });
});
