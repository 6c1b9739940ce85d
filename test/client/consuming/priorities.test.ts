// tags: nightly-on-mariadb
import { expect, it } from "vitest";
import type { QueuePage } from "../../../client/src/api.ts";
import type { Cairn } from "../../../client/src/cairn.ts";
import { problemsOf } from "../../../shared/diagnosis/problems.ts";
import { sqsClient } from "../../api/sqs/support.ts";
import { useInlineService } from "../support/inline-service.ts";
import { useShops } from "../support/shop.ts";

const newShop = useShops(useInlineService());

/** What `cairn queues` says about the queue. */
const problemsOn = async (cairn: Cairn, name: string, nowMs = Date.now()): Promise<string[]> => {
  const { queues } = await cairn.connection.call<QueuePage>("GET", `/queues?prefix=${name}`);
  const own = queues.filter(({ queue }) => queue === name);
  return own.flatMap((listed) => problemsOf({ listed, sources: [] }, nowMs)).map(({ text }) => text);
};

it("a consumer handles an urgent message as soon as its handler is free, and sees its priority", async () => {
  const { queue, quick } = await newShop({ priorities: 2 });
  await queue.sendAll(["a", "b", "c"].map((body) => ({ body })));
  const handled: unknown[] = [];
  const done = Promise.withResolvers<void>();
  await using _ = queue.consume(async ({ body, priority }) => {
    if (body === "a") await queue.send("urgent", { priority: 9 });
    if (handled.push(priority ?? body) === 4) done.resolve();
  }, quick);
  await done.promise;
  expect(handled).toEqual(["a", 9, "b", "c"]);
});

it("the outbox hands over alternating priorities, and a row with a group that a send is refused for", async () => {
  const { name, queue, open, admin, cairn, bodies, errors } = await newShop({ priorities: 3 });
  const db = await open({ outbox: true });
  const numbers = Array.from({ length: 200 }, (_, n) => n);
  await expect(queue.send("refused", { group: "g", priority: 9 })).rejects.toThrow("must be 4 to 6");
  const refused = db.transaction((tx) => tx.send(queue, "refused", { group: "g", priority: 9 }));
  await expect(refused).rejects.toThrow("must be 4 to 6");
  for (const priority of [0, 9]) {
    const options = JSON.stringify({ group: "g", priority });
    await admin.query(
      `insert into cairn_outbox (queue, body, options) values ('${name}', '"group ${priority}"', '${options}')`,
    );
  }
  await db.transaction(async (tx) => {
    for (const n of numbers) await tx.send(name, n, { priority: n % 2 === 0 ? 0 : 9 });
  });
  await db.flush();
  const [even, odd] = [0, 1].map((rest) => numbers.filter((n) => n % 2 === rest));
  expect(await bodies()).toEqual([odd, "group 0", "group 9", even].flat());
  expect(errors).toEqual([]);
  expect(await problemsOn(cairn, name)).toEqual([expect.stringContaining("because it had a group")]);
});

it("a queue without priorities is a problem for a day after plain SQL has sent it one", async () => {
  const { name, queue, open, admin, cairn } = await newShop();
  const db = await open({ outbox: true });
  const insert = async (priority: number): Promise<void> => {
    await admin.query(
      `insert into cairn_outbox (queue, body, options) values ('${name}', '1', '{"priority":${priority}}')`,
    );
    await db.flush();
  };
  await insert(4);
  await expect(queue.send(1, { priority: 9 })).rejects.toThrow("has no priorities");
  expect(await problemsOn(cairn, name)).toEqual([]);
  await insert(9);
  expect(await problemsOn(cairn, name)).toEqual([expect.stringMatching(/^ignored the priority .* has no priorities/)]);
  expect(await problemsOn(cairn, name, Date.now() + 25 * 3_600_000)).toEqual([]);
});

it("an SQS client sends to the default lane, and receives from the highest first", async () => {
  const { name: QueueUrl, queue, url } = await newShop({ priorities: 3 });
  const sqs = sqsClient(url);
  await queue.send(0, { priority: 0 });
  await sqs.sendMessage({ QueueUrl, MessageBody: "4" });
  await queue.send(9, { priority: 9 });
  const { Messages = [] } = await sqs.receiveMessage({ QueueUrl, MaxNumberOfMessages: 10 });
  expect(Messages.map(({ Body }) => Body)).toEqual(["9", "4", "0"]);
  for (const { ReceiptHandle } of Messages) await sqs.deleteMessage({ QueueUrl, ReceiptHandle });
  expect(await queue.counts()).toMatchObject({ available: 0, leased: 0 });
});
