/** The mounted console, without a browser. `packages/embedded.test.ts` has the frameworks. */
import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { afterAll, describe, expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { embedCairn } from "../../../local/index.ts";

/** As much of a PGlite as `embedCairn` looks at. */
const inMemory = () => ({ execProtocol() {}, closed: false });

const log: string[] = [];
const cairn = await embedCairn(inMemory(), { log: (line) => log.push(line) });
afterAll(() => cairn.stop());

const roles: Record<string, unknown> = { admin: true, viewer: "read", truthy: "admin", user: {}, off: false };
const roleIn = (header: string | null | undefined) => {
  if (header === "Bearer broken") throw new Error("the login is broken");
  return roles[header?.replace("Bearer ", "") ?? ""] as boolean;
};

async function listen(prepare = async (_: IncomingMessage): Promise<unknown> => undefined): Promise<string> {
  const authorize = async (request: IncomingMessage) => roleIn(request.headers.authorization);
  const handler = cairn.console("/admin/cairn/", { authorize });
  const server = createServer((request, response) => prepare(request).then(() => handler(request, response)));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const web = cairn.console("/admin/cairn", { authorize: (request) => roleIn(request.headers.get("authorization")) });

const kinds: Record<string, () => Promise<(path: string, init: RequestInit) => Promise<Response>>> = {
  "the web's Request": async () => (path, init) => web(new Request(`http://shop.invalid${path}`, init)),
  "Node's request": () => listen().then((url) => (path, init) => fetch(url + path, init)),
  "a request whose body was parsed": () =>
    listen(async (request) => Object.assign(request, { body: JSON.parse((await text(request)) || "{}") })).then(
      (url) => (path, init) => fetch(url + path, init),
    ),
};

let queues = 0;

describe.each(Object.entries(kinds))("with %s", (_, open) => {
  const setUp = async () => {
    const send = await open();
    const queue = cairn.queue(`q${queues++}`);
    await queue.declare();
    await queue.send("kept");
    const call = (role: string, method: string, path: string, headers = {}, body = "{}") =>
      send(path.startsWith("!") ? path.slice(1) : `/admin/cairn${path}`, {
        method,
        redirect: "manual",
        headers: { authorization: `Bearer ${role}`, "content-type": "application/json", ...headers },
        ...(method === "POST" && { body }),
      });
    const purge = async (role: string, headers = {}) => {
      const { status } = await call(role, "POST", `/queues/${queue.name}/purge`, headers);
      return [status, (await queue.stats()).available];
    };
    return { queue, call, purge };
  };

  it("only true may change a queue, and only read may also look", async () => {
    const { call, purge } = await setUp();
    for (const role of ["none", "truthy", "user", "off"]) {
      for (const path of ["", "/console", "/health", "/queues"])
        expect((await call(role, "GET", path)).status).toBe(403);
      expect(await purge(role)).toEqual([403, 1]);
    }
    for (const path of ["/console", "/console/", "/health", "/metrics", "/queues", "/queues/"]) {
      const { status, headers } = await call("viewer", "GET", path);
      expect([path, status, headers.get("cache-control")]).toEqual([path, 200, "no-store"]);
    }
    const settings = async (role: string) => (await call(role, "GET", "/console/settings.json")).json();
    expect([await settings("viewer"), await settings("admin")]).toMatchObject([
      { isReadOnly: true },
      { isReadOnly: false },
    ]);
    expect([await purge("viewer"), await purge("admin")]).toEqual([
      [403, 1],
      [200, 0],
    ]);
  });

  it("another site's page gets the console's page, and nothing of the API", async () => {
    const { call, purge } = await setUp();
    const foreign = [
      { "sec-fetch-site": "cross-site" },
      { "sec-fetch-site": "same-site" },
      { origin: "http://other.invalid" },
      { origin: "null" },
    ];
    for (const headers of foreign) {
      expect(await purge("admin", headers)).toEqual([403, 1]);
      expect((await call("admin", "GET", "/queues", headers)).status).toBe(403);
      expect((await call("admin", "GET", "/console", headers)).status).toBe(200);
    }
    expect(await purge("admin", { "sec-fetch-site": "same-origin", origin: "https://public.invalid" })).toEqual([
      200, 0,
    ]);
  });

  it("no route of SQS is served", async () => {
    const { call, queue } = await setUp();
    const action = `Action=PurgeQueue&QueueUrl=http://x/000000000000/${queue.name}`;
    for (const path of ["/", "//", "/sqs", "/sqs/", `/000000000000/${queue.name}`, `/sqs/000000000000/${queue.name}`]) {
      for (const method of ["GET", "POST"]) {
        expect((await call("admin", method, `${path}?${action}`)).status).toBeOneOf([302, 404]);
      }
    }
    expect(await queue.stats()).toMatchObject({ available: 1 });
  });

  it("its path leads to the console, and a path outside says what is wrong", async () => {
    const { call } = await setUp();
    const targets = [await call("viewer", "GET", ""), await call("viewer", "GET", "/")];
    expect(targets.map(({ headers }) => headers.get("location"))).toEqual(["./cairn/console", "console"]);
    expect(await (await call("admin", "GET", "!/admin/cairns/queues")).text()).toMatch("give console() the full path");
  });

  it("refuses a body that is too large", async () => {
    const { call, queue } = await setUp();
    const body = JSON.stringify({ messages: [{ body: "x".repeat(11 * 1024 * 1024) }] });
    // Node's server may close the connection first.
    const status = await call("admin", "POST", `/queues/${queue.name}/messages`, {}, body).then(
      ({ status }) => status,
      () => 413,
    );
    expect([status, (await queue.stats()).available]).toEqual([413, 1]);
  });
});

it("a client reaches it with a token that authorize accepts", async () => {
  const remote = new Cairn({ url: `${await listen()}/admin/cairn`, token: "admin" });
  await remote.queue("remote").declare();
  await remote.queue("remote").send("über");
  expect(await Array.fromAsync(cairn.queue("remote").messages())).toMatchObject([{ body: "über" }]);
});

it("a waiting call leases no job after its caller has hung up", async () => {
  const queue = cairn.queue("awaited");
  await queue.declare();
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const caller = new AbortController();
  fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}/queues/awaited/deliveries`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: '{"waitSeconds":20}',
    signal: caller.signal,
  }).catch(() => {});
  const [request, response] = await once(server, "request");
  const answered = cairn.console("/", { authorize: () => true })(request, response);
  await once(request, "end");
  caller.abort();
  await once(response, "close");

  await queue.send("for the next caller");
  await answered;
  expect(await queue.stats()).toMatchObject({ available: 1, leased: 0 });
});

it("an error of authorize admits no one: Node gets 500, and a framework of the web gets the error", async () => {
  const init = { headers: { authorization: "Bearer broken" } };
  expect((await fetch(`${await listen()}/admin/cairn/queues`, init)).status).toBe(500);
  expect(log).toContain("the console has failed: the login is broken");
  await expect(web(new Request("http://shop.invalid/admin/cairn/queues", init))).rejects.toThrow("the login is broken");
});

it.each([
  ["admin", { authorize: () => true }],
  ["/admin", undefined],
  ["/admin", { authorize: true }],
  [{ authorize: () => true }, undefined],
])("console() refuses the arguments %#", (path, options) => {
  expect(() => cairn.console(path as string, options as never)).toThrow('write cairn.console("/admin/cairn", {');
});

it("answers 503 after the stop", async () => {
  const stopped = await embedCairn(inMemory());
  const handler = stopped.console("/", { authorize: () => true });
  const health = async () => (await handler(new Request("http://shop.invalid/health"))).status;
  expect(await health()).toBe(200);
  await stopped.stop();
  expect(await health()).toBe(503);
});
