// tags: nightly
import { createRequire } from "node:module";
import { expect, it } from "vitest";
import { roundsOf, useKills } from "../../client/support/kills.ts";
import { useRelease } from "./release-code.ts";

// Node loads it, because vitest transforms only files that have a tsconfig.json.
const load = createRequire(`${useRelease("14567f25")}/client/src/`);
const old = { ...load("./index.ts"), ...load("./postgres.ts") };
const expectAgreement = await useKills();

it.each([
  ["twice at once", 2],
  ["beside today's client", 1],
])("the client of 14567f25 recovers the rounds of a killed process, %s", async (_, oldRecoveries) => {
  let recoveries = 0;
  await expectAgreement(
    (shop) => ({
      ...roundsOf(shop),
      name: `old-${oldRecoveries}`,
      async recover(scenarios) {
        if (++recoveries > oldRecoveries) return roundsOf(shop).recover(scenarios);
        const options = { schema: shop.name, outbox: true, recoverEverySeconds: 0, onError: shop.quick.onError };
        await using db = await old.withPostgres(new old.Cairn({ url: shop.url }), shop.newPool(), options);
        await db.recover();
        await db.flush();
        return expect(shop.errors).toEqual([]);
      },
    }),
    ["killed before", "killed after"],
  );
});
