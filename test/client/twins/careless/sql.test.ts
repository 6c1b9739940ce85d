// tags: slow on-mariadb nightly-on-mysql
import { expect, it } from "vitest";
import { isFull } from "../../../support/suite/size.ts";
import { useShops } from "../../support/shop.ts";
import { isPostgres } from "../../support/sql/database.ts";
import { wrongPrograms } from "./trial.ts";

const { setUps, ends } = await (isPostgres ? import("./postgres.ts") : import("./mysql.ts"));
const newShop = useShops();

for (const [title, setUp] of Object.entries(setUps)) {
  // PGlite takes nearly as long as all others together.
  if (title === "PGlite" && !isFull) continue;
  it(`${title}: a careless program commits all its rows and jobs, or none`, async () => {
    const shop = await newShop();
    // At MySQL's default level, a rollback to a savepoint leaves gap locks, with which even careful programs deadlock.
    if (!isPostgres) await shop.admin.query("set global transaction isolation level read committed");
    const { database, limits, hasNoAdapter, items = shop.items, ...orm } = await setUp(shop);
    const open = (outbox: boolean) => shop.open<unknown>({ outbox }, database as never);
    const outbox = await open(true);
    const dbs =
      isPostgres && !hasNoAdapter ? [await open(false), outbox] : orm.transaction === undefined ? [outbox] : [];
    // On MySQL, the client first sees an ORM in `within`.
    if (!isPostgres) await orm.transaction?.(async (tx) => void outbox.within(tx));
    const seeds = isPostgres ? 1 : 3;

    expect(await wrongPrograms({ ...shop, title, orm, dbs, outbox, ends, limits, items, seeds })).toEqual([]);
  });
}
