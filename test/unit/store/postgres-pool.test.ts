/** The pool's shares, on a stopped clock. `test/system/postgres/operator.test.ts` has a real server whose standby is missing. */
import type { Client } from "pg";
import { expect, it, onTestFinished, vi } from "vitest";
import { Pool, type Purpose } from "../../../shared/store/postgres/pool.ts";

const newClient = (): Client =>
  ({ on() {}, async connect() {}, async end() {}, connection: { stream: { destroy() {} } } }) as never;

// A caller waits 6 s for a connection, and 10 s for its answer.
it.each([
  ["while the first ones wait for a connection", [1]],
  ["while the first ones wait for their answers", [7]],
  ["after the first ones have given up", [11]],
  ["again and again", [11, 11, 1, 7, 30]],
])("commits that get no answer leave connections for the probe and for reads, if more come %s", async (_, pauses) => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const pool = new Pool(newClient);
  const unanswered: Purpose[] = [];
  const use = (purpose: Purpose, roundTrip: () => Promise<string>): Promise<string> =>
    pool.use(purpose, (ask) => ask(roundTrip), expect.unreachable as () => never).catch(() => "failed");
  const hang = (purpose: Purpose) => use(purpose, () => new Promise(() => unanswered.push(purpose)));

  for (const seconds of [...pauses, 1]) {
    for (let i = 0; i < 10; i++) void hang("commit");
    await vi.advanceTimersByTimeAsync(seconds * 1_000);
  }
  void hang("probe");
  const reading = use("read", async () => "answered");
  await vi.advanceTimersByTimeAsync(7_000);

  expect(unanswered).toEqual(["commit", "commit", "commit", "commit", "probe"]);
  expect(await reading).toBe("answered");
});
