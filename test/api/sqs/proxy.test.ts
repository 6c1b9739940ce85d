// tags: not-on-postgres-store
import { request } from "node:http";
import { text } from "node:stream/consumers";
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from "vitest";
import { startProxy } from "../../../cli/proxy/proxy.ts";

const url = "https://127.0.0.1:1";
const key = "key-of-this-proxy";
const signedBy = (id: string) => ({
  authorization: `AWS4-HMAC-SHA256 Credential=${id}/20270108/eu-west-1/sqs/aws4_request`,
});
const calls: Request[] = [];
let respond: (call: Request) => Promise<Response>;

beforeEach(() => {
  calls.length = 0;
  respond = async () => new Response("<ok/>", { headers: { "content-type": "text/xml", "set-cookie": "a=b" } });
  vi.stubEnv("AWS_PROFILE", undefined);
  vi.stubEnv("AWS_ACCESS_KEY_ID", "AKIDPROXY");
  vi.stubEnv("AWS_SECRET_ACCESS_KEY", "secret");
  vi.stubGlobal("fetch", (...given: ConstructorParameters<typeof Request>) => {
    const call = new Request(...given);
    calls.push(call);
    return respond(call);
  });
});

afterEach(() => {
  vi.unstubAllEnvs();
  vi.unstubAllGlobals();
});

async function open() {
  const proxy = await startProxy({ url, region: "eu-west-1", port: 0 }, key);
  onTestFinished(proxy.close);
  const call = (path: string, headers: Record<string, string> = signedBy(key), body?: string) =>
    new Promise<{ status: number | undefined; text: string; headers: object }>((resolve, reject) => {
      request(`${proxy.baseUrl}${path}`, { method: body === undefined ? "GET" : "POST", headers }, async (response) =>
        resolve({ status: response.statusCode, headers: response.headers, text: await text(response) }),
      )
        .on("error", reject)
        .end(body);
    });
  return { ...proxy, call };
}

it("posts to the path of the action's scope, with its own signature", async () => {
  const { call, baseUrl } = await open();
  const own = { ...signedBy(key), "x-amz-security-token": "client", xid: "1.6f.01" };
  const answer = await call("/000000000000/jobs?Action=SendMessage&MessageBody=a%26b", own);
  expect(answer).toMatchObject({ status: 200, text: "<ok/>" });
  expect(answer.headers).not.toHaveProperty("set-cookie");
  await call("/", { ...signedBy(key), "x-amz-target": "AmazonSQS.PurgeQueue" }, "{}");
  expect(calls.map((each) => `${each.method} ${each.url}`)).toEqual([
    `POST ${url}/sqs/send`,
    `POST ${url}/sqs/operate`,
  ]);
  expect(await calls[0]?.text()).toBe("QueueUrl=/000000000000/jobs&Action=SendMessage&MessageBody=a%26b");
  const headers = Object.fromEntries(calls[0]?.headers ?? []);
  expect(headers).toMatchObject({ "cairn-endpoint": baseUrl, xid: "1.6f.01" });
  expect(headers.authorization).toMatch(/Credential=AKIDPROXY\/\d{8}\/eu-west-1\/execute-api\//);
  expect(headers["x-amz-security-token"]).not.toBe("client");
});

it("signs nothing for a program without its key, and takes no key that is easy to guess", async () => {
  const { call } = await open();
  for (const headers of [{}, signedBy(""), signedBy("local"), signedBy(`${key}x`)]) {
    const answer = await call("/", headers, "Action=ListQueues");
    expect(answer).toMatchObject({ status: 403, text: expect.stringContaining("CAIRN_PROXY_KEY") });
  }
  expect(calls).toEqual([]);
  await expect(startProxy({ url, port: 0 }, "local")).rejects.toThrow("16 to 128 characters");
});

it("adds the token instead", async () => {
  vi.stubEnv("CAIRN_TOKEN", "ey.night");
  await (await open()).call("/?Action=ListQueues");
  expect(calls[0]?.headers.get("authorization")).toBe("Bearer ey.night");
});

it("signs nothing for other web pages, or for a link that changes something", async () => {
  const { call } = await open();
  for (const headers of [
    { origin: "https://page.example" },
    { host: "page.example" },
    { "sec-fetch-site": "same-site" },
  ]) {
    expect((await call("/", { ...signedBy(key), ...headers }, "Action=ListQueues")).status).toBe(403);
  }
  expect((await call("/000000000000/jobs?Action=PurgeQueue", {})).status).toBe(403);
  expect(calls).toEqual([]);
});

it.each([
  [403, 403, "AccessDenied"],
  [404, 400, "sqs: true"],
  [413, 400, "InvalidParameterValue"],
  [429, 400, "RequestThrottled"],
  [502, 503, "ServiceUnavailable"],
])("turns the gateway's %i into an error of SQS", async (status, expected, words) => {
  respond = async () => Response.json({ message: "no" }, { status });
  const answer = await (await open()).call("/?Action=ListQueues");
  expect(answer).toMatchObject({ status: expected, text: expect.stringContaining(words) });
});

it("says that the service does not answer, and that a port is in use", async () => {
  respond = () => Promise.reject(new Error("refused"));
  const { call, port } = await open();
  expect(await call("/?Action=ListQueues")).toMatchObject({ status: 503, text: expect.stringContaining(url) });
  await expect(startProxy({ url, port }, key)).rejects.toThrow(`port ${port} is in use: set --port`);
});

it("ends a long poll when its caller hangs up", async () => {
  respond = ({ signal }) => new Promise((_, reject) => signal.addEventListener("abort", reject));
  const poll = request((await open()).baseUrl, { method: "POST", headers: signedBy(key) }).on("error", () => {});
  poll.end("Action=ReceiveMessage");
  await expect.poll(() => calls.length).toBe(1);
  poll.destroy();
  await expect.poll(() => calls[0]?.signal.aborted).toBe(true);
});
