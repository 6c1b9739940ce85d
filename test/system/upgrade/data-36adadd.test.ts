// tags: nightly
/** What commit 36adadd was the first to store, also as later releases wrote it. `data.test.ts` tests the rest of the data. */
import { describe, expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { sqsClient } from "../../api/sqs/support.ts";
import { bodiesOf, browseAll, drain, expectOk } from "../../support/steps/moves.ts";
import { fixture, since, waitingRowsOf } from "./releases.ts";
import { copiesSince, serveCopy, useCopies } from "./serve-copy.ts";

const { serve, postgres } = useCopies();

describe.each(copiesSince("36adadd"))("a %s that commit %s wrote", (kind, release) => {
  const open = () => serve(kind, release);

  it("keeps a paused subscription, and pushes its messages when it is resumed", async () => {
    const { c, old, pushed } = await open();
    const before = old.queues.find(({ queue }: { queue: string }) => queue === "pushed");
    expect(before.push).toMatchObject({ paused: true, concurrency: 2, batchSize: 3 });
    expect(expectOk(await c.getQueue("pushed"))).toMatchObject(before);

    expectOk(await c.call("PATCH", "/queues/pushed", { body: { push: { paused: false } } }));
    await expect
      .poll(() => pushed)
      .toMatchObject([
        { body: "failed once", attributes: { ApproximateReceiveCount: "2" } },
        { body: "waiting", attributes: { ApproximateReceiveCount: "1" } },
      ]);
  });

  it("skips the messages of its delay index, and delivers them when they are due", async () => {
    const { c, wait } = await open();
    const drained = async () => (await drain(c, "indexed")).map(({ body }) => body);
    expect(await drained()).toEqual(["now"]);
    wait(3_600);
    expect(await drained()).toEqual([...Array.from({ length: 40 }, (_, i) => `later ${i}`), "behind its group"]);
  });

  it("serves its queues to a client of SQS", async () => {
    const { url, old } = await open();
    const sqs = sqsClient(url);
    onTestFinished(() => sqs.destroy());
    const { QueueUrl } = await sqs.getQueueUrl({ QueueName: "standard" });
    const { Attributes } = await sqs.getQueueAttributes({ QueueUrl, AttributeNames: ["All"] });
    expect(Attributes).toMatchObject({ VisibilityTimeout: "45", MaximumMessageSize: "2048" });
    expect((await sqs.listQueueTags({ QueueUrl })).Tags).toEqual({ team: "shop" });
    expect((await sqs.receiveMessage({ QueueUrl, MessageAttributeNames: ["All"] })).Messages).toMatchObject([
      {
        Body: "with attributes",
        MessageAttributes: {
          count: { DataType: "Number", StringValue: "7" },
          raw: { DataType: "Binary", BinaryValue: Uint8Array.of(0, 255) },
        },
      },
    ]);

    const fifo = { QueueUrl: (await sqs.getQueueUrl({ QueueName: "ordered.fifo" })).QueueUrl };
    const receive = async () => ((await sqs.receiveMessage(fifo)).Messages ?? []).map(({ Body }) => Body);
    const remove = (ReceiptHandle: string) => sqs.deleteMessage({ ...fifo, ReceiptHandle });
    // A duplicate by its content.
    await sqs.sendMessage({ ...fifo, MessageBody: "f1", MessageGroupId: "other" });
    expect(await receive()).toEqual([]);
    await remove(old.deliveries.f1);
    expect(await receive()).toEqual(["f2"]);
  });
});

it.each(since("36adadd"))("the outbox that commit %s wrote is handed over once and in order", async (release) => {
  const { c, url } = await serveCopy(release);
  await postgres.pool.query(`drop schema public cascade; create schema public; ${fixture(release, "postgres.sql")}`);
  const errors: unknown[] = [];
  await using db = await withPostgres(new Cairn({ url }), postgres.pool, {
    schema: "public",
    outbox: true,
    recoverEverySeconds: 0,
    onError: (error) => errors.push(error),
  });
  expect(await db.outbox()).toMatchObject({ waiting: waitingRowsOf(release), setAside: 1 });

  await db.transaction((tx) => tx.send("mail", "new", { group: "g" }));
  await postgres.pool.query("update cairn_outbox set options = null where set_aside is not null");
  await expect.poll(() => db.outbox()).toMatchObject({ waiting: 0, setAside: 1 });
  await db.resolveSetAside("send");
  await db.flush();

  expect(await browseAll(c, "mail")).toMatchObject([
    { body: '"handed over"' },
    { body: '"in doubt"' },
    { body: '"waiting"', group: "g", headers: { a: 1 } },
    { body: "AP8=", bodyEncoding: "base64" },
    { body: '"new"' },
    { body: '"set aside"' },
  ]);
  expect(await bodiesOf(c, "routed")).toEqual(['"published"']);
  expect(errors).toEqual([]);
});
