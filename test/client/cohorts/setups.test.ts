// tags: nightly nightly-on-mariadb nightly-on-embedded
/** Cohorts with each adapter, in large transactions, in rounds, and behind a route. */
import { expect, it, onTestFinished } from "vitest";
import { fromPglite } from "../../../client/src/databases/postgres/adapters/pglite.ts";
import {
  Cairn,
  type Message,
  outsideTransaction,
  type Queue,
  Reject,
  routeHandler,
} from "../../../client/src/index.ts";
import { openCairn } from "../../../local/index.ts";
import { secret, startOrders, startReceiver } from "../../api/push/support.ts";
import { numerals } from "../../support/names.ts";
import { RECOVERING, stopRoundClock, watchRounds } from "../support/rounds.ts";
import { insert, useShops } from "../support/shop.ts";
import { adapters } from "../support/sql/adapters.ts";
import { postgresOnly } from "../support/sql/server.ts";

const newShop = useShops();

async function reportOn(reports: Queue): Promise<Message["afterCohort"]> {
  for await (const { afterCohort } of reports.deliveries()) return afterCohort;
  return undefined;
}

it.for(Object.entries(adapters))("with %s, a nested rollback undoes a cohort and a member", async ([, adapterOf]) => {
  const shop = await newShop();
  const { database, pool, add, nested } = await adapterOf(shop);
  const reports = await shop.cairn.queue(`${shop.name}.reports`).declare();
  const db = await shop.open<unknown>({}, pool ?? database);
  const id = await db.transaction(async (tx) => {
    const cohort = await tx.beginCohort(reports, "kept");
    await tx.send(shop.name, "first", { cohort });
    await nested(tx.client, async () => {
      await tx.beginCohort(reports, "undone");
      await tx.send(shop.name, "undone", { cohort });
      throw new Error("undo");
    }).catch(() => {});
    return cohort.id;
  });
  await using _ = db.consume<string>(
    shop.name,
    async ({ body, cohort }, tx) => {
      await add(tx.client, body);
      if (body === "first") await tx.send(shop.name, "second", { cohort });
    },
    shop.quick,
  );
  expect(await reportOn(reports)).toMatchObject({ id, total: 2, done: 2 });
  expect([await shop.items(), shop.errors]).toEqual([["first", "second"], []]);
});

it("a transaction that commits in steps begins a cohort, and a member extends it in another", async () => {
  const { cairn, name, open, quick, errors } = await newShop();
  const reports = await cairn.queue(`${name}.reports`).declare();
  const db = await open({ outbox: true });
  await using _ = db.consumeBatch(
    name,
    async (jobs, tx) => {
      const cohort = jobs.find(({ body }) => body === "0")?.cohort;
      // A hundred keys occur twice, and count once.
      if (cohort)
        for (const n of [...numerals(100), ...numerals(150)])
          await tx.send(name, "more", { cohort, key: `${cohort.id}:more:${n}` });
    },
    quick,
  );
  await db.transaction(async (tx) => {
    const cohort = await tx.beginCohort(reports, "report");
    for (const n of numerals(150)) await tx.send(name, n, { cohort, key: `${cohort.id}:${n}` });
  });
  expect([await reportOn(reports), errors]).toMatchObject([{ total: 300, done: 300 }, []]);
});

postgresOnly.it("members in rounds succeed, fail and add jobs", async () => {
  const { cairn, name, queue, open, quick, items } = await newShop();
  await queue.declare();
  const reports = await cairn.queue(`${name}.reports`).declare();
  const db = await open({ ...RECOVERING, outbox: true });
  await db.transaction(async (tx) => {
    const cohort = await tx.beginCohort(reports, "report");
    for (const n of numerals(60)) await tx.send(name, n, { cohort });
  });
  stopRoundClock();
  const { rounds } = watchRounds();
  await using _ = db.consume(
    name,
    async ({ body, cohort }, tx) => {
      await tx.query(insert, [body]);
      if (body === "20") throw new Reject("unreadable");
      if (body === "30") await tx.send(name, "more", { cohort });
      if (body === "59") void outsideTransaction(() => queue.send("unawaited", { cohort }));
    },
    quick,
  );
  expect(await reportOn(reports)).toMatchObject({ total: 62, done: 61, failed: 1 });
  expect(await items()).toHaveLength(61);
  expect(rounds).not.toEqual([]);
});

postgresOnly.it("a route gets a member's handle, and the final job's counts", async () => {
  const service = await startOrders({ secrets: { shop: secret } });
  const cairn = new Cairn({ url: service.url });
  const db = await (await newShop()).open({ serverless: true }, undefined, cairn);
  const report = Promise.withResolvers<unknown>();
  const handler = db.handler(async ({ body, cohort, afterCohort }, tx) => {
    if (body === "first") await tx.send("orders", "second", { cohort });
    if (body === "report") report.resolve(afterCohort);
  });
  const serve = routeHandler(handler, { secret });
  const { url } = await startReceiver(async (response, { headers, body }) => {
    const answer = await serve(new Request("https://shop.test/", { method: "POST", headers, body: String(body) }));
    response.writeHead(answer.status).end(await answer.text());
  });
  await cairn.queue("orders").declare({ push: { target: { function: url, secret: "shop" } } });
  await db.transaction(async (tx) => tx.send("orders", "first", { cohort: await tx.beginCohort("orders", "report") }));
  expect(await report.promise).toMatchObject({ total: 2, done: 2 });
});

postgresOnly.it("PGlite's only connection is enough for a cohort", async () => {
  const { PGlite } = await import("@electric-sql/pglite");
  const pglite = await PGlite.create();
  const { cairn, db } = await openCairn(fromPglite(pglite));
  onTestFinished(() => cairn.stop().then(() => pglite.close()));
  const rows = await cairn.queue("rows").declare();
  const reports = await cairn.queue("reports").declare();
  db.consume(rows, async ({ body, cohort }, tx) => {
    if (body === "first") await tx.send(rows, "second", { cohort });
    if (body === "second") void outsideTransaction(() => rows.send("third", { cohort }));
  });
  await db.transaction(async (tx) => tx.send(rows, "first", { cohort: await tx.beginCohort(reports, "report") }));
  expect(await reportOn(reports)).toMatchObject({ total: 3, done: 3 });
});
