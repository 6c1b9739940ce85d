import type pg from "pg";
import { onTestFinished } from "vitest";
import { outboxOf, tables } from "../../../../client/src/postgres.ts";
import { type OpenOptions, openCairn } from "../../../../local/index.ts";
import { useInlineService } from "../../support/inline-service.ts";
import { useShops } from "../../support/shop.ts";
import { isPostgres } from "../../support/sql/database.ts";

/** Shops with an outbox that nothing polls, so a row waits until the test or a transaction hands it over. */
export function useMixedShops() {
  const newShop = useShops(useInlineService());
  return async () => {
    const shop = await newShop();
    const { name: schema, url: service, admin, quick } = shop;
    if (isPostgres) await admin.query(tables(schema, { outbox: true }));
    return {
      ...shop,
      sender: isPostgres ? outboxOf(admin, { schema }) : (undefined as never),
      /** A process with the defaults of `openCairn`. */
      async serve<Tx = pg.PoolClient>(on?: Parameters<typeof openCairn<Tx>>[0], options?: OpenOptions) {
        const all = { service, schema, recoverEverySeconds: 0, onError: quick.onError, ...options };
        const { cairn, db } = await openCairn<Tx>(on ?? (shop.newPool() as never), all);
        onTestFinished(() => cairn.stop({ withinMs: 1_000 }));
        return db;
      },
    };
  };
}
