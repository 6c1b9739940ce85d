// tags: nightly
/** What a quiet application costs, as counts. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, it, vi } from "vitest";
import type { Cairn } from "../../../client/src/index.ts";
import { open } from "./opening.ts";
import { useApplications } from "./rig.ts";

const newApp = await useApplications();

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
