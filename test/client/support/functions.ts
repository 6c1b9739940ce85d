/** Clients that believe they run in Lambda, and a collector that waits until the test lets it go on. */
import type pg from "pg";
import { beforeEach, expect, onTestFinished, vi } from "vitest";
import type { Shop } from "./shop.ts";
import { byDialect, driver, isPostgres } from "./sql/database.ts";
import { secondsAgo } from "./sql/statements.ts";

/** Each client that the file's tests open is a function. Its hand-overs don't time out, however slow the machine is. */
export function useLambda(): void {
  beforeEach(() => {
    vi.stubEnv("AWS_LAMBDA_FUNCTION_NAME", "shop");
    const ordinary = globalThis.setTimeout;
    const stretched = (run: () => void, ms?: number, ...rest: []) =>
      ordinary(run, ms === 1_000 ? 100_000 : ms, ...rest);
    const spy = vi.spyOn(globalThis, "setTimeout").mockImplementation(stretched as never);
    // This runs before the clients are stopped, which has a deadline of the same length.
    return () => {
      spy.mockRestore();
      vi.unstubAllEnvs();
    };
  });
}

/** A row of another sender. By default it stays recent for an hour. */
export const sendAsOther = ({ admin, name }: Shop, body: number, ageSeconds = -3_600) =>
  admin.query(`insert into cairn_outbox (queue, body, options, created_at)
               values ('${name}', '${body}', '{"group":"g"}', ${secondsAgo(ageSeconds)})`);

/** Turns a collector's sleep into a wait for a lock that the test holds. On MySQL, this needs the pools of `newPool`. */
export async function holdCollectors(shop: Shop) {
  const { admin, name, column } = shop;
  // The client's argument is a numeric, so this function fits better than PostgreSQL's own.
  if (isPostgres)
    await admin.query(
      `create function pg_sleep(numeric) returns void return pg_advisory_xact_lock_shared(hashtext('${name}'))`,
    );
  let release = async (): Promise<unknown> => undefined;
  const hold = async () => {
    const keeper = await admin[driver.connect]();
    await keeper.query(
      byDialect({ postgres: `select pg_advisory_lock(hashtext('${name}'))`, mysql: `do get_lock('${name}', 600)` }),
    );
    let released: Promise<unknown> | undefined;
    seen = 0;
    release = () => {
      released ??= keeper
        .query(byDialect({ postgres: "select pg_advisory_unlock_all()", mysql: `do release_lock('${name}')` }))
        .then(() => keeper.release());
      return released;
    };
  };
  let seen = 0;
  await hold();
  onTestFinished(() => release().then(() => {}));
  /** The ids of their connections. */
  const collectors = () =>
    column(
      byDialect({
        postgres: `select pid from pg_locks where locktype = 'advisory' and not granted and objid = hashtext('${name}')::oid`,
        mysql: `select id from information_schema.processlist where state = 'User lock' and info like '%${name}%'`,
      }),
    );
  return {
    /** After a release, holds the next collectors. */
    hold,
    release: () => release(),
    collectors,
    newPool(settings?: pg.PoolConfig): pg.Pool {
      const wait = `get_lock('${name}', 600), release_lock('${name}')`;
      const pool = shop.newPool(settings);
      return isPostgres
        ? pool
        : driver.around(pool, (text, run, { query }) =>
            text.includes("sleep(") ? query(text.replace(/sleep\([\d.]+\)/, wait)) : run(),
          );
    },
    /** What a transaction does that has just begun. */
    async roleOf(transaction: Promise<unknown>): Promise<"collects" | "returns"> {
      // After a failure, a collector must end before its pool does.
      onTestFinished(() => release().then(() => {}));
      let hasReturned = false;
      const before = seen;
      const end = () => {
        hasReturned = true;
      };
      transaction.then(end, end);
      const isDecided = async () => {
        seen = (await collectors()).length;
        return hasReturned || seen > before;
      };
      await expect.poll(isDecided, { interval: 20 }).toBe(true);
      return hasReturned ? transaction.then(() => "returns") : "collects";
    },
  };
}
