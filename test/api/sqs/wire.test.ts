// tags: not-on-postgres-store
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { startProxy } from "../../../cli/proxy/proxy.ts";
import { scopeOfAction } from "../../../shared/api/sqs.ts";
import { BAD, protocols, proxyKey, refused, sqsClient, sqsQueue, useSqs } from "./support.ts";

const s = useSqs();

async function call(url: string, body?: string, headers: Record<string, string> = {}) {
  const response = await fetch(url, { headers, ...(body !== undefined && { method: "POST", body }) });
  return {
    status: response.status,
    error: response.headers.get("x-amzn-query-error")?.replace(";Sender", ""),
    text: await response.text(),
  };
}

const json = (action: string, body: string, url = s.url, headers: object = {}) =>
  call(url, body, { "content-type": "application/x-amz-json-1.0", "x-amz-target": `AmazonSQS.${action}`, ...headers });

describe("the query protocol", () => {
  it("takes the queue from the path, unless QueueUrl names one", async () => {
    const [a, b] = [await sqsQueue(s), await sqsQueue(s)];
    await call(a.QueueUrl, "Action=SendMessage&MessageBody=a+%0D%3C");
    await call(a.QueueUrl, `Action=SendMessage&MessageBody=b&QueueUrl=${b.name}`);
    const { text } = await call(a.QueueUrl, "Action=ReceiveMessage&AttributeName=All");
    expect(text).toMatch(
      /<ReceiveMessageResult><Message>.*<Body>a &#xD;&lt;<\/Body><Attribute>.*<ResponseMetadata><RequestId>/,
    );
    expect(await b.bodies()).toEqual(["b"]);
    for (const action of ["ListQueues", "CreateQueue"])
      expect((await call(a.QueueUrl, `Action=${action}`)).error).toBe("InvalidAction");
  });

  it("answers in JSON if the caller accepts nothing else, also through the proxy", async () => {
    const proxy = await startProxy({ url: s.url, port: 0 }, proxyKey);
    onTestFinished(proxy.close);
    for (const url of [s.url, proxy.baseUrl]) {
      const q = await sqsQueue(s);
      const headers = { accept: "application/json", authorization: `AWS4-HMAC-SHA256 Credential=${proxyKey}/` };
      const ask = async (form: string, QueueUrl = q.QueueUrl) =>
        JSON.parse((await call(url, `${form}&QueueUrl=${QueueUrl}`, headers)).text);
      const receive = async () =>
        (await ask("Action=ReceiveMessage&AttributeName=ApproximateReceiveCount")).ReceiveMessageResponse;

      expect(await receive()).toEqual({
        ReceiveMessageResult: { messages: null },
        ResponseMetadata: { RequestId: expect.any(String) },
      });
      await ask("Action=SendMessage&MessageBody=%3Ca%3E");
      expect((await receive()).ReceiveMessageResult.messages).toMatchObject([
        { Body: "<a>", Attributes: [{ Name: "ApproximateReceiveCount", Value: "1" }] },
      ]);
      expect(await ask("Action=ReceiveMessage", "missing")).toMatchObject({
        Error: { Code: "AWS.SimpleQueueService.NonExistentQueue", Type: "Sender" },
      });
      expect((await call(url, "Action=ListQueues", { accept: "application/json, */*" })).text).toMatch(/^<\?xml/);
    }
  });

  it("begins the common errors with the texts that clients match", async () => {
    const q = await sqsQueue(s);
    const name = `${q.name}.fifo`;
    const messageOf = async (action: string, body: object) =>
      JSON.parse((await json(action, JSON.stringify({ QueueUrl: q.QueueUrl, ...body }))).text).message;
    const receive = async (QueueUrl: string) =>
      JSON.parse(
        (await json("ReceiveMessage", JSON.stringify({ QueueUrl, VisibilityTimeout: 0, WaitTimeSeconds: 20 }))).text,
      ).Messages[0].ReceiptHandle;
    await messageOf("CreateQueue", { QueueName: name, Attributes: { FifoQueue: "true", MaximumMessageSize: "1024" } });
    const fifo = { QueueUrl: name, MessageBody: "a", MessageGroupId: "g" };
    for (const body of [{ MessageBody: "a" }, { ...fifo, MessageDeduplicationId: "1" }])
      await messageOf("SendMessage", body);
    const [deleted, old] = [await receive(q.QueueUrl), await receive(name), await receive(name)];
    await messageOf("DeleteMessage", { ReceiptHandle: deleted });

    for (const [action, body, text] of [
      ["GetQueueUrl", { QueueName: "missing" }, "The specified queue does not exist. (queue"],
      [
        "CreateQueue",
        { QueueName: q.name, Attributes: { DelaySeconds: "7" } },
        "a different value for attribute DelaySeconds",
      ],
      ["SendMessage", { ...fifo, MessageGroupId: undefined }, "must contain the parameter MessageGroupId"],
      ["SendMessage", fifo, "should either have ContentBasedDeduplication enabled"],
      [
        "SendMessage",
        { ...fifo, MessageDeduplicationId: "2", MessageBody: "a".repeat(1_025) },
        "must be shorter than 1024 bytes",
      ],
      ["DeleteMessage", { ReceiptHandle: "x" }, 'The input receipt handle "x" is not a valid'],
      ["DeleteMessage", { QueueUrl: name, ReceiptHandle: old }, "is invalid. Reason: The receipt handle has expired."],
      [
        "ChangeMessageVisibility",
        { ReceiptHandle: deleted, VisibilityTimeout: 5 },
        "is not available for visibility timeout change",
      ],
    ] as const) {
      expect(await messageOf(action, body)).toContain(text);
    }
  });

  it("sorts entries by their numbers", async () => {
    const q = await sqsQueue(s);
    const entries = [10, 1, 2].flatMap((n) =>
      ["Id", "MessageBody"].map((name) => `SendMessageBatchRequestEntry.${n}.${name}=${n}`),
    );
    await call(q.QueueUrl, `Action=SendMessageBatch&${entries.join("&")}`);
    expect(await q.bodies()).toEqual(["1", "2", "10"]);
  });

  it("changes nothing for a link or another web page", async () => {
    const q = await sqsQueue(s);
    const send = `${q.QueueUrl}?Action=SendMessage&MessageBody=`;
    expect((await call(`${s.url}/?Action=ListQueues`)).text).toContain(q.QueueUrl);
    expect(await call(`${send}link`)).toMatchObject({ status: 403, error: "AccessDenied" });
    expect((await call(`${send}page`, "", { origin: "https://page.example" })).status).toBe(403);
    await call(`${send}client`, undefined, { authorization: "any" });
    expect(await q.bodies()).toEqual(["client"]);
  });
});

it("the JSON protocol leaves out what is empty, and has types of its own for errors", async () => {
  const queue = `"QueueUrl":"${(await sqsQueue(s)).name}"`;
  for (const action of ["ReceiveMessage", "ListQueueTags", "GetQueueAttributes"])
    expect((await json(action, `{${queue}}`)).text).toBe("{}");
  expect((await json("SendMessage", `{${queue}}`)).text).toContain(
    '"__type":"com.amazonaws.sqs#MissingRequiredParameterException"',
  );
  expect((await json("SendMessage", "[")).text).toContain(
    '"__type":"com.amazonaws.sqs#InvalidParameterValueException"',
  );
});

it("keeps an attribute of any name, and the trace of the request", async () => {
  const queue = `"QueueUrl":"${(await sqsQueue(s)).name}"`;
  const attributes = '"MessageAttributes":{"__proto__":{"StringValue":"1","DataType":"Number"}}';
  await json("SendMessage", `{${queue},"MessageBody":"a","DelaySeconds":null,${attributes}}`, s.url, {
    "x-amzn-trace-id": "Root=1-b",
  });
  const { text } = await json("ReceiveMessage", `{${queue},"MessageAttributeNames":["All"],"AttributeNames":["All"]}`);
  expect(text).toContain(attributes);
  expect(text).toContain('"AWSTraceHeader":"Root=1-b"');
});

it("answers unknown actions, and broken or oversized requests, with errors of SQS", async () => {
  const q = await sqsQueue(s);
  const send = (rest: string) => call(q.QueueUrl, `Action=SendMessage&MessageBody=${rest}`);
  const sendJson = (rest: string) => json("SendMessage", `{"QueueUrl":"${q.name}","MessageBody":${rest}}`);
  const answers = {
    InvalidAction: [await json("toString", "{}"), await call(s.url, "Action=Fly"), await call(s.url, "")],
    InvalidMessageContents: [await send("%FF"), await sendJson('"\\ud800"')],
    [BAD]: [
      await send("a".repeat(7_000_000)),
      await sendJson(`"${"a".repeat(11_000_000)}"`),
      await send("&a".repeat(100_000)),
      await sendJson("[".repeat(100_000) + "]".repeat(100_000)),
    ],
  };
  for (const [error, own] of Object.entries(answers))
    expect(own).toMatchObject(own.map(() => ({ status: 400, error })));
  expect(await q.bodies()).toEqual([]);
});

it("returns fewer messages if their escapes would exceed Lambda's limit, and counts no receive of the others", async () => {
  const q = await sqsQueue(s);
  for (const character of '&&"') await q.send(character.repeat(1024 * 1024));
  for (const escaped of ["&amp;", "&amp;", '"']) {
    const { text } = await call(q.QueueUrl, "Action=ReceiveMessage&MaxNumberOfMessages=10&AttributeName.1=All");
    expect(text.includes(`<Body>${escaped.repeat(1024 * 1024)}</Body>`)).toBe(true);
    expect(text.match(/(?<=ApproximateReceiveCount<\/Name><Value>)\d/g)).toEqual(["1"]);
  }
});

describe("the path of a scope", () => {
  it.each([
    ["read", /^$/],
    ["send", /^Send/],
    ["receive", /^(Receive|Delete|Change)Message/],
    ["manage", /^(Create|Set|Tag|Untag|Delete)Queue/],
    ["operate", /^Purge/],
  ])("/sqs/%s allows its own actions, and those that read", async (scope, own) => {
    for (const action of Object.keys(scopeOfAction)) {
      const { status } = await json(
        action,
        `{"QueueUrl":"${s.url}/sqs/operate/000000000000/none"}`,
        `${s.url}/sqs/${scope}`,
      );
      expect(status !== 403, action).toBe(own.test(action) || /^(Get|List)/.test(action));
    }
  });

  it.each(protocols)("is the endpoint of a client in the %s protocol, and of its queue URLs", async (protocol) => {
    const q = await sqsQueue(s);
    const producer = sqsClient(`${s.url}/sqs/send`, protocol, { signingName: "execute-api" });
    const sending = vi.spyOn(producer.config.requestHandler, "handle");
    const { QueueUrl } = await producer.getQueueUrl({ QueueName: q.name });
    expect(QueueUrl).toBe(`${s.url}/sqs/send/000000000000/${q.name}`);
    expect(sending.mock.calls[0]?.[0].headers.authorization).toContain("/eu-west-1/execute-api/aws4_request");
    await producer.sendMessage({ QueueUrl, MessageBody: "a" });
    await refused(producer.purgeQueue({ QueueUrl }), "AccessDenied", 403);
    await refused(
      sqsClient(`${s.url}/sqs/operate/POST/queues/x/messages`, protocol).purgeQueue({ QueueUrl }),
      "AccessDenied",
      403,
    );
    expect(await q.bodies()).toEqual(["a"]);
  });

  it.each(protocols)("is chosen by cairn proxy in the %s protocol", async (protocol) => {
    const proxy = await startProxy({ url: s.url, port: 0 }, proxyKey);
    onTestFinished(proxy.close);
    const q = await sqsQueue({ sqs: sqsClient(proxy.baseUrl, protocol) });
    expect(q.QueueUrl).toBe(`${proxy.baseUrl}/000000000000/${q.name}`);
    await q.send(s.url);
    expect(await q.bodies()).toEqual([s.url]);
    await refused(q.send(""), "MissingParameter");
  });
});
