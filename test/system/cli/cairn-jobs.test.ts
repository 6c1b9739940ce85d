// tags: slow
/** The commands for one job: how far it is, why it waits, and cancelling or joining it. */
import { expect, it } from "vitest";
import { newXid } from "../../support/names.ts";
import { useService } from "../../support/service.ts";
import { expectOk, newQueue, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { jobsOf, takeAll, withTenants } from "../../support/steps/tenants.ts";
import { callCairn } from "./cairn.ts";

const service = useService();
const c = service.client;
const cairn = (...args: string[]) => callCairn(args, { CAIRN_URL: service.baseUrl });
const key = "export 1\u001b[2J";
const flag = `--message-key=${key}`;

async function withRunning() {
  const queue = await newQueue(c);
  await cairn("send", queue, "1", flag, "--id=first");
  return { queue, deliveryIds: idsOf(await take(c, queue, 1, 600)) };
}

it("shows how long a job has run and how far it is, and promises no end", async () => {
  const { queue, deliveryIds } = await withRunning();
  const progress = [{ deliveryId: deliveryIds[0], value: '{"part":"7\u009b"}' }];
  expectOk(await c.call("POST", "/deliveries/extend", { body: { deliveryIds, leaseSeconds: 600, progress } }));
  for (const choice of [flag, "--state=leased"]) {
    expect((await cairn("messages", queue, choice)).out).toMatch(
      /running for \d+ \w+, progress part: 7, changed \d+ \w+ ago/,
    );
  }
  expect((await cairn("outcome", queue, key)).out).toMatch(/^progress +{"part":"7/m);
  const { out } = await cairn("queue", queue);
  expect(out).toMatch(/1 message leased by consumers, running for \d+/);
  expect(out).not.toContain("more");
});

it("cancels a running job, and shows it as cancelled before and after its handler has ended", async () => {
  const { queue, deliveryIds } = await withRunning();
  expect((await cairn("messages", queue, flag)).out).toContain(`cancel ${queue} `);
  expect(await cairn("cancel", queue, key)).toMatchObject({ code: 0, out: expect.stringMatching(/^Cancelled/) });
  expect((await cairn("messages", queue, flag)).out).toContain("cancelled, but its handler may still run");
  await c.release(deliveryIds);
  expect((await cairn("outcome", queue, key)).out).toMatch(/^state +failed: it was cancelled\n/);
  expect(await cairn("cancel", queue, key)).toMatchObject({ code: 2, out: expect.stringContaining("timer cancel") });
});

it("says that a cancel is too late for a prepared job", async () => {
  const { queue, deliveryIds } = await withRunning();
  await c.prepare(newXid(), { accept: deliveryIds });
  const { code, out } = await cairn("cancel", queue, key, "--json");
  expect([code, JSON.parse(out)]).toEqual([2, { result: "too-late" }]);
});

it("joins a running job", async () => {
  const { queue } = await withRunning();
  expect((await cairn("send", queue, "2", flag, "--join")).out).toContain("Joined message first");
  expect(await c.stats(queue)).toMatchObject({ enqueued: "1" });
});

it("says in one line why a job waits, and what to do next", async () => {
  const { queue, deliveryIds } = await withRunning();
  expect((await cairn("why", queue, flag)).out).toContain("is waiting. Its job is running for");
  await cairn("send", queue, "2", flag);
  const { out } = await cairn("why", queue, flag);
  expect(out.split("\n")[0]).toBe(
    `Message 1 of ${queue}: It waits for message 0, which has the same key, export 1 [2J.`,
  );
  expect(out).toContain(`why ${queue} 0 `);
  await c.release(deliveryIds, { delaySeconds: 12_000 });
  expect((await cairn("why", queue, "0")).out).toMatch(/its retry, which is due in 3 h.*run-now/s);
  expect((await cairn("why", queue, "9")).out).toContain("It is not on this queue");
});

it("names the job that has occupied a consumer for the longest time, or says that none runs", async () => {
  const { queue, deliveryIds } = await withRunning();
  for (const id of ["second", "third"]) await cairn("send", queue, "2", `--id=${id}`);
  const second = idsOf(await take(c, queue, 1, 600));
  const { out } = await cairn("why", queue, "2");
  expect(out).toMatch(
    /free consumer. The job export 1 \[2J has occupied a consumer for \d+ \w+, the longest of 2 running/,
  );
  expect(out).toContain(`messages ${queue} --message-key `);
  expect(JSON.parse((await cairn("why", queue, "2", "--json")).out)).toMatchObject({
    state: "waiting",
    reasons: [],
    running: { count: 2, longest: { sequence: "0", messageId: "first", key } },
  });
  await c.accept([...deliveryIds, ...second]);
  expect((await cairn("why", queue, "2")).out).toContain("No consumer has a job of this queue");
});

it("names the tenants that are at their limit", async () => {
  const queue = await newQueue(c, [], withTenants({ maxPerTenant: 1 }));
  const { messages } = expectOk(await c.enqueue(queue, jobsOf("acme", 4)), 201);
  await takeAll(c, queue);
  await c.enqueue(queue, jobsOf("shop", 1));
  const { out } = await cairn("queue", queue);
  expect(out).toContain("3 messages waiting for their tenant's limit (acme), and 1 for a consumer");
  expect(out).toMatch(/^at their limit +acme \(limit 1, 3 waiting\)$/m);
  expect((await cairn("why", queue, String(messages[3]?.queues[0]?.sequence))).out).toMatch(
    /Its tenant acme is at its limit of 1 running job. The job \S+ has occupied a consumer for \d+ \w+. About 3 jobs are ahead/,
  );
});

it("refuses incomplete commands, and changes nothing", async () => {
  const { queue } = await withRunning();
  for (const [cause = "", ...args] of [
    ["--join needs --message-key", "send", queue, "2", "--join"],
    ["1 to 255", "cancel", queue, ""],
    ["say which job", "why", queue],
    ["say which job", "why", queue, "page:7"],
    ["say which job", "why", queue, "0", flag],
    ["does not exist", "why", "missing", "0"],
  ]) {
    expect(await cairn(...args)).toMatchObject({ code: 1, err: expect.stringContaining(cause) });
  }
  expect(await c.stats(queue)).toMatchObject({ enqueued: "1", leased: "1" });
});

it("shows and retries the failed jobs of an earlier dead-letter queue, which may then get other work", async () => {
  const letters = await newQueue(c);
  const queue = await newQueue(c, [], { deadLetterQueue: letters });
  await cairn("send", queue, "1", "--id=first");
  expectOk(await c.reject(idsOf(await take(c, queue)), "no stock"));
  expect((await cairn("change", queue, "--set", "deadLetterQueue=null")).code).toBe(0);

  for (const command of [
    ["queue", queue],
    ["queues", "--all"],
  ]) {
    expect((await cairn(...command)).out).toContain("1 failed job");
  }
  expect((await cairn("failures", queue)).out).toContain("no stock");
  expect((await cairn("messages", queue, "--id=first")).out).toContain(`It is a dead letter in ${letters}`);
  expect((await cairn("retry", queue, "--text=stock")).out).toContain("moved 1 dead letter back");
  await cairn("send", letters, "work");
  expect((await cairn("queue", letters)).out).toContain("1 message waiting for a consumer");
});
