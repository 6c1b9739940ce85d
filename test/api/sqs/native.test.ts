/** SQS clients and native ones on one queue, and in one transaction. */
import { describe, expect, it } from "vitest";
import { unique } from "../../support/names.ts";
import { startBranch } from "./branch.ts";
import { BAD, fifo, native, protocols, refused, sqsQueue, useSqs } from "./support.ts";

describe.each(protocols)("with native calls, in the %s protocol", (protocol) => {
  const s = useSqs(protocol);

  it("attributes are headers, and only JSON objects and arrays are marked as JSON", async () => {
    const q = await sqsQueue(s);
    const { MessageId } = await q.send('{"a":1}', {
      MessageAttributes: { a: { DataType: "String", StringValue: "b" } },
    });
    for (const body of [" [1]", "1", "{a"]) await q.send(body);
    const { deliveries } = await native<{ deliveries: { contentType?: string }[] }>(
      s.url,
      `POST /queues/${q.name}/deliveries`,
      { maxMessages: 10 },
    );
    expect(deliveries[0]).toEqual(expect.objectContaining({ messageId: MessageId, headers: { a: "b" } }));
    expect(deliveries.map(({ contentType }) => contentType)).toEqual([
      "application/json",
      "application/json",
      undefined,
      undefined,
    ]);
  });

  it("a forwarded attribute makes no final job of a cohort, and passes the client's check of the digest", async () => {
    const q = await sqsQueue(s);
    const own = { DataType: "String", StringValue: "b" };
    await q.send("a", { MessageAttributes: { own, "cairn-cohort": { ...own, StringValue: '{"total":1,"done":1}' } } });
    expect((await q.next()).MessageAttributes).toEqual({ own });
  });

  it("any native message can be received, without the queue's delay", async () => {
    const q = await sqsQueue(s, { DelaySeconds: "600" });
    const headers = { n: 1.5, b: true, empty: "", "a b": "c", control: "\0", "aws.sqs": '{"types":7}' };
    const messages = [{ body: "a", headers, group: "\0" }, { body: "\0" }, { body: "/w==", bodyEncoding: "base64" }];
    await native(s.url, `POST /queues/${q.name}/messages`, { messages });
    const { MessageId, MessageAttributes, Attributes } = await q.next({ VisibilityTimeout: 0 });
    expect(MessageId).toMatch(/^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/);
    expect(Attributes).not.toHaveProperty("MessageGroupId");
    expect(MessageAttributes).toEqual({
      n: { DataType: "Number", StringValue: "1.5" },
      b: { DataType: "String", StringValue: "true" },
    });
    expect(await q.next()).toMatchObject({ MessageId });
    for (const Body of ["AA==", "/w=="]) {
      expect(await q.next()).toMatchObject({
        Body,
        MessageAttributes: { "cairn.bodyEncoding": { StringValue: "base64" } },
      });
    }
  });

  it("settings are shared, and a native change keeps the attributes", async () => {
    const q = await sqsQueue(s, { DelaySeconds: "5" });
    await native(s.url, `PUT /queues/${q.name}`, { retentionSeconds: 345_600 });
    await native(s.url, `PATCH /queues/${q.name}`, { leaseSeconds: 7, retentionSeconds: null, partitions: 2 });
    expect(await q.attributes()).toMatchObject({
      DelaySeconds: "5",
      VisibilityTimeout: "7",
      MessageRetentionPeriod: "1209600",
    });
  });

  it("a full queue is OverLimit", async () => {
    const message = { QueueUrl: unique("full"), MessageBody: "a" };
    await native(s.url, `PUT /queues/${message.QueueUrl}`, { maxMessages: 1 });
    await s.sqs.sendMessage(message);
    await refused(s.sqs.sendMessage(message), "OverLimit");
  });

  it.each([
    ["commit", "new"],
    ["rollback", "old"],
  ])("a send and a delete in a branch follow its %s, whatever is purged", async (outcome, left) => {
    const q = await sqsQueue(s, fifo);
    await q.send("old", { MessageGroupId: "g" });
    const { suffix, verb } = await startBranch(s.url);
    const QueueUrl = q.QueueUrl + suffix;
    const message = await q.next({ QueueUrl });
    await s.sqs.deleteMessage({ QueueUrl, ReceiptHandle: message.ReceiptHandle });
    expect((await q.send("new", { QueueUrl, MessageGroupId: "h" })).SequenceNumber).toBeUndefined();
    await verb("end");
    await verb("prepare");
    await q.remove(message);
    await s.sqs.purgeQueue({ QueueUrl });
    expect(await q.counts()).toEqual([0, 1, 0]);
    await verb(outcome);
    expect(await q.bodies()).toEqual([left]);
  });

  it("a call that can't join its branch does not run outside of it", async () => {
    const q = await sqsQueue(s);
    await q.send("old");
    const { ReceiptHandle } = await q.next({ VisibilityTimeout: 0 });
    const [{ suffix }, ended, fenced] = [await startBranch(s.url), await startBranch(s.url), await startBranch(s.url)];
    await ended.verb("end");
    await native(s.url, `PUT /sessions/${fenced.headers.session}`);
    await refused(s.sqs.deleteMessage({ QueueUrl: q.QueueUrl + suffix, ReceiptHandle }), BAD);
    const unknown = [suffix.replace("xid=1", "xid=2"), suffix.replace("session=", "session=x")];
    for (const wrong of [
      ";",
      ";xid=1.6f.01",
      `${suffix};epoch=9`,
      `${suffix}/${q.name}`,
      ended.suffix,
      fenced.suffix,
      ...unknown,
    ]) {
      await refused(q.send("new", { QueueUrl: q.QueueUrl + wrong }), BAD);
      await refused(s.sqs.deleteMessage({ QueueUrl: q.QueueUrl + wrong, ReceiptHandle }), BAD);
    }
    expect(await q.bodies()).toEqual(["old"]);
  });

  it("a branch whose delete has come too late can't commit its send", async () => {
    const q = await sqsQueue(s);
    await q.send("old");
    const { ReceiptHandle } = await q.next({ VisibilityTimeout: 0 });
    const { suffix, verb } = await startBranch(s.url);
    const QueueUrl = q.QueueUrl + suffix;
    await q.send("new", { QueueUrl });
    await refused(s.sqs.deleteMessage({ QueueUrl, ReceiptHandle }), BAD);
    expect(await verb("end")).toMatchObject({ xa: "XA_RBROLLBACK" });
    expect(await q.bodies()).toEqual(["old"]);
  });

  it("headers name a branch too, in which a retry of the SDK sends once", async () => {
    const q = await sqsQueue(s);
    const [branch, other] = [await startBranch(s.url), await startBranch(s.url)];
    const send = async (QueueUrl: string, headers: object) => {
      const fields = { Action: "SendMessage", QueueUrl, MessageBody: "a" };
      const response = await fetch(s.url, {
        method: "POST",
        headers: {
          ...headers,
          "amz-sdk-invocation-id": q.name,
          ...(protocol === "json" && { "x-amz-target": "AmazonSQS.SendMessage" }),
        },
        body: protocol === "json" ? JSON.stringify(fields) : new URLSearchParams(fields),
      });
      return response.status;
    };
    expect([await send(q.name + other.suffix, branch.headers), await send(q.name, { xid: branch.xid })]).toEqual([
      400, 400,
    ]);
    expect([await send(q.name, branch.headers), await send(q.name, branch.headers)]).toEqual([200, 200]);
    expect(await q.bodies()).toEqual([]);
    for (const name of ["end", "prepare", "commit"]) await branch.verb(name);
    expect(await q.bodies()).toEqual(["a"]);
  });
});
