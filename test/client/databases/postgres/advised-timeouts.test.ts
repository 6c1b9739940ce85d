// tags: slow needs-pgbouncer
/** The manual's timeouts work through PgBouncer, and the client warns of a pool that has only the driver's. */
import { beforeEach, expect, it, onTestFinished, vi } from "vitest";
import { givenWarnings } from "../../../../client/src/warn.ts";
import { advisedSqlFor, advisedTimeouts } from "../../../support/advised-timeouts.ts";
import { startPgbouncer } from "../../../support/servers/postgres.ts";
import { useInlineService } from "../../support/inline-service.ts";
import { useShops } from "../../support/shop.ts";
import { allAdapters } from "../../support/sql/adapters.ts";

const newShop = useShops(useInlineService());
const { query_timeout, ...ofServer } = advisedTimeouts();

/** Each text is given once in a process, so this listens before that filter. */
let codes: string[] = [];
beforeEach(() => {
  codes = [];
  // A process gives each text only once, but here each occasion counts.
  vi.spyOn(givenWarnings, "has").mockReturnValue(false);
  vi.spyOn(process, "emitWarning").mockImplementation((_, about) => void codes.push(Object(about).code));
  return () => vi.restoreAllMocks();
});

const warnings = (): number => codes.filter((code) => code === "CAIRN_QUERY_TIMEOUT").length;

it("the advised timeouts are in effect through PgBouncer, and get no warning", async () => {
  const shop = await newShop();
  const user = await shop.createUser();
  await shop.admin.query(advisedSqlFor(user));
  const { host, port, database } = shop.settings;
  const pooler = await startPgbouncer({ connection: { host, port, database, user }, stop: async () => {} });
  onTestFinished(() => pooler.stop());
  const through = { ...pooler.connection, options: undefined };
  const pool = shop.newPool({ ...through, query_timeout });
  await shop.open({}, pool);
  const { rows } = await pool.query("select name, setting::int from pg_settings where source = 'user'");

  expect(Object.fromEntries(rows.map(({ name, setting }) => [name, setting]))).toEqual(ofServer);
  expect(warnings()).toBe(0);
  await expect(shop.newPool({ ...through, ...ofServer }).query("select")).rejects.toThrow("startup parameter");
});

it.each(Object.keys(allAdapters).filter((title) => !title.includes("postgres.js")))(
  "with %s, a pool that has only query_timeout gets a warning",
  async (title) => {
    const shop = await newShop();
    const settings = { ...shop.settings, query_timeout };
    const orm = await (allAdapters[title] as (typeof allAdapters)[string])({ ...shop, settings });
    await shop.open<unknown>({}, orm.pool ?? orm.database);

    expect(warnings()).toBe(1);
  },
);

it.each([
  [{}, 0],
  [{ query_timeout: 90_000, statement_timeout: 60_000 }, 0],
  [{ query_timeout: 60_000, statement_timeout: 59_999 }, 0],
  [{ query_timeout: 60_000, statement_timeout: 60_000 }, 1],
  [{ query_timeout: 60_000, statement_timeout: 86_400_000 }, 1],
])("a pool with %o gets %i warnings", async (settings, count) => {
  const shop = await newShop();
  await shop.open({}, shop.newPool(settings));

  expect(warnings()).toBe(count);
});
