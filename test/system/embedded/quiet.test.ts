// tags: nightly
/** What a quiet application costs, as counts. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, it, vi } from "vitest";
import { open } from "./opening.ts";
import { useApplications } from "./rig.ts";

const newApp = await useApplications();

it("an idle consumer's call outlasts the gateway's usual limit, and still gets a job", async () => {
  const { cairn, db, jobs, errors } = await open((await newApp()).pool);
  const calls = vi.spyOn(cairn.connection as Required<{ inProcess(url: string): unknown }>, "inProcess");
  const acquires = () => calls.mock.calls.filter(([url]) => url.endsWith("/jobs/deliveries")).length;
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
