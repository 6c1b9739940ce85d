// tags: nightly nightly-on-newest-postgres
/** A wrong clock and an old snapshot fail no call, so the log and the metrics must show them. */
import pg from "pg";
import { expect, onTestFinished, test, vi } from "vitest";
import { newQueue } from "../../support/steps/moves.ts";
import { type Started, useDatabase } from "./rig.ts";

const database = await useDatabase("max_prepared_transactions=1", "autovacuum=off");
await database.sql("CREATE ROLE plain LOGIN; GRANT CREATE ON DATABASE postgres TO plain");
const asPlain = database.url.replace("postgres@", "plain@");

const gauge = async ({ url }: Started, name: string): Promise<number> =>
  Number(new RegExp(`^cairn_${name} (.*)`, "m").exec(await (await fetch(`${url}/metrics`)).text())?.[1]);

const realNow = Date.now;

function shiftMachineClock(seconds: number): void {
  const now = vi.spyOn(Date, "now");
  now.mockImplementation(() => realNow() + seconds * 1_000);
  onTestFinished(() => now.mockRestore());
}

const about = (topic: RegExp, { log }: Started): readonly string[] => log.filter((line) => topic.test(line));

test("a clock that differs from the database's is reported at the start, and whenever that changes", async () => {
  shiftMachineClock(400);
  const service = await database.start("clocks");
  const lines = () => about(/the database's/, service);
  expect(lines()).toEqual([expect.stringMatching(/clock is \d+ s ahead of the database's/)]);
  expect(await gauge(service, "clock_ahead_seconds")).toBeCloseTo(400, -2);

  shiftMachineClock(0);
  await expect.poll(() => gauge(service, "clock_ahead_seconds")).toBeCloseTo(0, 1);
  // Without a scrape.
  shiftMachineClock(-400);
  await expect.poll(lines, { timeout: 60_000 }).toHaveLength(3);
  expect(lines().slice(1)).toEqual([expect.stringContaining("agrees"), expect.stringContaining("s behind the")]);
});

test("advanceTime is taken neither for a wrong clock nor for an old snapshot", async () => {
  const service = await database.start("advanced");
  await newQueue(service.client, ["tea"]);
  await service.advanceTime(3_600);
  await expect.poll(() => gauge(service, "cleanup_held_back_seconds")).toBeLessThan(600);
  expect(await gauge(service, "clock_ahead_seconds")).toBeCloseTo(0, 1);
  expect(about(/the database's[. ]/, service)).toEqual([]);
});

test.each([
  ["dump", "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1", "ROLLBACK", "the session with pid PID:"],
  ["prepared", "BEGIN; SELECT txid_current(); PREPARE TRANSACTION 'a'", "ROLLBACK PREPARED 'a'", "pg_prepared_xacts"],
])("another role's snapshot (%s) is reported once, after ten minutes", async (table, begin, end, holder) => {
  const other = new pg.Client(database.server.connection);
  await other.connect();
  onTestFinished(() => other.end());
  const { pid } = (await other.query("SELECT pg_backend_pid() AS pid")).rows[0];
  await other.query(begin);
  const service = await database.start(table, { database: asPlain });
  const held = () => gauge(service, "cleanup_held_back_seconds");
  const lines = () => about(/clean-up|old rows/, service);
  await newQueue(service.client, ["tea"]);

  await service.advanceTime(400);
  await expect.poll(held).toBeGreaterThanOrEqual(400);
  expect(lines()).toEqual([]);
  await service.advanceTime(200);
  await expect.poll(held).toBeGreaterThanOrEqual(600);
  await held();
  expect(lines()).toEqual([expect.stringContaining(holder.replace("PID", pid))]);

  await other.query(end);
  await expect.poll(held).toBeLessThan(600);
  expect(lines().slice(1)).toEqual([expect.stringContaining("again")]);
});

test("a role that may not see the sessions still starts, and still checks its clock", async () => {
  await database.sql("REVOKE SELECT ON pg_stat_activity FROM PUBLIC");
  shiftMachineClock(400);
  const service = await database.start("blind", { database: asPlain });
  expect(await gauge(service, "clock_ahead_seconds")).toBeCloseTo(400, -2);
  expect(service.log).toEqual([
    expect.stringContaining("can't report old snapshots"),
    expect.stringContaining("ahead"),
  ]);
});
