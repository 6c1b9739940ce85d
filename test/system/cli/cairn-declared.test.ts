// tags: slow
/** The command shows a queue's failed jobs with that queue, and hides no other message. */
import { expect, it } from "vitest";
import { declaredService, failJob } from "../console/support.ts";
import { callCairn } from "./cairn.ts";

const newShop = async () => {
  const shop = await declaredService();
  const run = (...args: string[]) => callCairn([...args, "--url", shop.url]);
  return { ...shop, run, out: async (...args: string[]) => (await run(...args)).out };
};

it("failed jobs are one problem, of their own queue, until they are retried", async () => {
  const { run, out } = await newShop();
  const listed = await run("queues", "--old", "0s");
  expect(listed).toMatchObject({ code: 2, out: expect.stringMatching(/^payments +0 +- +2 failed jobs$/m) });
  expect(listed.out).not.toMatch(/dead|more queue/);
  expect(await out("queues", "--all")).toMatch(/^payments.dead-letters +2 .* -$/m);
  const { queues } = JSON.parse(await out("queues", "--json"));
  expect(queues.map(({ problems }: { problems: [] }) => problems.length)).toEqual([1, 0, 0, 0]);
  for (const command of [["queues"], ["queue", "payments"], ["messages", "payments"], ["redrive", "payments"]]) {
    expect(await out(...command)).toContain("cairn failures payments");
  }
  expect(await out("queue", "payments")).toMatch(/groups +wait for a failed message/);
  expect(await out("retry", "payments", "--all")).toContain("Retried 2");
  expect(await run("queues")).toMatchObject({ code: 0 });
});

it("declare makes the queue that the client's declare makes, and resets what it omits", async () => {
  const { c, cairn, run } = await newShop();
  const settings = async () => (await c.getQueue("mails")).body;
  const flags = `--max-deliveries 3 --dead-letter-queue 7 --lease-seconds 2m --message-ttl-seconds 1h --max-messages 9
    --max-bytes 9000 --rate-limit 5/min --max-per-group 2 --history off --set overflow=reject`.split(/\s+/);
  expect(await run("declare", "mails", ...flags)).toMatchObject({ code: 0, err: "" });
  expect(await settings()).toMatchObject({
    maxDeliveries: 3,
    deadLetterQueue: "7",
    leaseSeconds: 120,
    messageTtlSeconds: 3_600,
    maxMessages: 9,
    maxBytes: 9_000,
    rateLimit: { messages: 5, seconds: 60 },
    maxPerGroup: 2,
    history: { doneSeconds: 0, failedSeconds: 0 },
  });
  expect(await run("declare", "mails", "--max-messages", "9", "--max-bytes", "9000")).toMatchObject({ code: 0 });
  expect(await settings()).toMatchObject({ maxDeliveries: 20, messageTtlSeconds: null });
  await failJob(cairn.queue("mails"), 1);
  expect(await cairn.queue("mails").job("order:1")).toMatchObject({ state: "failed", body: { order: 1 } });

  await run("declare", "fair", "--tenants", "--max-per-tenant", "2");
  expect((await c.getQueue("fair")).body).toMatchObject({
    tenants: true,
    maxPerTenant: 2,
    deadLetterQueue: "fair.dead-letters",
  });
  expect(await run("declare", "mails", "--max-deliveries", "many")).toMatchObject({
    code: 1,
    err: expect.stringContaining("maxDeliveries"),
  });
});

it("a dead-letter queue keeps its row if it has anything else to show", async () => {
  const { cairn, out } = await newShop();
  const names = ["consumed", "full", "ordinary", "orphans"];
  await cairn.queue("consumed").declare();
  await cairn.queue("full").declare({ maxMessages: 1, deadLetterQueue: null });
  for (const name of [...names, "hidden"])
    await failJob(await cairn.queue(`to-${name}`).declare({ deadLetterQueue: name }), 1);
  await cairn.queue("ordinary").send(1);
  await cairn.queue("to-orphans-too").declare({ deadLetterQueue: "orphans" });
  await cairn.queue("to-orphans").delete();
  const text = await out("queues");
  expect([...names, "hidden"].filter((name) => text.includes(`\n${name} `))).toEqual(names);
});

it("a stuck job is a problem at once, which names its group and the command that removes it", async () => {
  const { cairn, run, out } = await newShop();
  const steps = await cairn.queue("steps").declare({ maxDeliveries: 1 });
  await steps.sendAll(["pay", "ship"].map((body) => ({ body, group: "order-1" })));
  for await (const delivery of steps.deliveries()) {
    await delivery.release({ reason: "the bank is down" });
    break;
  }
  const problem =
    "1 message is stuck, and retried each hour: the group order-1 waits for it. Last error: the bank is down";
  expect(await out("queue", "steps")).toContain(problem);
  const listed = await out("queues");
  expect(listed).toContain(problem);

  const [, removal = ""] = /To remove it: cairn (.*)/.exec(listed) ?? [];
  expect(await run(...removal.split(" "))).toMatchObject({ code: 0 });
  expect(await out("queues")).not.toContain("retried each hour");
});

it("the command that is suggested for a stuck job retries it, and leaves the rejected jobs alone", async () => {
  const { cairn, run, out } = await newShop();
  const steps = await cairn.queue("steps").declare({ maxDeliveries: 1 });
  await steps.sendAll([{ body: "junk" }, { body: "pay", group: "order-1" }]);
  for await (const delivery of steps.deliveries()) {
    if (delivery.body === "junk") await delivery.reject("junk");
    else {
      await delivery.release({ reason: "the bank is down" });
      break;
    }
  }
  const [, retry = ""] = /cairn (.*?) {2,}once the cause is fixed/.exec(await out("queue", "steps")) ?? [];
  expect(await run(...retry.split(" "))).toMatchObject({ code: 0 });
  expect(await steps.counts()).toMatchObject({ available: 1, retrying: 0, failed: 1 });
});
