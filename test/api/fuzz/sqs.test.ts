// tags: nightly
/** Sends valid calls of SQS with some parameters replaced, and some of their text damaged. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { scopeOfAction } from "../../../shared/api/sqs.ts";
import { isXmlText } from "../../../shared/edge/sqs/text.ts";
import { fifo, protocols, useSqs } from "../sqs/support.ts";
import { howLong, seed, timeout } from "./settings.ts";

const s = useSqs();

const odd = fc.oneof(
  fc.jsonValue({ maxDepth: 2 }),
  fc.string({ unit: "binary" }),
  fc.constantFrom(
    undefined,
    "",
    "\0",
    "\uffff",
    "\ud800",
    "__proto__",
    "<&>",
    "a".repeat(5_000),
    -1,
    1e21,
    { refusal: 1 },
    { toString: 1 },
  ),
);
const mostly = (arbitrary: fc.Arbitrary<unknown>): fc.Arbitrary<unknown> => fc.oneof({ arbitrary, weight: 12 }, odd);
const oneOf = (...values: readonly unknown[]) => mostly(fc.constantFrom(...values));
const listOf = (entry: fc.Arbitrary<unknown>) => mostly(fc.array(entry, { minLength: 1, maxLength: 2 }));
const mapOf = (key: fc.Arbitrary<unknown>, value: fc.Arbitrary<unknown>) =>
  mostly(
    fc.dictionary(
      key.filter((one) => typeof one === "string"),
      value,
      { maxKeys: 2 },
    ),
  );

const entry = {
  Id: mostly(fc.uuid()),
  MessageBody: mostly(fc.string({ minLength: 1 })),
  MessageGroupId: oneOf("g", "h"),
  MessageDeduplicationId: oneOf(undefined, undefined, "d"),
  DelaySeconds: oneOf(undefined, 0),
  MessageAttributes: mapOf(
    oneOf("a", "__proto__"),
    mostly(
      fc.record({
        DataType: oneOf("String", "Number.a", "Binary"),
        StringValue: oneOf("1"),
        BinaryValue: oneOf("AA=="),
      }),
    ),
  ),
  ReceiptHandle: oneOf("HANDLE"),
  VisibilityTimeout: oneOf(0, 30),
};

const parameters = fc.record({
  ...entry,
  Entries: listOf(mostly(fc.record(entry))),
  QueueUrl: oneOf("a", "a", "a", "b.fifo", "b.fifo", "a;xid=1.6f.01;session=s;epoch=1"),
  QueueName: oneOf("a", "c"),
  QueueNamePrefix: oneOf("", "a"),
  MaxResults: oneOf(undefined, 1),
  NextToken: oneOf(undefined, "YQ"),
  MaxNumberOfMessages: oneOf(1, 10),
  Attributes: mapOf(
    oneOf("VisibilityTimeout", "RedrivePolicy", "Policy", "KmsMasterKeyId"),
    oneOf("0", "", '{"deadLetterTargetArn":"a"}'),
  ),
  AttributeNames: listOf(oneOf("All", "QueueArn")),
  MessageAttributeNames: listOf(oneOf("All", "a.*")),
  Tags: mapOf(oneOf("a", "refusal"), oneOf("b")),
  TagKeys: listOf(oneOf("a")),
});

function formOf(name: string, value: unknown): [string, string][] {
  if (value === undefined) return [];
  if (typeof value !== "object" || value === null) return [[name, String(value)]];
  const singular = name.replace(/^Entries$/, "SendMessageBatchRequestEntry").replace(/s$/, "");
  if (Array.isArray(value)) return value.flatMap((one, i) => formOf(`${singular}.${i + 1}`, one));
  if (/(Attributes|Tags)$/.test(name)) {
    return formOf(
      name,
      Object.entries(value).map(([key, Value]) => ({ [name === "Tags" ? "Key" : "Name"]: key, Value })),
    );
  }
  return Object.entries(value).flatMap(([field, one]) => formOf(name === "" ? field : `${name}.${field}`, one));
}

const actions = fc.constantFrom(...Object.keys(scopeOfAction));
const damages = fc.oneof({ arbitrary: fc.constant(""), weight: 5 }, fc.constantFrom(...'%&=."{\0'));

test.each(protocols)(
  "every call in the %s protocol succeeds, or gets an error of SQS",
  { timeout },
  async (protocol) => {
    console.log(`fuzz: FUZZ_SEED=${seed}`);
    const createQueues = async (): Promise<void> => {
      await s.sqs.createQueue({ QueueName: "a" });
      await s.sqs.createQueue({ QueueName: "b.fifo", Attributes: fifo });
    };
    await createQueues();
    const succeeded = new Set<string>();
    let handle = "";
    const property = fc.property(actions, parameters, damages, fc.nat(), async (Action, given, damage, place) => {
      const whole =
        protocol === "json" ? JSON.stringify(given) : String(new URLSearchParams(formOf("", { Action, ...given })));
      const at = place % whole.length;
      const response = await fetch(s.url, {
        method: "POST",
        headers: protocol === "json" ? { "x-amz-target": `AmazonSQS.${Action}` } : {},
        body: (whole.slice(0, at) + damage + whole.slice(at)).replaceAll("HANDLE", handle),
      });
      const text = await response.text();
      expect([200, 400], s.lines.at(-1)).toContain(response.status);
      expect(isXmlText(text), text).toBe(true);
      if (!response.ok) return void expect(text).toMatch(protocol === "json" ? /^\{"__type":/ : /<Error><Type>Sender</);
      succeeded.add(Action);
      handle = /ReceiptHandle(?:>|":")([\w-]+)/.exec(text)?.[1] ?? handle;
      if (Action === "DeleteQueue") await createQueues();
    });
    await fc.assert(property, { seed, ...howLong });
    expect(succeeded.size).toBeGreaterThanOrEqual(15);
  },
);
