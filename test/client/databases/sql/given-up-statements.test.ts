// tags: nightly needs-pgbouncer nightly-on-mysql nightly-on-mariadb
/**
 * A statement that the client gives up must not keep waiting on the server. The pool would replace its connection, and behind a long
 * lock, such as that of VACUUM FULL, the server would run out of connections.
 */
import type pg from "pg";
import { describe, it } from "vitest";
import type { PostgresOptions } from "../../../../client/src/databases/postgres/participant.ts";
import { DatabaseTimeoutError } from "../../../../client/src/postgres.ts";
import { startPgbouncer } from "../../../support/servers/postgres.ts";
import { useInlineService } from "../../support/inline-service.ts";
import { loadOrms } from "../../support/orms.ts";
import { type Shop, useShops } from "../../support/shop.ts";
import { expect, onTestFinished, useSideBySide } from "../../support/side-by-side.ts";
import { startSilentWire } from "../../support/silent-wire.ts";
import { adapters, plainAdapter } from "../../support/sql/adapters.ts";
import { byDialect, driver, isPostgres } from "../../support/sql/database.ts";
import { postgresOnly } from "../../support/sql/server.ts";

useSideBySide();
if (isPostgres) await loadOrms();
const newShop = useShops(useInlineService());

/** The watchdog's question, which gets no answer when a pooler has no free connection. */
const QUESTION = /as working/;

const start = async (title: string, settings: (shop: Shop) => Promise<pg.PoolConfig>, options?: PostgresOptions) => {
  const shop = await newShop();
  const orm = await adapters[title]?.({ ...shop, settings: { ...shop.settings, ...(await settings(shop)) } as never });
  const db = await shop.open<unknown>({ outbox: true, ...options }, orm?.pool ?? orm?.database);
  const locker = await shop.admin[driver.connect]();
  onTestFinished(() =>
    locker.query(byDialect({ postgres: "commit", mysql: "unlock tables" })).then(() => locker.release()),
  );
  await locker.query(
    byDialect({ postgres: "begin; lock table cairn_outbox", mysql: "lock tables cairn_outbox write" }),
  );
  const waiting = byDialect({
    postgres: "select pid from pg_locks where relation = 'cairn_outbox'::regclass and not granted",
    mysql: "select id from information_schema.processlist where db = database() and state like 'Waiting for table%'",
  });
  const expectWaiting = (count: number) =>
    expect.poll(() => shop.column(waiting), { interval: 200 }).toHaveLength(count);
  return { ...shop, db, expectWaiting };
};

const ways: [title: string, way: string][] = [[plainAdapter, "directly"]];
if (isPostgres) ways.push(["pg", "through PgBouncer"], ["knex", "through PgBouncer"]);

describe.concurrent.each(ways)("with %s, %s, the server ends", (title, way) => {
  it.each(["a read of the client", "a send in the application's transaction"])(
    "%s that the watchdog has given up",
    async (what) => {
      let wire = undefined as Awaited<ReturnType<typeof startSilentWire>> | undefined;
      const settings = async ({ settings: connection }: Shop): Promise<pg.PoolConfig> => {
        const pooler = way === "directly" ? undefined : await startPgbouncer({ connection, stop: async () => {} });
        onTestFinished(() => pooler?.stop());
        wire = await startSilentWire((pooler?.connection ?? connection).port);
        return { port: wire.port, ...(pooler && { options: undefined }) };
      };
      const { name, db, expectWaiting } = await start(title, settings, { databaseTimeoutMs: 1_000 });
      onTestFinished(() => wire?.cut());
      const calling = what.includes("read") ? db.outbox() : db.transaction((tx) => tx.send(name, "coffee"));
      const failure = calling.catch((error) => error);
      await expectWaiting(1);
      Object.assign(wire ?? {}, { next: { at: QUESTION, server: "nothing" } });

      expect(await failure).toBeInstanceOf(DatabaseTimeoutError);
      await expectWaiting(0);
    },
  );
});

postgresOnly.describe("the server ends", { concurrent: true }, () => {
  it("a read that has exceeded the driver's query_timeout", async () => {
    const shop = await newShop();
    // The start must not time out on a busy machine, so only later connections get the limit.
    const pool = shop.newPool({ maxUses: 1 });
    const db = await shop.open({ outbox: true }, pool);
    Object.assign(pool.options, { query_timeout: 1_000 });
    const locker = await shop.admin.connect();
    onTestFinished(() => locker.query("commit").then(() => locker.release()));
    await locker.query("begin; lock table cairn_outbox");
    await expect(db.outbox()).rejects.toThrow("timeout");

    await expect.poll(shop.activity).toEqual([]);
  });

  it("the wait of the client's own transaction, whose process may be gone", async () => {
    const { db, expectWaiting } = await start(plainAdapter, async () => ({}));

    await expect(db.resolveSetAside("delete")).rejects.toMatchObject({ code: "55P03" });
    await expectWaiting(0);
  });
});
