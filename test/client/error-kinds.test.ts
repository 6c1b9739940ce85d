// tags: nightly nightly-on-mysql nightly-on-newest-postgres nightly-on-mariadb
/** Errors say what has happened, and callers tell them apart by class or code. */
import { describe, expect, it, onTestFinished } from "vitest";
import { withDynamo } from "../../client/src/dynamodb.ts";
import { Cairn, type Outgoing } from "../../client/src/index.ts";
import { OutcomeUnknownError, TransactionAbortedError } from "../../client/src/postgres.ts";
import { useDynamo } from "./support/dynamo.ts";
import { aMinuteLater, down, intercept, type Shop, useShops } from "./support/shop.ts";
import { adapters, plainAdapter } from "./support/sql/adapters.ts";
import { isPostgres } from "./support/sql/database.ts";
import { postgresOnly } from "./support/sql/server.ts";

const newShop = useShops();
const dynamo = useDynamo();

interface Db {
  transaction(work: (tx: Outgoing) => Promise<void>, options?: { retries?: number }): Promise<void>;
  recover(): Promise<void>;
  recoveryHandler(): Promise<void>;
}

/** Each returns a function that starts one more process. */
const databases: Record<string, (shop: Shop) => Promise<(onError: (error: unknown) => void) => Promise<Db>>> = {
  ...Object.fromEntries(
    Object.entries(adapters).map(([title, connect]) => [
      title,
      async (shop: Shop) => {
        const orm = await connect(shop);
        return (onError) =>
          shop.open({ onError }, orm.pool ?? orm.database, new Cairn({ url: shop.url, retryForMs: 0 })) as Promise<Db>;
      },
    ]),
  ),
  async DynamoDB({ name, url }) {
    await dynamo.createTable(name);
    return async (onError) => {
      const options = { table: name, recoverEverySeconds: 0, onError };
      const db = await withDynamo(new Cairn({ url, retryForMs: 0 }), dynamo.client(), options);
      onTestFinished(() => db.stop());
      return db;
    };
  },
};

async function start(title: string) {
  const shop = await newShop();
  const open = await databases[title]?.(shop);
  const reported: unknown[] = [];
  const [db, other] = (await Promise.all([1, 2].map(() => open?.((error) => reported.push(error))))) as [Db, Db];
  const sell = (retries = 0) => db.transaction((tx) => shop.sendInTwoPhases(tx, "coffee"), { retries });
  return { ...shop, db, other, reported, sell };
}

const dynamoOnce = isPostgres ? ["DynamoDB"] : [];

describe.each([...Object.keys(adapters), ...dynamoOnce])(
  "a transaction that a recovery has aborted, with %s",
  (title) => {
    it("has an error of its own, which `retries` repeats", async () => {
      const { other, sell, sentInTwoPhases, reported } = await start(title);
      let slow = 2;
      intercept(
        (call) =>
          aMinuteLater(call) ||
          (call.path.endsWith("/prepare") &&
            slow-- > 0 &&
            call.pass().then((answer) => other.recover().then(() => answer))),
      );
      const error = await sell().catch((failure) => failure);
      expect([error instanceof TransactionAbortedError, error.code, error.cause]).toEqual([true, undefined, undefined]);
      await sell(1);

      await expect.poll(sentInTwoPhases).toEqual(["coffee"]);
      expect(reported).toEqual([]);
    });
  },
);

describe.each([plainAdapter, ...dynamoOnce])("with %s", (title) => {
  it("a prepare that is repeated after a recovery has the same error", async () => {
    const { other, sell } = await start(title);
    intercept(
      (call) =>
        aMinuteLater(call) ||
        (call.path.endsWith("/prepare") &&
          call
            .pass()
            .then(() => other.recover())
            .then(call.pass)),
    );

    await expect(sell()).rejects.toThrow(TransactionAbortedError);
  });

  it("a branch that Cairn has lost before its commit is reported", async () => {
    const { sell, reported } = await start(title);
    intercept(({ path }) => path.endsWith("/prepare") && Promise.resolve(Response.json({ xa: "XA_OK" })));
    await sell();

    await expect
      .poll(() => reported)
      .toMatchObject([{ code: "not-found", message: expect.stringContaining("may be lost") }]);
  });

  /** An operator decides a branch whose process has died. Its commit record says `inDatabase`. */
  async function decide(inDatabase: "commit" | "rollback", outcome: string) {
    const shop = await start(title);
    let branch = "";
    const end = intercept(({ path, pass }) => {
      if (!path.endsWith("/prepare")) return path.startsWith("/dtx/") && down();
      branch = path.replace("/prepare", "");
      return inDatabase === "rollback" && pass().then(down);
    });
    await shop.sell().catch(() => {});
    await expect.poll(() => shop.reported.splice(0)).toHaveLength(1);
    end();
    await shop.call("POST", `${branch}/heuristic`, { outcome });
    intercept(aMinuteLater);
    return {
      ...shop,
      branch,
      isListed: async () => JSON.stringify(await shop.call("GET", "/dtx")).includes(branch.slice(5)),
    };
  }

  it.each(["commit", "rollback"] as const)("an operator's %s is forgotten if the database agrees", async (outcome) => {
    const { db, other, reported, isListed } = await decide(outcome, outcome);
    await other.recoveryHandler();
    expect(await isListed()).toBe(false);
    // Repeats its own commit or rollback.
    await db.recover();

    expect(reported).toEqual([]);
  });

  it.each([
    ["commit", "rollback", "its rows exist without its messages"],
    ["rollback", "commit", "its messages exist without its rows"],
  ] as const)(
    "the database's %s against an operator's %s is reported until it is forgotten",
    async (real, outcome, text) => {
      const { other, reported, call, branch } = await decide(real, outcome);
      await expect(other.recoveryHandler()).rejects.toThrow("unfinished");
      expect(reported).toMatchObject([{ code: "other-outcome", message: expect.stringContaining(text) }]);
      expect(await call("GET", branch)).toMatchObject({ contradicted: true });
      await call("POST", `${branch}/forget`);

      await other.recoveryHandler();
    },
  );
});

postgresOnly.describe.each(Object.entries(adapters))("with the outbox and %s", (_, connect) => {
  it("a deferred trigger's refusal is the database's error, whatever its code is", async () => {
    const shop = await newShop();
    const orm = await connect(shop);
    const db = await shop.open<unknown>({ outbox: true }, orm.pool ?? orm.database);
    await shop.admin.query(`
      create function refuse() returns trigger language plpgsql as $$ begin raise 'no credit' using errcode = new.item; end $$;
      create constraint trigger refuse after insert on orders initially deferred for each row execute function refuse()`);
    const isUnknown = (code: string) =>
      db
        .transaction(async (tx) => {
          await orm.add(tx.client, code);
          await tx.send(shop.name, code);
        })
        .catch((error) => error instanceof OutcomeUnknownError);
    const results = [];
    for (const code of ["CR001", "EX123", "22012", "42501", "P0002", "57014"]) results.push(await isUnknown(code));

    expect(results).toEqual([false, false, false, false, false, false]);
  });
});
