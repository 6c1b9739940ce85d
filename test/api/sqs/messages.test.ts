import { hash } from "node:crypto";
import type { MessageAttributeValue } from "@aws-sdk/client-sqs";
import { describe, expect, it } from "vitest";
import { BAD, fifo, PREFIX, protocols, refused, sqsQueue, useSqs } from "./support.ts";

const text = (StringValue: string, DataType = "String"): MessageAttributeValue => ({ DataType, StringValue });
const group = { MessageGroupId: "g" };
const MIB = 1024 * 1024;

describe.each(protocols)("in the %s protocol", (protocol) => {
  const s = useSqs(protocol);

  describe("a send", () => {
    it("keeps the text of bodies and attributes", async () => {
      const q = await sqsQueue(s);
      const Body = ` </Body>]]> &amp; &quot; "' \r\n\t+%41 é😀\u0085\u2028 $& `;
      const MessageAttributes = {
        refusal: text(Body),
        n: text("-1.50", "Number.price"),
        b: { DataType: "Binary", BinaryValue: Uint8Array.of(0, 255) },
      };
      const { MessageId, MD5OfMessageAttributes, SequenceNumber } = await q.send(Body, { MessageAttributes });
      expect(await q.next()).toMatchObject({ MessageId, Body, MessageAttributes, MD5OfMessageAttributes });
      expect(SequenceNumber).toBeUndefined();
    });

    it("needs a body, and in a FIFO queue a group", async () => {
      await refused((await sqsQueue(s)).send(""), "MissingParameter");
      await refused((await sqsQueue(s, fifo)).send("a"), "MissingParameter");
    });

    it("refuses characters that XML forbids", async () => {
      const q = await sqsQueue(s);
      for (const body of ["\0", "a\u001f", "\ufffe", "\uffff"]) await refused(q.send(body), "InvalidMessageContents");
    });

    it("counts the bytes of the body and of names, types and values", async () => {
      const q = await sqsQueue(s, { MaximumMessageSize: "1024" });
      await q.send("é".repeat(508), { MessageAttributes: { k: text("v") } });
      await refused(q.send("é".repeat(508), { MessageAttributes: { k: text("vv") } }), BAD);
      await refused((await sqsQueue(s)).send("a".repeat(MIB + 1)), BAD);
    });

    it("refuses invalid attributes", async () => {
      const q = await sqsQueue(s);
      for (const a of [
        text(""),
        text("\0"),
        text("a", "Text"),
        text("a", "Number"),
        text("a", "Binary"),
        text("a".repeat(16_384)),
      ]) {
        await refused(q.send("a", { MessageAttributes: { a } }), BAD);
      }
      for (const name of ["aws.sqs", "Amazon.a", ".a", "a..b", "a b", "\uffff"]) {
        await refused(q.send("a", { MessageAttributes: { [name]: text("a") } }), BAD);
      }
    });

    it("has the queue's delay, unless it has its own", async () => {
      const q = await sqsQueue(s, { DelaySeconds: "600" });
      await q.send("late");
      await q.send("now", { DelaySeconds: 0 });
      expect(await q.bodies()).toEqual(["now"]);
      await s.advanceTime(600);
      expect(await q.bodies()).toEqual(["late", "now"]);
    });

    it("may name a group in a standard queue, which locks nothing", async () => {
      const q = await sqsQueue(s);
      for (const body of ["a", "b"]) await q.send(body, group);
      expect([await q.next(), await q.next()]).toMatchObject([{ Attributes: group }, { Attributes: group }]);
    });
  });

  describe("a FIFO queue", () => {
    it("needs ids of 1 to 128 visible ASCII characters", async () => {
      const q = await sqsQueue(s, fifo);
      await q.send("a", { MessageGroupId: "!".repeat(128), MessageDeduplicationId: "~".repeat(128) });
      for (const id of ["", "a b", "é", "a".repeat(129)]) {
        await refused(q.send("a", { MessageGroupId: id }), BAD);
        await refused(q.send("a", { ...group, MessageDeduplicationId: id }), BAD);
      }
    });

    it("needs a deduplication id, and has only the queue's delay", async () => {
      await refused((await sqsQueue(s, { FifoQueue: "true" })).send("a", group), BAD);
      const q = await sqsQueue(s, { ...fifo, DelaySeconds: "600" });
      await refused(q.send("a", { ...group, DelaySeconds: 1 }), BAD);
      await q.send("a", { ...group, DelaySeconds: 0 });
      expect(await q.counts()).toEqual([0, 0, 1]);
    });

    it("numbers its messages, and delivers those of a group one after the other", async () => {
      const q = await sqsQueue(s, fifo);
      const [{ SequenceNumber }, b] = [await q.send("a", group), await q.send("b", group)];
      expect(Number(b.SequenceNumber)).toBeGreaterThan(Number(SequenceNumber));
      const first = await q.next();
      expect(first.Attributes).toMatchObject({ ...group, SequenceNumber, MessageDeduplicationId: hash("sha256", "a") });
      expect(await q.bodies()).toEqual([]);
      await q.hide(first, 0);
      await q.remove(await q.next());
      expect(await q.bodies()).toEqual(["b"]);
    });

    it("drops a duplicate for 5 minutes, also after a delete", async () => {
      const q = await sqsQueue(s, fifo);
      const { MessageId } = await q.send("a", group);
      await q.remove(await q.next());
      await s.advanceTime(240);
      expect(await q.send("a", { MessageGroupId: "other" })).toMatchObject({ MessageId });
      expect(await q.bodies()).toEqual([]);
      await s.advanceTime(60);
      await q.send("a", group);
      expect(await q.bodies()).toEqual(["a"]);
    });

    it("can deduplicate in each group", async () => {
      const q = await sqsQueue(s, { ...fifo, DeduplicationScope: "messageGroup" });
      for (const MessageGroupId of ["g", "h", "g"]) await q.send("a", { MessageGroupId });
      expect(await q.counts()).toEqual([2, 0, 0]);
    });
  });

  describe("a receive", () => {
    it("takes 1 to 10 messages, and waits 0 to 20 s", async () => {
      const q = await sqsQueue(s, { ReceiveMessageWaitTimeSeconds: "20" });
      for (const MaxNumberOfMessages of [0, 11]) await refused(q.receive({ MaxNumberOfMessages }), BAD);
      for (const WaitTimeSeconds of [-1, 21]) await refused(q.receive({ WaitTimeSeconds }), BAD);
      const waiting = q.bodies();
      expect(await q.receive({ WaitTimeSeconds: 0 })).toEqual([]);
      await q.send("a");
      expect(await waiting).toEqual(["a"]);
    });

    it("returns the message attributes that it asks for, with their checksum", async () => {
      const q = await sqsQueue(s, { VisibilityTimeout: "0" });
      await q.send("a", {
        MessageAttributes: { x: text("1", "Number"), abc: { DataType: "Binary", BinaryValue: Uint8Array.of(7) } },
      });
      const namesFor = async (...MessageAttributeNames: string[]) =>
        Object.keys((await q.next({ MessageAttributeNames })).MessageAttributes ?? {});
      for (const all of ["All", "*", ".*"]) expect(await namesFor(all)).toEqual(["x", "abc"]);
      expect([await namesFor(), await namesFor("ab.*"), await namesFor("ab", "x")]).toEqual([[], ["abc"], ["x"]]);
      const [abc, x] = [
        "\0\0\0\x03abc\0\0\0\x06Binary\x02\0\0\0\x01\x07",
        "\0\0\0\x01x\0\0\0\x06Number\x01\0\0\0\x011",
      ];
      expect((await q.next()).MD5OfMessageAttributes).toBe(hash("md5", abc + x));
      expect((await q.next({ MessageAttributeNames: ["x"] })).MD5OfMessageAttributes).toBe(hash("md5", x));
    });

    it("returns the system attributes that it asks for", async () => {
      const q = await sqsQueue(s, { VisibilityTimeout: "0" });
      await q.send("a", { MessageSystemAttributes: { AWSTraceHeader: text("Root=1-a") } });
      const ms = expect.stringMatching(/^\d{13}$/);
      expect((await q.next()).Attributes).toEqual({
        SenderId: "000000000000",
        ApproximateReceiveCount: "1",
        SentTimestamp: ms,
        ApproximateFirstReceiveTimestamp: ms,
        AWSTraceHeader: "Root=1-a",
      });
      expect((await q.next({ AttributeNames: [] })).Attributes).toBeUndefined();
      const { Attributes } = await q.next({
        AttributeNames: [],
        MessageSystemAttributeNames: ["ApproximateReceiveCount"],
      });
      expect(Attributes).toEqual({ ApproximateReceiveCount: "3" });
    });
  });

  describe("a receipt handle", () => {
    const received = async (attributes: Record<string, string> = {}) => {
      const q = await sqsQueue(s, attributes);
      await q.send("a", group);
      return [q, await q.next()] as const;
    };

    it("is invalid if it is malformed, or of another queue", async () => {
      const [[q], [, other]] = [await received(), await received()];
      for (const wrong of [{ ReceiptHandle: "nonsense" }, other]) {
        await refused(q.remove(wrong), "ReceiptHandleIsInvalid");
        await refused(q.hide(wrong, 0), "ReceiptHandleIsInvalid");
      }
    });

    it.each([{}, fifo])("deletes twice, and then changes no visibility: %j", async (attributes) => {
      const [q, message] = await received(attributes);
      await q.remove(message);
      await q.remove(message);
      expect(await q.counts()).toEqual([0, 0, 0]);
      await refused(q.hide(message, 10), BAD);
    });

    it("deletes after the timeout, but not in a FIFO queue", async () => {
      const [[standard, a], [ordered, b]] = [await received(), await received(fifo)];
      await s.advanceTime(31);
      await standard.remove(a);
      await refused(ordered.remove(b), BAD);
      expect([await standard.bodies(), await ordered.bodies()]).toEqual([[], ["a"]]);
    });

    it.each([{}, fifo])(
      "changes the visibility from now, also to less and after the timeout: %j",
      async (attributes) => {
        const [q, message] = await received(attributes);
        await q.hide(message, 1_000);
        await s.advanceTime(500);
        await q.hide(message, 100);
        expect(await q.bodies()).toEqual([]);
        await s.advanceTime(100);
        expect(await q.counts()).toEqual([1, 0, 0]);
        await q.hide(message, 100);
        expect(await q.bodies()).toEqual([]);
        await q.hide(message, 0);
        expect(await q.bodies()).toEqual(["a"]);
      },
    );

    it("changes nothing once the message was received again", async () => {
      const [q, old] = await received({ VisibilityTimeout: "0" });
      await q.next({ VisibilityTimeout: 600 });
      await q.hide(old, 0);
      await q.remove(old);
      expect(await q.counts()).toEqual([0, 1, 0]);
    });
  });

  describe("a batch", () => {
    const entries = (...bodies: string[]) => bodies.map((MessageBody, i) => ({ Id: `e${i}`, MessageBody }));

    it("sends in order, hides and deletes", async () => {
      const { QueueUrl, receive, counts } = await sqsQueue(s);
      const sent = await s.sqs.sendMessageBatch({ QueueUrl, Entries: entries(..."0123456789") });
      const messages = await receive();
      expect(messages.map(({ Body }) => Body).join("")).toBe("0123456789");
      expect(sent.Successful).toMatchObject(messages.map(({ MessageId }, i) => ({ Id: `e${i}`, MessageId })));
      const Entries = messages.map(({ ReceiptHandle }, i) => ({
        Id: `e${i}`,
        ReceiptHandle: i === 0 ? "x" : ReceiptHandle,
        VisibilityTimeout: (i % 2) * 600,
      }));
      const result = {
        Failed: [{ Id: "e0", Code: "ReceiptHandleIsInvalid" }],
        Successful: Entries.slice(1).map(({ Id }) => ({ Id })),
      };
      expect(await s.sqs.changeMessageVisibilityBatch({ QueueUrl, Entries })).toMatchObject(result);
      expect(await counts()).toEqual([4, 6, 0]);
      expect(await s.sqs.deleteMessageBatch({ QueueUrl, Entries })).toMatchObject(result);
      expect(await counts()).toEqual([0, 1, 0]);
    });

    it.each([
      ["EmptyBatchRequest", []],
      ["TooManyEntriesInBatchRequest", entries(..."0123456789a")],
      ["BatchRequestTooLong", entries("a".repeat(MIB), "a")],
      ["InvalidBatchEntryId", [{ Id: "a.b", MessageBody: "a" }]],
      ["InvalidBatchEntryId", [{ Id: "a".repeat(81), MessageBody: "a" }]],
      ["BatchEntryIdsNotDistinct", [...entries("a"), ...entries("b")]],
    ])("is refused with %s", async (code, Entries) => {
      const { QueueUrl, bodies } = await sqsQueue(s);
      await refused(s.sqs.sendMessageBatch({ QueueUrl, Entries }), PREFIX + code);
      expect(await bodies()).toEqual([]);
    });

    it("fails only the entries that are too large or have forbidden characters", async () => {
      const { QueueUrl, bodies } = await sqsQueue(s, { MaximumMessageSize: "1024" });
      expect(
        await s.sqs.sendMessageBatch({ QueueUrl, Entries: entries("a".repeat(1025), "good", "\0") }),
      ).toMatchObject({
        Successful: [{ Id: "e1" }],
        Failed: [
          { Id: "e0", Code: BAD, SenderFault: true },
          { Id: "e2", Code: "InvalidMessageContents", SenderFault: true },
        ],
      });
      expect(await bodies()).toEqual(["good"]);
    });

    it("fails as a whole if an id of a FIFO queue is missing", async () => {
      const { QueueUrl, bodies } = await sqsQueue(s, { FifoQueue: "true" });
      const good = { Id: "a", MessageBody: "a", ...group, MessageDeduplicationId: "a" };
      for (const id of ["MessageGroupId", "MessageDeduplicationId"]) {
        await refused(
          s.sqs.sendMessageBatch({ QueueUrl, Entries: [good, { ...good, Id: "b", [id]: undefined }] }),
          BAD,
        );
      }
      expect(await bodies()).toEqual([]);
    });
  });
});
