// tags: nightly needs-python needs-pythons
/** The Python worker with what only a real service does. The scenes test the protocol, and `python/tests/` the rest. */
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import type { startCairn } from "../../../local/index.ts";
import { LONG, useDatabase } from "../cli/relay.ts";
import { useRelease } from "../upgrade/release-code.ts";
import { newStage } from "./stage.ts";

const newDatabase = useDatabase("postgres");
const itemsOf = (count: number, word: string): string[] => Array.from({ length: count }, (_, i) => `${word} ${i}`);
const asJobs = (bodies: readonly string[]) => bodies.map((body) => ({ body }));

it("a job that crashes its worker becomes a dead letter, and the jobs beside it are done", async () => {
  const { orders, worker, failed, expectHandled } = await newStage(await newDatabase());
  const items = itemsOf(6, "tea");
  await orders.declare({ maxDeliveries: 3 });
  await orders.sendAll(asJobs(["crash", ...items]));
  const options = { queue: { max_deliveries: 3 }, handler: { concurrency: 4, lease_seconds: 3 } };

  for (let i = 0; i < 3; i++) expect(await worker(options).ended).toBe("SIGKILL");
  worker(options);

  await expectHandled(...items);
  // From the end of its last lease until the next receive, it is in no count.
  await expect.poll(async () => Object.keys(await failed()), LONG).toEqual(["crash"]);
});

it("a worker retries, rejects and finishes jobs on the service of the last release", async () => {
  const old: { startCairn: typeof startCairn } = await import(join(useRelease("5e856ea7"), "local/index.ts"));
  const service = await old.startCairn();
  onTestFinished(service.stop);
  const { orders, worker, failed, sent, expectHandled } = await newStage(await newDatabase(), { url: service.url });
  const done = ["answer", "later", "disconnect", "tea"];
  await orders.declare({ maxDeliveries: 2 });
  await orders.sendAll([...done, "fail", "reject"].map((body) => ({ body, key: body })));

  worker({ queue: { max_deliveries: 2 }, handler: { concurrency: 2, keep_results: true } });

  await expectHandled(...done);
  expect(await failed()).toEqual({ fail: expect.stringContaining("no paper"), reject: "no such item: 😀" });
  expect(sent("release").filter(({ reason }) => reason)).toMatchObject([{ delaySeconds: 1 }, { delaySeconds: 2 }]);
  expect(await orders.outcome("answer")).toMatchObject({ state: "done", value: { file: "/w==" } });
});
