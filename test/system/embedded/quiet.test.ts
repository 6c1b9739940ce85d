// tags: nightly
/** What a quiet application costs, as counts. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, it, onTestFinished, vi } from "vitest";
import { type Remote, startRemote } from "../../../bench/support/commands.ts";
import type { Cairn } from "../../../client/src/index.ts";
import { open } from "./opening.ts";
import type { Commands } from "./quiet-instance.ts";
import { useApplications } from "./rig.ts";

const newApp = await useApplications();

/** The tick, the check of the database's health, and the first use of a statement on a connection. */
const OF_IDLE_TIME = /compare_read_records|txid_snapshot|^(SELECT [^;]*; )?PREPARE /;
const ORDERS = 18;

it.each([
  [16, "three workers that also send", 3],
  [25, "one sender and two other workers", 2],
])("a lone order takes at most %i round trips with %s", async (most, _, workers) => {
  const { url, pool } = await newApp();
  await pool.query("create table orders (n int, is_paid boolean default false)");
  const queues = ["a", "b"];
  const defer = (stop: () => unknown) => onTestFinished(async () => void (await stop()));
  const instances: Remote<Commands>[] = [];
  for (const n of [0, 1, 2]) {
    const setup = { url, queues, isWorker: n >= 3 - workers };
    instances.push(await startRemote<Commands>(join(import.meta.dirname, "quiet-instance.ts"), setup, defer));
  }
  const counts: number[] = [];
  for (let n = 0; n < ORDERS; n++) {
    await instances[workers === 3 ? n % 3 : 0]?.("place", String(queues[n % 2]), n);
    await expect.poll(async () => (await pool.query("select from orders where not is_paid")).rowCount).toBe(0);
    // The order is lone only if its consumers have been idle for a while.
    await sleep(1_000);
    const statements = (await Promise.all(instances.map((one) => one("takeStatements")))).flat();
    counts.push(statements.filter((text) => !OF_IDLE_TIME.test(text)).length);
  }
  // An order takes more if it meets a chore, or if a tick sees its row or its job. On a slow machine, most orders do.
  expect(Math.min(...counts), String(counts)).toBeLessThanOrEqual(most);
});

function callsOf({ connection }: Cairn): (method: string, path: string) => number {
  const { mock } = vi.spyOn(connection as { inProcess: NonNullable<typeof connection.inProcess> }, "inProcess");
  return (method, path) =>
    mock.calls.filter(([url, request]) => request.method === method && url.includes(path)).length;
}

it("instances share their turns, and each goes on looking for copies and abandoned branches", async () => {
  const app = await newApp();
  const start = async (recoverEverySeconds: number) => {
    const { cairn } = await open(app.newPool(), { recoverEverySeconds });
    const count = callsOf(cairn);
    return { cairn, turns: () => count("PUT", "/sessions/db-"), looks: () => count("GET", "/sessions/db-"), count };
  };
  const [eager, other] = [await start(1), await start(3)];
  await expect.poll(() => other.looks() - other.turns()).toBeGreaterThan(2);
  await expect.poll(() => other.count("GET", "/dtx") - other.turns()).toBeGreaterThan(1);

  await eager.cairn.stop();
  const before = other.turns();
  await expect.poll(other.turns).toBeGreaterThan(before + 1);
});

it("an idle consumer's call outlasts the gateway's usual limit, and still gets a job", async () => {
  const { cairn, db, jobs, errors } = await open((await newApp()).pool);
  const countCalls = callsOf(cairn);
  const acquires = () => countCalls("POST", "/jobs/deliveries");
  const bodies: unknown[] = [];
  db.consume(jobs, ({ body }) => void bodies.push(body));
  // The first call searches, and so has the usual length.
  await expect.poll(acquires).toBe(2);
  await sleep(35_000);
  expect(acquires()).toBe(2);

  await jobs.send("late");
  await expect.poll(() => bodies).toEqual(["late"]);
  expect(errors).toEqual([]);
});
