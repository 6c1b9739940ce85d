import { describe, expect, it } from "vitest";
import { BAD, fifo, PREFIX, protocols, refused, sqsQueue, useSqs } from "./support.ts";

describe.each(protocols)("queues in the %s protocol", (protocol) => {
  const s = useSqs(protocol);
  const create = (QueueName: string, Attributes: Record<string, string> = {}) =>
    s.sqs.createQueue({ QueueName, Attributes });
  const redrive = (deadLetterTargetArn: string, maxReceiveCount: unknown) => ({
    RedrivePolicy: JSON.stringify({ deadLetterTargetArn, maxReceiveCount }),
  });

  it("have the defaults of SQS", async () => {
    const q = await sqsQueue(s);
    const attributes = await q.attributes();
    expect(q.QueueUrl).toBe(`${s.url}/000000000000/${q.name}`);
    expect(attributes).toEqual({
      VisibilityTimeout: "30",
      MessageRetentionPeriod: "345600",
      MaximumMessageSize: "1048576",
      DelaySeconds: "0",
      ReceiveMessageWaitTimeSeconds: "0",
      CreatedTimestamp: expect.stringMatching(/^\d{10}$/),
      LastModifiedTimestamp: attributes.CreatedTimestamp,
      QueueArn: q.arn,
      ApproximateNumberOfMessages: "0",
      ApproximateNumberOfMessagesNotVisible: "0",
      ApproximateNumberOfMessagesDelayed: "0",
      SqsManagedSseEnabled: "true",
    });
    expect(await (await sqsQueue(s, { FifoQueue: "True" })).attributes()).toMatchObject({
      FifoQueue: "true",
      ContentBasedDeduplication: "false",
      DeduplicationScope: "queue",
      FifoThroughputLimit: "perQueue",
    });
  });

  it("change only the given attributes, and return only those asked for", async () => {
    const q = await sqsQueue(s, { DelaySeconds: "5", Policy: '{"Id":"<&>"}' });
    await s.advanceTime(10);
    await q.set({ VisibilityTimeout: "60" });
    const all = await q.attributes();
    expect(all).toMatchObject({ DelaySeconds: "5", VisibilityTimeout: "60", Policy: '{"Id":"<&>"}' });
    expect(Number(all.LastModifiedTimestamp) - Number(all.CreatedTimestamp)).toBeGreaterThanOrEqual(10);
    await q.set({ Policy: "" });
    const { Attributes } = await s.sqs.getQueueAttributes({ QueueUrl: q.name, AttributeNames: ["Policy", "QueueArn"] });
    expect(Attributes).toEqual({ QueueArn: q.arn });
  });

  it("get a warning in the log if their messages would expire during their delay", async () => {
    const warnings = ({ name }: { name: string }) =>
      s.lines.filter((line) => line.includes(name) && line.includes("lower DelaySeconds"));
    const [late, fine] = [
      await sqsQueue(s, { DelaySeconds: "120", MessageRetentionPeriod: "60" }),
      await sqsQueue(s, { DelaySeconds: "120" }),
    ];
    expect([warnings(late).length, warnings(fine).length]).toEqual([1, 0]);
    await refused(late.send("a"), BAD);
    await fine.set({ MessageRetentionPeriod: "121" });
    expect(warnings(fine)).toEqual([]);
    await fine.set({ MessageRetentionPeriod: "120" });
    expect(warnings(fine).map((line) => JSON.parse(line))).toMatchObject([
      { delaySeconds: 120, retentionSeconds: 120 },
    ]);
  });

  it("are listed by prefix, sorted, and in pages", async () => {
    for (const name of ["list-b", "list", "list-a", "lisu"]) await create(name);
    const urls = ["list", "list-a", "list-b"].map((name) => `${s.url}/000000000000/${name}`);
    expect((await s.sqs.listQueues({ QueueNamePrefix: "list" })).QueueUrls).toEqual(urls);
    const first = await s.sqs.listQueues({ QueueNamePrefix: "list", MaxResults: 2 });
    const rest = await s.sqs.listQueues({ QueueNamePrefix: "list", MaxResults: 1, NextToken: first.NextToken });
    expect([first.QueueUrls, rest.QueueUrls, rest.NextToken]).toEqual([urls.slice(0, 2), urls.slice(2), undefined]);
    expect((await s.sqs.listQueues({ QueueNamePrefix: "list#" })).QueueUrls).toBeUndefined();
  });

  it("merge tags, whose case matters, and ignore the removal of an unknown one", async () => {
    const { QueueUrl } = await s.sqs.createQueue({ QueueName: "tagged", tags: { a: "1", b: "2", refusal: "" } });
    await Promise.all([{ A: "3" }, { a: "4" }].map((Tags) => s.sqs.tagQueue({ QueueUrl, Tags })));
    await s.sqs.untagQueue({ QueueUrl, TagKeys: ["b", "unknown"] });
    const Tags = Object.fromEntries(Array.from({ length: 48 }, (_, i) => [`t${i}`, "x"]));
    await refused(s.sqs.tagQueue({ QueueUrl, Tags }), BAD);
    expect((await s.sqs.listQueueTags({ QueueUrl })).Tags).toEqual({ a: "4", A: "3", refusal: "" });
  });

  it("are created again if all given attributes match", async () => {
    const q = await sqsQueue(s, { VisibilityTimeout: "60", DelaySeconds: "1" });
    for (const same of [{}, { DelaySeconds: "1" }, { VisibilityTimeout: "60", MaximumMessageSize: "1048576" }]) {
      expect((await create(q.name, same)).QueueUrl).toBe(q.QueueUrl);
    }
    await refused(create(q.name, { VisibilityTimeout: "30" }), "QueueAlreadyExists");
    await expect(create(q.name, { VisibilityTimeout: "60", DelaySeconds: "2" })).rejects.toMatchObject({
      name: "QueueNameExists",
    });
  });

  it("need a valid name, and both or neither of .fifo and FifoQueue", async () => {
    for (const name of ["", "a b", "a/b", "a".repeat(128), "amq.a", "a.fifo"]) await refused(create(name), BAD);
    await refused(create("a", { FifoQueue: "true" }), BAD);
    await refused(create("a.fifo", { FifoQueue: "false" }), BAD);
  });

  it("refuse unknown attributes, and those of FIFO queues on standard ones", async () => {
    const q = await sqsQueue(s);
    for (const name of ["Colour", "constructor", "ContentBasedDeduplication"]) {
      await refused(create("a", { [name]: "true" }), "InvalidAttributeName");
      await refused(q.set({ [name]: "true" }), "InvalidAttributeName");
      await refused(
        s.sqs.getQueueAttributes({ QueueUrl: q.QueueUrl, AttributeNames: [name as "All"] }),
        "InvalidAttributeName",
      );
    }
  });

  it("refuse invalid values, and stay FIFO queues", async () => {
    const q = await sqsQueue(s, fifo);
    for (const wrong of [
      { FifoQueue: "false" },
      { VisibilityTimeout: "43201" },
      { DelaySeconds: "" },
      { Policy: "{" },
    ]) {
      await refused(q.set(wrong), "InvalidAttributeValue");
    }
    const { arn } = await sqsQueue(s, fifo);
    for (const wrong of [redrive("arn:missing", 1), redrive(q.arn, 1), redrive(arn, 0), { RedrivePolicy: "[" }])
      await refused(q.set(wrong), BAD);
    await refused(create("a", redrive("arn:missing", 1)), BAD);
  });

  it("are deleted with their messages, and then don't exist", async () => {
    const dead = await sqsQueue(s);
    const q = await sqsQueue(s, redrive(dead.arn, 1));
    await q.send("a");
    await s.sqs.deleteQueue({ QueueUrl: q.QueueUrl });
    await s.advanceTime(60);
    expect(await dead.bodies()).toEqual([]);
    for (const call of [() => q.send("a"), q.receive, q.attributes]) await refused(call(), `${PREFIX}NonExistentQueue`);
    await expect(s.sqs.getQueueUrl({ QueueName: q.name })).rejects.toMatchObject({ name: "QueueDoesNotExist" });
  });

  it("have no permissions and no move tasks", async () => {
    await refused(s.sqs.removePermission({ QueueUrl: "a", Label: "a" }), `${PREFIX}UnsupportedOperation`);
    await refused(s.sqs.startMessageMoveTask({ SourceArn: "a" }), `${PREFIX}UnsupportedOperation`);
  });

  it("count visible, leased and delayed messages, and a purge takes them all", async () => {
    const q = await sqsQueue(s);
    for (const DelaySeconds of [0, 0, 0, 600, 600, 600]) await q.send("a", { DelaySeconds });
    await q.next();
    expect(await q.counts()).toEqual([2, 1, 3]);
    await s.sqs.purgeQueue({ QueueUrl: q.QueueUrl });
    await s.advanceTime(600);
    expect(await q.counts()).toEqual([0, 0, 0]);
  });

  it("free the group of many delayed messages in a purge", async () => {
    const q = await sqsQueue(s, { ...fifo, DelaySeconds: "900" });
    for (let i = 0; i < 40; i++) await q.send(`${i}`, { MessageGroupId: "g" });
    await q.set({ DelaySeconds: "0" });
    await s.sqs.purgeQueue({ QueueUrl: q.QueueUrl });
    await q.send("after", { MessageGroupId: "g" });
    expect(await q.bodies()).toEqual(["after"]);
  });

  it("give a message alone for its last receive, if its visibility timeout has run out", async () => {
    const q = await sqsQueue(s, { ...redrive((await sqsQueue(s)).arn, 2), VisibilityTimeout: "0" });
    for (const body of ["a", "b"]) await q.send(body);
    expect([await q.bodies(), await q.bodies(), await q.bodies()]).toEqual([["a", "b"], ["a"], ["b"]]);
  });

  it("forget deduplication ids and locked groups in a purge", async () => {
    const q = await sqsQueue(s, fifo);
    const ids = { MessageGroupId: "g", MessageDeduplicationId: "d" };
    await q.send("a", ids);
    await q.next();
    await s.sqs.purgeQueue({ QueueUrl: q.QueueUrl });
    for (const body of ["b", "c"]) await q.send(body, ids);
    expect(await q.next()).toMatchObject({ Body: "b", Attributes: ids });
    expect(await q.counts()).toEqual([0, 1, 0]);
  });

  it.each([2, "2"])("move a message to the dead-letter queue after %j receives", async (count) => {
    const dead = await sqsQueue(s);
    const q = await sqsQueue(s, { ...redrive(dead.arn, count), VisibilityTimeout: "0" });
    const { MessageId } = await q.send("a");
    expect([await q.bodies(), await q.bodies(), await q.bodies()]).toEqual([["a"], ["a"], []]);
    expect(await dead.next()).toMatchObject({
      MessageId,
      Attributes: { ApproximateReceiveCount: "3", DeadLetterQueueSourceArn: q.arn },
    });
    expect(await q.attributes()).toMatchObject(redrive(dead.arn, 2));
    expect((await s.sqs.listDeadLetterSourceQueues({ QueueUrl: dead.QueueUrl })).queueUrls).toEqual([q.QueueUrl]);
  });

  it("drop nothing after their RedrivePolicy is removed", async () => {
    const q = await sqsQueue(s, { ...redrive((await sqsQueue(s)).arn, 1), VisibilityTimeout: "0" });
    await q.set({ RedrivePolicy: "" });
    await q.send("a");
    expect([await q.bodies(), await q.bodies(), await q.bodies()]).toEqual([["a"], ["a"], ["a"]]);
  });

  it("log who changes, purges or deletes them", async () => {
    const { QueueUrl, name, send, set } = await sqsQueue(s);
    await send("a");
    await set({ DelaySeconds: "1" });
    await s.sqs.purgeQueue({ QueueUrl });
    await s.sqs.deleteQueue({ QueueUrl });
    expect(s.lines.filter((line) => line.includes(name)).map((line) => JSON.parse(line))).toMatchObject([
      {
        operator: expect.stringContaining("user/local"),
        request: { action: "SetQueueAttributes", attributes: { DelaySeconds: "1" } },
      },
      { request: { action: "PurgeQueue" }, outcome: { httpStatus: 200 } },
      { request: { action: "DeleteQueue" } },
    ]);
  });
});
