// tags: nightly nightly-on-mariadb
/** Functions that share hand-overs, beside functions of a release that doesn't, on the same tables. */
import { createRequire } from "node:module";
import { expect, it, onTestFinished } from "vitest";
import { holdCollectors, sendAsOther, useLambda } from "../../client/support/functions.ts";
import { useInlineService } from "../../client/support/inline-service.ts";
import { intercept, useShops } from "../../client/support/shop.ts";
import { isPostgres } from "../../client/support/sql/database.ts";
import { useRelease } from "./release-code.ts";

// Node loads it, because vitest transforms only files that have a tsconfig.json.
const load = createRequire(`${useRelease("7dbf3cb1")}/client/src/`);
const newShop = useShops(useInlineService());
useLambda();

async function start() {
  const shop = await newShop();
  const gate = await holdCollectors(shop);
  const today = await shop.open({ outbox: true }, gate.newPool());
  const open = isPostgres ? load("./postgres.ts").withPostgres : load("./mysql.ts").withMysql;
  const old: typeof today = await open(new (load("./index.ts").Cairn)({ url: shop.url }), shop.newPool(), {
    schema: shop.name,
    recoverEverySeconds: 0,
    onError: shop.quick.onError,
    ...(isPostgres && { outbox: true }),
  });
  onTestFinished(() => old.stop());
  const send = (db: typeof today, body: number) => db.transaction((tx) => tx.send(shop.name, body, { group: "g" }));
  return { ...shop, shop, gate, dbs: { today, old }, send };
}

it("a function of 7dbf3cb1 hands over while one of today collects, and after its note", async () => {
  const { shop, gate, dbs, send, bodies, errors } = await start();
  await sendAsOther(shop, 1);
  const collecting = send(dbs.today, 2);
  expect(await gate.roleOf(collecting)).toBe("collects");
  await send(dbs.old, 3);
  expect(await bodies()).toEqual([1, 2, 3]);
  await gate.release();
  await collecting;
  for (const body of [4, 5, 6, 7]) await send(body % 2 === 0 ? dbs.today : dbs.old, body);

  expect([await bodies(), errors]).toEqual([[1, 2, 3, 4, 5, 6, 7], []]);
});

it.each([
  ["old", "today"],
  ["today", "old"],
] as const)("if the function of %s freezes before its commit, that of %s keeps the order", async (first, second) => {
  const { gate, dbs, send, bodies, errors } = await start();
  await gate.release();
  const [reached, thawed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const end = intercept(
    ({ path, pass }) => path.endsWith("/commit") && Promise.all([reached.resolve(), thawed.promise]).then(pass),
  );
  const frozen = send(dbs[first], 1);
  await reached.promise;
  end();
  await send(dbs[second], 2);
  expect(await bodies()).toEqual([1, 2]);
  thawed.resolve();
  await frozen;

  expect([await bodies(), errors]).toEqual([[1, 2], []]);
});
