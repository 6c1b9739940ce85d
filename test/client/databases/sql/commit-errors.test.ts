// tags: slow nightly-on-newest-postgres nightly-on-mariadb nightly-on-mysql
/**
 * An error is no outcome. Each test answers one COMMIT with an error, once after a real commit and once after a rollback. The rows
 * and the messages must agree, and a call that rejects must have committed nothing, or say that its outcome is unknown.
 * In some cases, a second fault then strikes the client's look-up of the outcome.
 */
import type { Socket } from "node:net";
import { Readable } from "node:stream";
import { describe, it } from "vitest";
import { fromPool } from "../../../../client/src/databases/postgres/adapters/pg.ts";
import { withDynamo } from "../../../../client/src/dynamodb.ts";
import { OutcomeUnknownError, type Transaction } from "../../../../client/src/postgres.ts";
import { withErrorForCommit } from "../../../support/commit-answer.ts";
import { isPack, meetingOf, PARTS } from "../../support/crowd.ts";
import { useDynamo } from "../../support/dynamo.ts";
import { useInlineService } from "../../support/inline-service.ts";
import { loadOrms } from "../../support/orms.ts";
import { useQuietPace } from "../../support/pace.ts";
import { aMinuteLater, insert, intercept, type Shop, unhurried, useShops } from "../../support/shop.ts";
import { expect, onTestFinished } from "../../support/side-by-side.ts";
import { startSilentWire } from "../../support/silent-wire.ts";
import { adapters } from "../../support/sql/adapters.ts";
import { byDialect, driver, isPostgres } from "../../support/sql/database.ts";
import { postgresOnly } from "../../support/sql/server.ts";

if (isPostgres) await loadOrms();
useQuietPace();
const newShop = useShops(useInlineService());

/** An error, and what the database has really done. `item` names the row and the message of its transaction. */
interface Case {
  readonly item: string;
  readonly error: Error;
  readonly isCommitted: boolean;
  /** The database gives this error only after a rollback. */
  readonly isProof: boolean;
  /** What happens to the look-ups that follow, one after the other. Further ones succeed. */
  readonly lookUps?: readonly LookUpFault[];
}

/** A look-up first tries to abort the transaction. If the transaction has committed, it then reads the record. */
type LookUpFault = "is lost" | "loses its answer" | "can't read";

const casesOf = <Code>(errorOf: (code: Code) => object, doubtful: Code[], proofs: Code[] = []): Case[] =>
  [
    ...doubtful.flatMap((code) => [true, false].map((isCommitted) => ({ code, isCommitted, isProof: false }))),
    ...proofs.map((code) => ({ code, isCommitted: false, isProof: true })),
  ].map(({ code, ...rest }) => ({
    ...rest,
    item: `${code} after a ${rest.isCommitted ? "commit" : "rollback"}`,
    error: Object.assign(new Error(`error ${code}`), errorOf(code)),
  }));

const singleFaults = byDialect({
  // A code of each class that a failing server, an operator or a pooler may cause, one that no version has, and a broken connection.
  postgres: casesOf(
    (code: string) => (code === "ECONNRESET" ? { code } : { code, severity: "ERROR" }),
    "08006 0A000 22012 25P03 40003 42P01 53100 54000 55P03 57014 57P01 58030 XX000 ZZ999 ECONNRESET".split(" "),
    "23505 25006 25P02 40001 40P01 42501 P0001".split(" "),
  ),
  // A full disk, a shutdown, a failed storage engine, a lock timeout, KILL QUERY, KILL, the time limits of MariaDB and of MySQL, a
  // failed replication hook, a number that no version has, and a broken connection.
  mysql: casesOf(
    (errno: number) => (errno < 0 ? { errno, code: "ECONNRESET", fatal: true } : { errno, sqlMessage: "an error" }),
    [1021, 1053, 1180, 1205, 1317, 1927, 1969, 3024, 3100, 64_999, -104],
    [1020, 1213, 1792, 1836, 3101],
  ),
});

/** The first two cases are one error, after a commit and after a rollback. */
const withLookUps = (cases: readonly Case[], lookUps: readonly LookUpFault[]): Case[] =>
  cases
    .slice(0, lookUps.includes("can't read") ? 1 : 2)
    .map((one) => ({ ...one, lookUps, item: `${one.item}, and the look-up ${lookUps.join(", and then ")}` }));

const sqlCases = [
  ...singleFaults,
  ...withLookUps(singleFaults, ["is lost"]),
  ...withLookUps(singleFaults, ["can't read"]),
  ...withLookUps(singleFaults, ["loses its answer", "is lost"]),
];

const broken = (): Error => Object.assign(new Error("read ECONNRESET"), { code: "ECONNRESET", fatal: true });

const committedOf = (cases: readonly Case[]): string[] => cases.flatMap((one) => (one.isCommitted ? [one.item] : []));

const resultOf = (running: Promise<unknown>): Promise<string> =>
  running.then(
    () => "resolved",
    (error) => (error instanceof OutcomeUnknownError ? "unknown" : "rejected"),
  );

/** With a commit record, the caller always learns the truth. */
const truthOf = ({ isCommitted }: Case): string => (isCommitted ? "resolved" : "rejected");

/** `strike` makes the next COMMIT of a transaction fail that has had a matching statement. */
const start = async (options: { outbox?: boolean; packs?: boolean } = {}) => {
  const shop = await newShop();
  let next: { readonly one: Case; readonly after: RegExp } | undefined;
  const chosen = new Map<number, Case>();
  const lookUps: LookUpFault[] = [];
  const pool = shop.newPool();
  driver.around(pool, async (text, run, { id, query }) => {
    if (lookUps.length > 0 && text.includes(lookUps[0] === "can't read" ? "select outcome" : "'aborted'")) {
      if (lookUps.shift() !== "loses its answer") throw broken();
      chosen.set(id, { item: "a look-up", error: broken(), isCommitted: true, isProof: false });
    }
    if (next?.after.test(text)) {
      chosen.set(id, next.one);
      next = undefined;
    }
    const one = chosen.get(id);
    if (one === undefined || !/\bcommit$/.test(text)) return run();
    chosen.delete(id);
    lookUps.push(...(one.lookUps ?? []));
    await (one.isCommitted ? run() : query("rollback"));
    throw one.error;
  });
  const db = await shop.open(options, pool);
  const strike = (one: Case, after = /into orders/): void => {
    next = { one, after };
  };
  return { ...shop, db, strike, lookUps, isWaitingToStrike: () => next !== undefined || lookUps.length > 0 };
};

const expectNoBranch = async ({ call, column }: Shop): Promise<void> => {
  const [id] = await column("select id from cairn_databases");
  await expect.poll(async () => JSON.stringify(await call("GET", "/dtx"))).not.toContain(id);
};

describe("after an error of an SQL database's COMMIT", () => {
  it.each([
    ["that lets no other code reach its connection", false],
    ["that uses tx.client", true],
  ])("a transaction in two phases follows its record: one %s", async (_, usesClient) => {
    const shop = await start({ packs: false });
    for (const one of sqlCases) {
      shop.strike(one);
      const selling = shop.db.transaction(async (tx) => {
        await (usesClient ? tx.client.query(insert, [one.item]) : tx.query(insert, [one.item]));
        await shop.sendInTwoPhases(tx, one.item);
      }, unhurried);
      expect([await resultOf(selling), shop.isWaitingToStrike()], one.item).toEqual([truthOf(one), false]);
    }

    await expectNoBranch(shop);
    expect(await shop.items()).toEqual(committedOf(sqlCases));
    expect((await shop.sentInTwoPhases()).sort()).toEqual(committedOf(sqlCases).sort());
  });

  it.each(singleFaults.slice(0, 2))(
    "a transaction whose look-ups all fail leaves its branch to recovery, which may fail too: $item",
    async (one) => {
      const shop = await start();
      shop.strike({ ...one, lookUps: Array(100).fill("is lost") });
      const selling = shop.db.transaction(async (tx) => {
        await tx.query(insert, [one.item]);
        await shop.sendInTwoPhases(tx, one.item);
      }, unhurried);
      expect(await resultOf(selling)).toBe("unknown");

      intercept(aMinuteLater);
      for (const fault of ["is lost", "loses its answer"] as const) {
        shop.lookUps.splice(0, Number.POSITIVE_INFINITY, fault);
        await shop.db.recover().catch(() => {});
        expect([shop.lookUps, await shop.sentInTwoPhases()], fault).toEqual([[], []]);
      }
      await shop.db.recover();

      await expectNoBranch(shop);
      expect([await shop.items(), await shop.sentInTwoPhases()]).toEqual([committedOf([one]), committedOf([one])]);
    },
  );

  postgresOnly.it("a part of a pack follows its own record, and the other parts commit", async () => {
    const shop = await start();
    let packs = 0;
    intercept(({ path }) => {
      if (path.endsWith("/prepare") && isPack(path.split("/")[2] ?? "")) packs++;
      return false;
    });
    const sold: string[] = [];
    for (const one of sqlCases) {
      const meet = meetingOf(PARTS.length);
      const sell = async (tx: Transaction<unknown>, item: string): Promise<void> => {
        if (item === one.item) shop.strike(one, /the chosen one/);
        await tx.query(`${insert} -- ${item === one.item ? "the chosen one" : "another"}`, [item]);
        await tx.send(shop.name, item);
        await meet();
      };
      const others = PARTS.slice(1).map((part) => `${part} beside ${one.item}`);
      const results = [one.item, ...others].map((item) => shop.db.transaction((tx) => sell(tx, item), unhurried));
      expect(await Promise.all(results.map(resultOf)), one.item).toEqual([
        truthOf(one),
        ...others.map(() => "resolved"),
      ]);
      sold.push(...others, ...committedOf([one]));
    }

    await expectNoBranch(shop);
    expect(packs).toBeGreaterThan(sqlCases.length / 2);
    expect([(await shop.items()).sort(), (await shop.bodies()).sort()]).toEqual([sold.sort(), sold]);
  });

  it("a transaction that sends through the outbox follows its record, and on MySQL, where it has none, guesses nothing", async () => {
    const shop = await start({ outbox: true });
    const cases = isPostgres ? sqlCases : singleFaults;
    for (const one of cases) {
      shop.strike(one);
      const selling = shop.db.transaction((tx) =>
        tx.query(insert, [one.item]).then(() => tx.send(shop.name, one.item)),
      );
      expect(await resultOf(selling), one.item).toBe(isPostgres || one.isProof ? truthOf(one) : "unknown");
    }
    await shop.db.flush();

    expect(await shop.both()).toEqual([committedOf(cases), committedOf(cases)]);
  });

  postgresOnly.it("a transaction that only sends says that its outcome is unknown if all look-ups fail", async () => {
    const shop = await start({ outbox: true });
    shop.strike({ ...(singleFaults[0] as Case), lookUps: Array(100).fill("is lost") });
    const selling = shop.db.transaction((tx) => tx.query(insert, ["tea"]).then(() => tx.send(shop.name, "tea")));

    expect(await resultOf(selling)).toBe("unknown");
    shop.lookUps.length = 0;
    await expect.poll(shop.both).toEqual([["tea"], ["tea"]]);
  });

  it("a hand-over sends each row of the outbox once", async () => {
    const shop = await start({ outbox: true });
    for (const one of sqlCases) {
      shop.strike(one, /cairn_transactions .*'committed'/s);
      await shop.db.transaction((tx) => tx.query(insert, [one.item]).then(() => tx.send(shop.name, one.item)));
      await shop.db.flush();
      // A flush that finds the rows gone commits their branch itself, while the hand-over may still repeat its look-up.
      await expect.poll(shop.isWaitingToStrike, { message: one.item }).toBe(false);
    }

    await expectNoBranch(shop);
    const items = sqlCases.map(({ item }) => item);
    expect(await shop.both()).toEqual([items, items]);
  });

  it.each([1, 2])("a consumer commits each message's rows once, with batches of %i", async (batchSize) => {
    const shop = await start();
    const waiting = new Map(sqlCases.map((one) => [one.item, one]));
    const items = [...waiting.keys()].flatMap((item) => [item, `beside ${item}`].slice(0, batchSize));
    await shop.queue.sendAll(items.map((body) => ({ body })));
    await using _ = shop.db.consumeBatch<string>(
      shop.name,
      async (messages, tx) => {
        const one = messages.flatMap(({ body }) => waiting.get(body) ?? [])[0];
        if (one !== undefined && waiting.delete(one.item)) shop.strike(one);
        for (const { body } of messages) await tx.query(insert, [body]);
      },
      { ...shop.quick, batchSize, concurrency: 1, retryDelaySeconds: () => 0 },
    );

    await shop.expectEmpty();
    expect(shop.isWaitingToStrike()).toBe(false);
    expect((await shop.items()).sort()).toEqual(items.sort());
  });
});

postgresOnly.describe.each(Object.entries(adapters))("with %s", (_, connect) => {
  it.each([
    ["two phases", false, false],
    ["the outbox", true, false],
    ["two phases, and a broken look-up", false, true],
    ["the outbox, and a broken look-up", true, true],
  ])("a COMMIT that is cancelled too late keeps its message, with %s", async (_, outbox, breaksLookUp) => {
    const shop = await newShop();
    const wire = await startSilentWire(shop.settings.port);
    const orm = await connect({ ...shop, settings: { ...shop.settings, port: wire.port } });
    onTestFinished(() => wire.cut());
    const db = await shop.open<unknown>({ outbox }, orm.pool ?? orm.database);
    const breakLookUp = (answer: Buffer, client: Socket): Buffer => {
      if (!answer.includes("committed") && !answer.includes("\x04sent")) return answer;
      wire.rewrite = undefined;
      client.destroy();
      return answer;
    };
    const selling = db.transaction(async (tx) => {
      await orm.add(tx.client, "coffee");
      await tx.send(shop.name, "coffee");
      wire.rewrite = (answer) => {
        const rewritten = withErrorForCommit(answer, "57014");
        if (rewritten !== undefined) wire.rewrite = breaksLookUp ? breakLookUp : undefined;
        return rewritten ?? answer;
      };
    });

    expect([await resultOf(selling), wire.rewrite]).toEqual(["resolved", undefined]);
    await expect.poll(shop.both).toEqual([["coffee"], ["coffee"]]);
  });
});

postgresOnly.it.each([
  ["the outbox", true],
  ["no messages", false],
])("a conflict in an ORM's hook after the commit runs no transaction with %s again", async (_, outbox) => {
  const { name, open, newPool, both } = await newShop();
  const real = fromPool(newPool());
  const errors: unknown[] = [];
  const hook = (): unknown => errors.length > 0 && Promise.reject(errors.pop());
  const db = await open({ outbox }, { ...real, transaction: (work) => real.transaction(work).finally(hook) });
  const sell = async (tx: Transaction<unknown>): Promise<void> => {
    await tx.query(insert, ["coffee"]);
    if (outbox) await tx.send(name, "coffee");
  };
  errors.push({ code: "40001" });

  expect(await resultOf(db.transaction(sell, { retries: 1 }))).toBe(outbox ? "resolved" : "unknown");
  await expect.poll(both).toEqual([["coffee"], outbox ? ["coffee"] : []]);
});

postgresOnly.describe("after an error of DynamoDB's commit", () => {
  const dynamo = useDynamo();
  const errors = casesOf(
    (name: string) => ({ name }),
    [
      ..."InternalServerError ThrottlingException TransactionInProgressException ValidationException".split(" "),
      ..."AccessDeniedException TransactionCanceledException NeverSeenException ECONNRESET".split(" "),
    ],
  );
  const cases = [
    ...errors,
    ...withLookUps(errors, ["is lost"]),
    ...withLookUps(errors, ["loses its answer", "is lost"]),
  ];

  /** The SDK repeats some errors, so each of its attempts gets the same one. */
  const startOnDynamo = async () => {
    const shop = await newShop();
    await dynamo.createTable(shop.name);
    const client = dynamo.client();
    const { requestHandler } = client.config;
    const handle = requestHandler.handle.bind(requestHandler);
    const striking = new Set<Case>();
    /** By gtrid. */
    const lookUps = new Map<string, LookUpFault[]>();
    requestHandler.handle = async (request, options) => {
      const body = Buffer.from(request.body).toString();
      const gtrid = /[0-9a-f]{40}/.exec(body)?.[0] ?? "";
      const second = body.includes(":aborted") && lookUps.get(gtrid)?.shift();
      if (second === "loses its answer") (await handle(request, options)).response.body.resume();
      // The SDK doesn't repeat this error.
      if (second) throw new Error("a fault of the look-up");
      const one = [...striking].find(({ item }) => body.includes(`"${item}"`));
      if (one === undefined) return handle(request, options);
      lookUps.set(gtrid, [...(one.lookUps ?? [])]);
      if (one.isCommitted) (await handle(request, options)).response.body.resume();
      const { name } = one.error;
      if (name === "ECONNRESET") throw Object.assign(new Error("reset"), { code: name });
      const reasons = name === "TransactionCanceledException" && [{ Code: "None" }, { Code: "ConditionalCheckFailed" }];
      const answer = JSON.stringify({
        __type: name,
        message: "a fault",
        ...(reasons && { CancellationReasons: reasons }),
      });
      const statusCode = name === "InternalServerError" ? 500 : 400;
      return { response: { statusCode, headers: {}, body: Readable.from([Buffer.from(answer)]) } } as never;
    };
    const db = await withDynamo(shop.cairn, client, { table: shop.name, recoverEverySeconds: 0, onError: () => {} });
    onTestFinished(() => db.stop());
    const items = async () => (await dynamo.scan(shop.name)).flatMap(({ item }) => item ?? []).sort();
    return { ...shop, db, striking, items, unstruck: () => [...lookUps.values()].flat() };
  };

  it("a transaction follows its record", async () => {
    const { name, db, striking, items, bodies, unstruck } = await startOnDynamo();
    for (const one of cases) striking.add(one);
    const sell = ({ item }: Case) =>
      db.transaction((tx) => {
        tx.put({ Item: { id: crypto.randomUUID(), item } });
        return tx.send(name, item);
      }, unhurried);

    expect(await Promise.all(cases.map((one) => resultOf(sell(one))))).toEqual(cases.map(truthOf));
    expect(unstruck()).toEqual([]);
    expect([await items(), (await bodies()).sort()]).toEqual([committedOf(cases).sort(), committedOf(cases).sort()]);
  });

  it("a consumer commits each message's items once", async () => {
    const { name, db, queue, quick, striking, items, expectEmpty } = await startOnDynamo();
    const waiting = new Map(cases.map((one) => [one.item, one]));
    await queue.sendAll(cases.map(({ item }) => ({ body: item })));
    await using _ = db.consume<string>(
      name,
      ({ body }, tx) => {
        const one = cases.find(({ item }) => item === body) as Case;
        striking[waiting.delete(body) ? "add" : "delete"](one);
        tx.put({ Item: { id: crypto.randomUUID(), item: body } });
      },
      { ...quick, concurrency: cases.length, retryDelaySeconds: () => 0 },
    );

    await expectEmpty();
    expect(await items()).toEqual(cases.map(({ item }) => item).sort());
  });
});
