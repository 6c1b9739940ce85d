// tags: slow needs-time not-on-postgres-store
import { writeFileSync } from "node:fs";
import { expect, onTestFinished, test, vi } from "vitest";
import { startProxy } from "../../../cli/proxy/proxy.ts";
import { Cairn } from "../../../client/src/index.ts";
import { allScopes } from "../../../local/access/token-file.ts";
import { type StartCairnOptions, startCairn } from "../../../local/index.ts";
import { localRoutes } from "../../../local/service.ts";
import { routes } from "../../../shared/api/routes.ts";
import { localSqsRoutes, scopeOfAction, sqsFunction, sqsRoutes } from "../../../shared/api/sqs.ts";
import { isFull } from "../../support/suite/size.ts";
import { bearer, SECRET, tokenFileWith, tokenOf } from "../../support/token-file.ts";
import { proxyKey, sqsClient } from "../sqs/support.ts";

/** It has a token for each scope alone, and `root` and `nameless` for all. */
async function guarded(options: StartCairnOptions = {}) {
  const tokenFile = tokenFileWith(
    `${tokenOf("root")} name=root`,
    tokenOf("nameless"),
    ...allScopes.map((scope) => `${tokenOf(scope)} name=only-${scope} scopes=${scope}`),
  );
  const lines: string[] = [];
  const service = await startCairn({ ...options, tokenFile, log: (line) => lines.push(line) });
  onTestFinished(() => service.stop());
  const call = async (method: string, path: string, headers: Record<string, string> = {}, body?: string) => {
    const response = await fetch(service.url + path, { method, headers, body: body ?? null, redirect: "manual" });
    const text = await response.text();
    expect(text).not.toContain(SECRET);
    return { status: response.status, text, headers: response.headers };
  };
  return { ...service, tokenFile, lines, call, root: new Cairn({ url: service.url, token: tokenOf("root") }) };
}

const strangers: readonly Record<string, string>[] = [
  {},
  bearer("wrong"),
  { authorization: `Bearer ${tokenOf("root").slice(0, -1)}` },
  { authorization: `Bearer ${tokenOf("root")}0` },
  { authorization: tokenOf("root") },
  { authorization: "Bearer " },
];

test("each route needs a token with one of its scopes, except /health", async () => {
  const { call, lines } = await guarded();
  const native = localRoutes.filter(({ lambda }) => lambda !== sqsFunction.lambda);
  expect(native.map(({ path }) => path)).toEqual([
    ...routes.map(({ path }) => path),
    "/metrics",
    "/waits/end",
    "/store/empty",
  ]);
  expect(localRoutes.filter(({ scopes }) => scopes === "public").map(({ path }) => path)).toEqual(["/health"]);
  for (const { method, path: pattern, scopes } of native) {
    if (scopes === "public") continue;
    const path = pattern.replace("{xid}", "1.6f.01").replaceAll(/\{\w+\}/g, "name");
    for (const headers of strangers) {
      const refused = await call(method, path, headers);
      expect([method, path, refused.status, JSON.parse(refused.text).code]).toEqual([
        method,
        path,
        401,
        "unauthorized",
      ]);
      expect(refused.headers.get("www-authenticate")).toMatch(/^Bearer /);
    }
    const second = routes.find((route) => route.call === `${method} ${pattern}`)?.alsoNeeds;
    for (const who of [...allScopes, "root"]) {
      const { status, text } = await call(method, path, bearer(who));
      const what = `${method} ${path} by ${who}: ${text}`;
      const missing = scopes.some((scope) => scope === who) ? second : scopes[0];
      if (who === "root" || missing === undefined) {
        expect([200, 201, 204, 400, 404, 409], what).toContain(status);
        expect(text, what).not.toContain("there is no route");
      } else expect([status, text], what).toEqual([403, expect.stringContaining(`needs the scope ${missing}`)]);
    }
  }
  expect(lines.join()).not.toContain(SECRET);
});

test.each(Object.entries(scopeOfAction))("SQS's %s needs the scope %s", async (action, needed) => {
  const { call, lines } = await guarded();
  const sqs = localRoutes.filter(({ lambda }) => lambda === sqsFunction.lambda);
  expect(sqs).toEqual([...sqsRoutes, ...localSqsRoutes]);
  const allowed = new Set<string>();
  // At the root, only the action's scope decides. The other routes know only scopes, so one action of each is enough there.
  const isFirst = Object.entries(scopeOfAction).find(([, scope]) => scope === needed)?.[0] === action;
  for (const route of sqs.filter(({ path }) => isFull || isFirst || path === "/")) {
    const path = route.path.replace("{rest+}", "").replace("{queue+}", "orders");
    const pathScope = /^\/sqs\/(\w+)/.exec(path)?.[1];
    // SQS has no such calls.
    if (route.path.includes("{queue+}") && /^(CreateQueue|ListQueues)$/.test(action)) continue;
    const json = (headers: Record<string, string>) =>
      call("POST", path, { ...headers, "x-amz-target": `AmazonSQS.${action}` }, "{}");
    const query = (headers: Record<string, string>) =>
      route.method === "GET"
        ? call("GET", `${path}?Action=${action}`, headers)
        : call("POST", path, headers, `Action=${action}`);
    for (const send of route.method === "GET" ? [query] : [json, query]) {
      for (const headers of strangers.slice(0, 2)) {
        expect(await send(headers), path).toMatchObject({ status: 403, text: expect.stringContaining("AccessDenied") });
      }
      for (const scope of allScopes) {
        const { status, text } = await send(bearer(scope));
        const mayAct = needed === "read" ? scope !== "transact" : scope === needed;
        const fitsPath = pathScope === undefined || pathScope === scope || (pathScope === "read" && needed === "read");
        const what = `${route.method} ${path} by ${scope}: ${text}`;
        expect(mayAct && fitsPath ? [200, 400] : [403], what).toContain(status);
        expect(text.includes("AccessDenied"), what).toBe(status === 403);
        if (status !== 403) allowed.add(scope);
      }
    }
  }
  expect([...allowed].sort()).toEqual(needed === "read" ? ["manage", "operate", "receive", "send"] : [needed]);
  expect(lines.join()).not.toContain(SECRET);
});

test("only /health and pages without data are open", async () => {
  const { call, root } = await guarded();
  await root.queue("private-orders").declare();
  for (const path of ["/health", "/", "/docs", "/openapi.json", "/console", "/console/settings.json"]) {
    const { status, text } = await call("GET", path);
    expect([path, status, text.includes("private-orders")]).toEqual([path, 200, false]);
  }
  expect((await call("HEAD", "/health")).status).toBe(200);
  for (const [method, path] of [
    ["GET", "/nothing"],
    ["GET", "/console/queues"],
    ["HEAD", "/metrics"],
    ["POST", "/health"],
    ["OPTIONS", "/queues"],
  ] as const) {
    expect([path, (await call(method, path)).status]).toEqual([path, 401]);
  }
  expect((await call("GET", "/nothing", bearer("send"))).status).toBe(404);
});

test("a refused call changes nothing, and the audit log has the name of a caller", async () => {
  const { call, root, lines } = await guarded();
  await root.queue("orders").declare();
  await root.queue("orders").send("tea");
  await call("POST", "/queues/orders/purge", bearer("send"));
  await call("POST", "/000000000000/orders", bearer("send"), "Action=PurgeQueue");
  expect(JSON.parse((await call("GET", "/queues/orders", bearer("root"))).text)).toMatchObject({
    stats: { available: "1" },
  });
  await call("POST", "/queues/orders/purge", bearer("operate"));
  await call("POST", "/000000000000/orders", bearer("root"), "Action=PurgeQueue");
  await call("POST", "/queues/orders/purge", bearer("nameless"));
  const operators = lines.map((line) => JSON.parse(line).operator);
  expect(operators).toEqual(["root", "only-operate", "root", "arn:aws:iam::000000000000:user/local"]);
  expect(lines.join()).not.toContain(SECRET);
});

test("a token is rotated without a restart, and its successor keeps the idempotency keys", async () => {
  const { call, root, tokenFile } = await guarded();
  await root.queue("orders").declare();
  const send = (who: string) =>
    call(
      "POST",
      "/queues/orders/messages",
      { ...bearer(who), "idempotency-key": "k", "content-type": "application/json" },
      '{"messages":[{"body":"a"}]}',
    );
  const first = await send("root");
  expect(first.status).toBeLessThan(300);
  expect((await send("send")).text).not.toBe(first.text);
  writeFileSync(tokenFile, `${tokenOf("next")} name=root\n`);
  await expect.poll(async () => (await send("next")).text).toBe(first.text);
  expect((await send("root")).status).toBe(401);
});

test("SQS clients get in through cairn proxy, with the scopes of its token", async () => {
  const { url, root } = await guarded();
  await root.queue("orders").declare();
  vi.stubEnv("CAIRN_TOKEN", tokenOf("send"));
  onTestFinished(() => void vi.unstubAllEnvs());
  const proxy = await startProxy({ url, port: 0 }, proxyKey);
  onTestFinished(proxy.close);
  const [direct, proxied] = [sqsClient(url), sqsClient(proxy.baseUrl)];
  onTestFinished(() => [direct, proxied].forEach((client) => void client.destroy()));
  await expect(direct.listQueues({})).rejects.toThrow("SQS clients use `cairn proxy`");
  const { QueueUrl } = await proxied.getQueueUrl({ QueueName: "orders" });
  expect(await proxied.sendMessage({ QueueUrl, MessageBody: "tea" })).toHaveProperty("MessageId");
  await expect(proxied.receiveMessage({ QueueUrl })).rejects.toThrow("needs the scope receive");
});

test("a pushed module calls the service with its CAIRN_TOKEN", async () => {
  const module = `${tokenFileWith()}.mjs`;
  const client = new URL("../../../client/src/index.ts", import.meta.url);
  writeFileSync(
    module,
    `import { Cairn } from "${client}";
    export const handler = async () => void (await new Cairn().connection.call("POST", "/queues/old/purge"));`,
  );
  const { root, lines } = await guarded({ push: { orders: module } });
  for (const name of ["old", "orders"]) await root.queue(name).declare();
  await root.queue("orders").send("tea");
  await expect.poll(() => lines.join(), { timeout: 120_000 }).toContain('"operator":"push:orders"');
});

test("the client sends CAIRN_TOKEN only to the service at CAIRN_URL, and no error quotes a token", async () => {
  const { url } = await guarded();
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv("CAIRN_TOKEN", tokenOf("root"));
  for (const other of ["http://127.0.0.1:1", "no URL"]) {
    vi.stubEnv("CAIRN_URL", other);
    await expect(new Cairn({ url }).queue("q").declare()).rejects.toThrow("this service needs a token");
  }
  vi.stubEnv("CAIRN_URL", url);
  await new Cairn().queue("q").declare();
  await new Cairn({ token: `${tokenOf("root")}\n`, retryForMs: 0 }).queue("q").declare();
  await expect(new Cairn({ token: tokenOf("wrong") }).queue("q").declare()).rejects.toThrow("does not know this token");
  vi.stubEnv("CAIRN_TOKEN", `${tokenOf("root")}\n${tokenOf("send")}`);
  await expect(new Cairn({ retryForMs: 0 }).queue("q").declare()).rejects.toThrow("(it has several lines)");
  await expect(startProxy({ url, port: 0 }, proxyKey)).rejects.toMatchObject({
    lines: [expect.stringMatching(/token alone$/)],
  });
});
