// tags: slow nightly-on-mysql nightly-on-mariadb
import { getEventListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { withDynamo } from "../../../client/src/dynamodb.ts";
import { Cairn, type SendOptions } from "../../../client/src/index.ts";
import { useDynamo } from "../support/dynamo.ts";
import { aMinuteLater, down, insert, intercept, never, type Shop, useShops } from "../support/shop.ts";
import { driver, isPostgres } from "../support/sql/database.ts";
import { postgresOnly } from "../support/sql/server.ts";
import { sleepForAnHour } from "../support/sql/statements.ts";

const newShop = useShops();

/** A message whose transaction the database has committed, and whose process has ended before Cairn knew that. */
async function leaveInDoubt({ open, url, sendInTwoPhases }: Shop, body: unknown) {
  const db = await open({}, undefined, new Cairn({ url, retryForMs: 0 }));
  const end = intercept(({ path }) => path.endsWith("/commit") && down());
  await db.transaction((tx) => sendInTwoPhases(tx, body));
  end();
}

describe("a consumer", () => {
  it("pauses while the database is down, and uses up no delivery", async () => {
    const { name, open, newPool, createUser, refuseLogins, queue, quick, errors, both } = await newShop({
      maxDeliveries: 1,
    });
    const pool = newPool({ user: await createUser() });
    const db = await open({}, pool);
    const allowLogins = await refuseLogins();
    await queue.sendAll([{ body: "a" }, { body: "b" }]);
    const [connects, calls] = [vi.spyOn(pool, driver.connect), [] as string[]];
    intercept(({ path }) => void calls.push(path));
    await using _ = db.consume(name, async ({ body }, tx) => void (await tx.query(insert, [body])), quick);
    await expect.poll(() => connects.mock.calls.length).toBeGreaterThan(1);
    expect(calls).toEqual([`/queues/${name}/deliveries`, "/deliveries/release"]);
    await allowLogins();

    await expect.poll(both).toEqual([["a", "b"], []]);
    expect(errors).toHaveLength(1);
  });

  it("backs off when the database refuses the COMMIT", async () => {
    const { name, open, refuseDuplicatesAtCommit, queue, quick } = await newShop();
    await refuseDuplicatesAtCommit();
    await queue.send("coffee");
    const times: number[] = [];
    await using _ = (await open()).consume(
      name,
      async (_, tx) => {
        if (times.push(Date.now()) === 1) await tx.query("insert into orders (item) values ('a'), ('a')");
      },
      quick,
    );

    await expect.poll(() => times.length).toBe(2);
    expect(Number(times[1]) - Number(times[0])).toBeGreaterThanOrEqual(1_000);
  });

  it("keeps a message that arrives after stop()", async () => {
    const { queue, quick, call, name } = await newShop({ maxDeliveries: 1 });
    const stopping = queue.consume(never, { ...quick, waitSeconds: 20 }).stop();
    await queue.send("coffee");
    await stopping;

    expect(await call("POST", `/queues/${name}/deliveries`)).toMatchObject({ deliveries: [{ deliveryCount: 1 }] });
  });

  it("rolls a branch back even if the service refuses the fields of the rollback", async () => {
    const { name, open, refuseDuplicatesAtCommit, queue, quick, errors } = await newShop();
    const refused = new Set<string | undefined>();
    intercept(({ path, body }) => {
      if (!(path.endsWith("/rollback") && body)) return;
      refused.add(path.split("/").at(-1));
      return Promise.resolve(
        Response.json({ code: "invalid-argument", detail: "unknown field", retryable: false }, { status: 400 }),
      );
    });
    await refuseDuplicatesAtCommit();
    await queue.send("coffee");
    const counts: number[] = [];
    await using _ = (await open()).consume(
      name,
      async ({ deliveryCount }, tx) => {
        if (counts.push(deliveryCount) === 1) await tx.query("insert into orders (item) values ('a'), ('a')");
      },
      quick,
    );

    await expect.poll(() => counts).toEqual([1, 2]);
    expect([[...refused], errors]).toEqual([["rollback"], [expect.stringContaining("duplicate key")]]);
  });

  it.each([down, never])("stops at its deadline without Cairn, and leaves nothing behind: %o", async (fault) => {
    const { name, open, url, queue, quick, waitForLocks } = await newShop();
    // Only the deadline can end these calls.
    const db = await open({}, undefined, new Cairn({ url, retryForMs: 3_600_000 }));
    await queue.send("coffee");
    const { signal } = new AbortController();
    const calls: string[] = [];
    const consumer = db.consume(
      name,
      async (_, tx) => {
        await tx.query(insert, ["coffee"]);
        intercept(({ path }) => calls.push(path) > 0 && fault());
      },
      { ...quick, signal, concurrency: 2 },
    );
    await expect.poll(() => calls.join()).toContain("/prepare");
    await consumer.stop({ withinMs: 50 });
    await db.stop({ withinMs: 50 });
    await waitForLocks();
    calls.length = 0;
    await sleep(500);

    expect([calls, getEventListeners(signal, "abort")]).toEqual([[], []]);
  });

  it("frees the locks of a statement that runs beyond the deadline", async () => {
    const { name, open, queue, quick, activity, waitForLocks, both } = await newShop();
    await queue.send("coffee");
    const text = `insert into orders (item) select ${sleepForAnHour}`;
    const consumer = (await open()).consume(name, async (_, tx) => void (await tx.query(text)), quick);
    await expect.poll(activity).toContain(text);
    await consumer.stop({ withinMs: 0 });
    await waitForLocks();

    await expect.poll(both, { timeout: 20_000 }).toEqual([[], ["coffee"]]);
  });
});

// On an SQL database, the outbox keeps the order in another way, which `two-processes.test.ts` tests.
postgresOnly.describe("the order of a group with DynamoDB", () => {
  const dynamo = useDynamo();
  type Around = (isCommit: boolean, run: () => Promise<unknown>) => Promise<unknown>;

  async function start(around: Around = (_, run) => run()) {
    const shop = await newShop();
    await dynamo.createTable(shop.name);
    const client = dynamo.client();
    const send = (command: object) =>
      around("TransactItems" in Object(command).input, () => client.send(command as never));
    const open = async (retryForMs = 30_000) => {
      const options = { table: shop.name, recoverEverySeconds: 0, onError() {} };
      const db = await withDynamo(new Cairn({ url: shop.url, retryForMs }), { send } as never, options);
      onTestFinished(() => db.stop({ withinMs: 1_000 }));
      const sendJob = (body: unknown, how: SendOptions = { group: "g" }) =>
        db.transaction((tx) => tx.send(shop.name, body, how));
      return { db, send: sendJob };
    };
    return { ...(await open()), bodies: shop.bodies, open };
  }

  it.each(["group", "key"])("holds when a commit call is slow, and other groups don't wait: %s", async (field) => {
    const { send, bodies } = await start();
    const slow = Promise.withResolvers<void>();
    let commits = 0;
    intercept(({ path, pass }) => path.endsWith("/commit") && commits++ === 0 && slow.promise.then(pass));
    await send("a1", { [field]: "a" });
    for (const body of ["a2", "b1"]) await send(body, { group: body.charAt(0) });
    await expect.poll(bodies).toEqual(["b1"]);
    slow.resolve();

    await expect.poll(bodies).toEqual(["b1", "a1", "a2"]);
  });

  /** The first commit in the database meets the fault. `second` begins once the database has that commit's outcome. */
  const behindFirstCommit = async (
    fault: (run: () => Promise<unknown>, second: () => Promise<void>) => Promise<unknown>,
  ) => {
    const state = { isArmed: true, isDown: false };
    const shop = await start(async (isCommit, run): Promise<unknown> => {
      if (state.isDown) throw new Error("socket hang up");
      if (!state.isArmed || !isCommit) return run();
      state.isArmed = false;
      return fault(run, () => shop.send("second").then(() => shop.send("other", { group: "h" })));
    });
    return { ...shop, state };
  };

  it.each([
    ["is late", async () => {}],
    ["is lost", () => Promise.reject(new Error("socket hang up"))],
  ])("holds when the database's answer %s, and other groups don't wait", async (_, then) => {
    const shop = await behindFirstCommit(async (run, second) => {
      const result = await run();
      await second();
      await expect.poll(shop.bodies).toContain("other");
      return then().then(() => result);
    });
    await shop.send("first");
    await shop.db.stop();

    expect((await shop.bodies()).filter((body: string) => body !== "other")).toEqual(["first", "second"]);
  });

  it("holds behind a transaction whose outcome was unknown", async () => {
    const shop = await behindFirstCommit(async (run) => {
      await run();
      shop.state.isDown = true;
      throw new Error("socket hang up");
    });
    await expect(shop.send("first")).rejects.toMatchObject({ name: "OutcomeUnknownError" });
    shop.state.isDown = false;
    await shop.send("second");

    await expect.poll(shop.bodies).toEqual(["first", "second"]);
  });

  it("goes on behind a transaction that never gets the database's answer", async () => {
    const shop = await behindFirstCommit(async (run, second) => {
      const result = await run();
      await second();
      await expect.poll(shop.bodies).toContain("second");
      return result;
    });
    await shop.send("first");

    expect((await shop.bodies()).filter((body: string) => body !== "other")).toEqual(["first", "second"]);
  });

  async function afterFailedCommits(...bodies: number[]) {
    const shop = await start();
    const { send } = await shop.open(0);
    const end = intercept(({ path }) => path.endsWith("/commit") && down());
    for (const body of bodies) await send(body);
    end();
    return { ...shop, send };
  }

  it("holds when commit calls have failed", async () => {
    const { send, bodies } = await afterFailedCommits(1, 2);
    await send(3);

    await expect.poll(bodies).toEqual([1, 2, 3]);
  });

  it("holds among the transactions that another process recovers", async () => {
    const { open, bodies } = await afterFailedCommits(1, 2, 3, 4, 5);
    let commits = 0;
    intercept((call) => aMinuteLater(call) || (call.path.endsWith("/commit") && ++commits === 2 && down()));
    const { db } = await open(0);
    await expect(db.recover()).rejects.toThrow("no answer");
    await db.recover();

    expect(await bodies()).toEqual([1, 2, 3, 4, 5]);
  });
});

describe("recovery", () => {
  it("goes on after the tables were truncated", async () => {
    const { name, open, admin, bodies } = await newShop();
    const both = [await open(), await open()];
    for (const db of both) await db.recover();
    await admin.query("truncate cairn_transactions; truncate cairn_databases");
    for (const db of [...both, ...both]) await db.recover();
    for (const db of both) await db.transaction((tx) => tx.send(name, 1));

    await expect.poll(bodies).toEqual([1, 1]);
  });

  it("delivers committed messages after a restore and a resume", async () => {
    const shop = await newShop();
    await leaveInDoubt(shop, "committed");
    const db = await shop.open();
    await db.recover();
    await shop.admin.query("update cairn_databases set turn = 0");
    await expect(db.recover()).rejects.toThrow("cairn database resume");
    intercept(aMinuteLater);
    await (await shop.open()).takeAsOwn();
    expect(await shop.sentInTwoPhases()).toEqual(["committed"]);
    await db.recover();
    await db.transaction((tx) => shop.sendInTwoPhases(tx, "later"));

    await expect.poll(shop.sentInTwoPhases).toEqual(["committed", "later"]);
  });

  it("writes durably and without conflicts, whatever the database's defaults are", async () => {
    const { open, newPool, newSerializablePool, admin, settings, errors, sendInTwoPhases } = await newShop();
    const options = `${settings.options} -c synchronous_commit=off -c default_transaction_isolation=serializable`;
    const all = await Promise.all(
      Array.from({ length: 6 }, () => open({}, isPostgres ? newPool({ options }) : newSerializablePool())),
    );
    // On MySQL, durability is a setting of the server, which the client checks at its start.
    if (isPostgres) {
      await admin.query(`create function refuse() returns trigger language plpgsql as $$ begin
        assert current_setting('synchronous_commit') = 'on'; return null; end $$`);
      for (const table of ["cairn_databases", "cairn_transactions"]) {
        await admin.query(`create constraint trigger durable after insert or update on ${table} initially deferred
                           for each row execute function refuse()`);
      }
    }
    await Promise.all(
      all.flatMap((db) => [db.recover(), db.recover(), db.transaction((tx) => sendInTwoPhases(tx, 1))]),
    );

    expect(errors).toEqual([]);
  });

  it.each([0, 1])(
    "keeps the old commit record of a branch that one listing misses, after %i rounds",
    async (rounds) => {
      const shop = await newShop();
      const db = await shop.open();
      await leaveInDoubt(shop, "kept");
      await shop.admin.query("update cairn_transactions set decided_at = '2000-01-01'");
      let listings = 0;
      const missed = () => Promise.resolve(Response.json({ branches: [] }));
      intercept(({ path }) =>
        path === "/dtx" ? listings++ === 2 * rounds && missed() : path.endsWith("/commit") && down(),
      );
      for (let round = 0; round <= rounds; round++) await db.recover();

      expect(await shop.column("select outcome from cairn_transactions")).toEqual(["committed"]);
    },
  );

  it("keeps the old commit records of another Cairn service", async () => {
    const { open, admin, column } = await newShop();
    const db = await open();
    await admin.query(`insert into cairn_databases (store_id, id) values ('other', 'aa');
      insert into cairn_transactions (gtrid, outcome, decided_at) select concat(id, '01'), 'committed', '2000-01-01' from cairn_databases`);
    await db.recover();

    expect(await column("select gtrid from cairn_transactions")).toEqual(["aa01"]);
  });

  postgresOnly.it("reads no young commit records to delete old ones, also in a table that had no index", async () => {
    const { open, newPool, admin, column } = await newShop();
    await open();
    await admin.query(`drop index cairn_transactions_decided_at;
      insert into cairn_transactions (gtrid, outcome, decided_at) select n, 'committed', now() - (n / 5000) * interval '3 days' from generate_series(1, 5000) n`);
    const pool = newPool({ max: 1 });
    const db = await open({}, pool);
    const rowsRead = async () => {
      await pool.query("select pg_stat_force_next_flush()");
      const text =
        "select seq_tup_read + idx_tup_fetch from pg_stat_user_tables where relid = 'cairn_transactions'::regclass";
      return Number(await column(text));
    };
    const before = await rowsRead();
    await db.recover();

    expect((await rowsRead()) - before).toBeLessThan(10);
    expect(await column("select count(*)::int from cairn_transactions")).toEqual([4_999]);
  });
});

describe("in Lambda", () => {
  const inLambda = () => {
    vi.stubEnv("AWS_LAMBDA_FUNCTION_NAME", "shop");
    onTestFinished(() => void vi.unstubAllEnvs());
  };

  it("a transaction waits for a slow commit while time remains", async () => {
    const { open, sendInTwoPhases, sentInTwoPhases } = await newShop();
    inLambda();
    const db = await open();
    let commits = 0;
    intercept(({ path, pass }) => path.endsWith("/commit") && (commits++ === 0 ? sleep(1_500).then(pass) : never()));
    await db.transaction((tx) => sendInTwoPhases(tx, 1));
    expect(await sentInTwoPhases()).toEqual([1]);
    await db.transaction((tx) => sendInTwoPhases(tx, 2), { context: { getRemainingTimeInMillis: () => 600 } });

    expect(commits).toBe(2);
  });

  it("recovery runs with transactions, and never by a timer", async () => {
    const { open, column } = await newShop();
    inLambda();
    await (await open({ recoverEverySeconds: 0.01 })).transaction(async () => {});
    await sleep(200);

    await expect.poll(() => column("select concat(turn) from cairn_databases")).toEqual(["1"]);
  });

  it("a transaction hands over its outbox, and doesn't fail if it can't", async () => {
    const { name, open, bodies } = await newShop();
    inLambda();
    const db = await open({ outbox: true });
    const end = intercept(down);
    await db.transaction((tx) => tx.send(name, 1));
    end();

    await expect.poll(() => db.transaction((tx) => tx.send(name, 2)).then(() => bodies())).toContain(1);
  });

  it("`outboxWaitMs` lets a transaction wait for cold starts, while its context has time", async () => {
    const { name, open, bodies, errors } = await newShop();
    inLambda();
    const db = await open({ outbox: true, outboxWaitMs: 200_000 });
    const end = intercept(({ path, pass }) => path.endsWith("/prepare") && sleep(2_000).then(pass));
    await db.transaction((tx) => tx.send(name, 1));
    expect([await bodies(), errors]).toEqual([[1], []]);

    end();
    intercept(down);
    await db.transaction((tx) => tx.send(name, 2), { context: { getRemainingTimeInMillis: () => 700 } });
    expect(errors).toContainEqual(expect.stringContaining("not handed over within 200 ms"));
    await expect(open({ outbox: true, outboxWaitMs: "5s" as never })).rejects.toThrow("outboxWaitMs must be a number");
  });

  it("a cold start doesn't fail while Cairn is busy, and the first transaction asks again", async () => {
    const { open, sendInTwoPhases, sentInTwoPhases } = await newShop();
    inLambda();
    const end = intercept(down);
    const db = await open();
    end();
    await db.transaction((tx) => sendInTwoPhases(tx, 1));

    expect(await sentInTwoPhases()).toEqual([1]);
  });
});
