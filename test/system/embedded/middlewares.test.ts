/** The mount behind imitations of what middlewares and frameworks do to a request. */
import { once } from "node:events";
import { createServer, type IncomingMessage, type RequestOptions, request, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer, json, text } from "node:stream/consumers";
import { afterAll, expect, it, onTestFinished } from "vitest";
import { embedCairn } from "../../../local/index.ts";

const log: string[] = [];
const cairn = await embedCairn({ execProtocol() {}, closed: false }, { log: (line) => log.push(line) });
afterAll(() => cairn.stop());
const handler = cairn.console<{ headers: object }>("/", { authorize: () => true });

let queues = 0;

/** Begins a call to a queue with one job. The test writes the body, and plays the application. */
async function begin(action: string, bytes?: number, { method = "POST", headers }: RequestOptions = {}) {
  const queue = cairn.queue(`q${queues++}`);
  await queue.declare();
  await queue.send("kept");
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const caller = request(`http://127.0.0.1:${(server.address() as AddressInfo).port}/queues/${queue.name}/${action}`, {
    method,
    headers: { "content-type": "application/json", ...(bytes && { "content-length": bytes }), ...(headers as object) },
  });
  const answered = new Promise<IncomingMessage>((resolve) => caller.on("response", resolve).on("error", () => {}));
  caller.flushHeaders();
  const [incoming, response] = (await once(server, "request")) as [IncomingMessage, ServerResponse];
  const result = async () => {
    const answer = await answered;
    const jobs = await Array.fromAsync(queue.messages());
    return { status: answer.statusCode, headers: answer.headers, text: await text(answer), jobs };
  };
  return { caller, incoming, response, result };
}

/** Returns the request that the handler gets. */
type Middleware = (incoming: IncomingMessage) => Promise<{ headers: object }>;

async function post(middleware: Middleware, action: string, body: string, options?: RequestOptions) {
  const { caller, incoming, response, result } = await begin(action, Buffer.byteLength(body), options);
  caller.end(body);
  await handler(await middleware(incoming), response);
  return result();
}

const parsers = {
  "Express 5": async (incoming) => Object.assign(incoming, { body: await json(incoming) }),
  "Express 4": async (incoming) => Object.assign(incoming, { body: await json(incoming), _body: true }),
  Fastify: async (raw) => ({ raw, headers: raw.headers, body: await json(raw) }),
  async Koa(req) {
    const rawBody = await text(req);
    return { req, headers: req.headers, request: { rawBody, body: JSON.parse(rawBody) } };
  },
} satisfies Record<string, Middleware>;

const withHeader = (value: string): string => `{"messages":[{"body":"über","headers":{"id":${value}}}]}`;
const unchanged = [{ body: "kept" }];

it.each([
  ["the handler", async (incoming: IncomingMessage) => incoming],
  [
    "a parser",
    (incoming: IncomingMessage) => once(incoming, "end").then(() => Object.assign(incoming, { body: {}, _body: true })),
  ],
])("a purge deletes nothing if %s gets only the end of its chunks", async (_, middleware) => {
  const { caller, incoming, response, result } = await begin("purge");
  caller.write('{"sequences":["7"]}');
  await once(incoming, "data");
  // The end comes only when someone waits for it.
  incoming.on("newListener", (event) => event === "end" && caller.end());
  await handler(await middleware(incoming), response);

  expect(await result()).toMatchObject({ status: 500, jobs: unchanged });
  expect(log.at(-1)).toContain("mount the console before the middleware that reads it");
});

it.each<[string, Middleware]>([
  ["decodes it as UTF-8", async (incoming) => incoming.setEncoding("utf8")],
  ["decodes it as Latin-1", async (incoming) => incoming.setEncoding("latin1")],
  ["pauses it", async (incoming) => incoming.pause()],
  ["keeps only its text", async (incoming) => Object.assign(incoming, { rawBody: await text(incoming) })],
  [
    "puts back what it has read",
    async (incoming) => {
      await once(incoming, "readable");
      incoming.unshift(incoming.read(1));
      return incoming;
    },
  ],
])("a body arrives unchanged if a middleware %s", async (_, middleware) => {
  expect((await post(middleware, "messages", withHeader("1"))).jobs).toMatchObject([{}, { body: "über" }]);
});

it("a body that a middleware decodes as ASCII is refused", async () => {
  const result = await post(async (incoming) => incoming.setEncoding("ascii"), "messages", withHeader("1"));
  expect(result).toMatchObject({ status: 500, jobs: unchanged });
});

it.each(Object.entries(parsers))(
  "behind the parser of %s, an integer arrives exactly, or is refused",
  async (_, parser) => {
    for (const id of ["9007199254740991", "6.02e23"]) {
      expect((await post(parser, "messages", withHeader(id))).jobs).toMatchObject([
        {},
        { headers: { id: Number(id) } },
      ]);
    }
    for (const id of ["9007199254740993", "-1000000000000000001", "123456789012345678901234567890", "1e999"]) {
      const refusal = { status: 400, text: expect.stringContaining("a 64-bit float would change"), jobs: unchanged };
      expect(await post(parser, "messages", withHeader(id))).toMatchObject(refusal);
    }
  },
);

it.each([
  ["Express 5", "{}\n"],
  ["Express 5", "{ }\r\n"],
  ["Express 4", "{\n        \n}"],
  ["Fastify", "{\n        \n}"],
  ["Koa", "{\n        \n}"],
] as const)("behind the parser of %s, %j is an empty object", async (framework, body) => {
  expect(await post(parsers[framework], "purge", body)).toMatchObject({ status: 200, jobs: [] });
});

it.each<[string, number, Middleware]>([
  ["Koa's parser", 200, parsers.Koa],
  ["a parser of text", 200, async (incoming) => Object.assign(incoming, { body: await text(incoming) })],
  [
    "a parser that keeps the bytes",
    200,
    async (incoming) => Object.assign(incoming, { body: {}, rawBody: await buffer(incoming) }),
  ],
  ["a parser that keeps only the value", 500, parsers["Express 5"]],
  [
    "a middleware that makes up the text",
    500,
    async (incoming) => Object.assign(await parsers["Express 5"](incoming), { rawBody: "{}" }),
  ],
])("behind %s, {} in chunks gets %i", async (_, status, middleware) => {
  const { caller, incoming, response, result } = await begin("purge");
  caller.end("{}");
  await handler(await middleware(incoming), response);

  expect(await result()).toMatchObject({ status, jobs: status === 200 ? [] : unchanged });
});

it("deep nesting gets its usual refusal behind a parser", async () => {
  const result = await post(parsers["Express 5"], "messages", withHeader("[".repeat(50_000) + "]".repeat(50_000)));
  expect(result).toMatchObject({ status: 400, text: expect.stringContaining("levels deep") });
});

it("the body of a GET is not read", async () => {
  const { caller, incoming, response, result } = await begin("messages", 2, { method: "GET" });
  caller.end("[]");
  await handler(incoming, response);
  expect([incoming.readableDidRead, (await result()).status]).toEqual([false, 200]);
});

it("a call leases no job if its caller has hung up during a middleware", async () => {
  const { caller, incoming, response } = await begin("deliveries");
  caller.end('{"waitSeconds":20}');
  const parsed = await parsers["Express 5"](incoming);
  const queue = cairn.queue(`q${queues - 1}`);
  await queue.purge();
  caller.destroy();
  await once(response, "close");
  const answered = handler(parsed, response);
  await queue.stats();

  await queue.send("for the next caller");
  await answered;
  expect(await queue.stats()).toMatchObject({ available: 1, leased: 0 });
});

it("Fastify sends the answer itself, with the headers of its hooks", async () => {
  const { caller, incoming, response: raw, result } = await begin("purge");
  caller.end();
  const reply = {
    raw,
    code: (statusCode: number): object => Object.assign(raw, { statusCode }) && reply,
    headers: (values: Record<string, string>): object => raw.setHeaders(new Headers(values)) && reply,
    send: (body: Buffer) => raw.setHeader("x-hook", "ran").end(body),
  };
  await handler(incoming, reply);
  expect(await result()).toMatchObject({ status: 200, headers: { "x-hook": "ran", "cache-control": "no-store" } });
});

it("the handler doesn't reject if a hook of the response throws", async () => {
  const { caller, incoming, response } = await begin("purge");
  caller.end();
  await handler(incoming, Object.assign(response, { writeHead: () => expect.unreachable("the hook is broken") }));
  expect([response.destroyed, log.at(-1)]).toEqual([true, expect.stringContaining("the hook is broken")]);
});

it("behind a proxy that replaces the Host header, the refusal names the cure", async () => {
  const result = await post(async (incoming) => incoming, "purge", "{}", {
    headers: { origin: "http://shop.invalid" },
  });
  expect(result).toMatchObject({
    status: 403,
    text: expect.stringContaining("proxy_set_header Host"),
    jobs: unchanged,
  });
});
