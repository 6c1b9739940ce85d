// tags: slow
/** Calls to a server that offers HTTP/2. All go to ports of this test. */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer, setGlobalProxyFromEnv } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { getCACertificates, setDefaultCACertificates } from "node:tls";
import { promisify } from "node:util";
import { expect, it, onTestFinished, vi } from "vitest";
import { serveLoopback } from "../../../cli/loopback.ts";
import { exchange, fetchOverHttp1 } from "../../../client/src/http/transport.ts";
import { Cairn } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { defaultPush } from "../../../shared/domain/push.ts";
import { targetsOf } from "../../../shared/runtime/push/aws-targets.ts";
import { delivered, env, secret, startReceiver } from "../../api/push/support.ts";
import { startHttp2Server } from "../../support/servers/http2.ts";

/** A call of `/silent` silences its connection. Every other call is answered with its version of HTTP. */
async function startGateway() {
  const silenced = Promise.withResolvers<void>();
  const swallowed = Promise.withResolvers<string>();
  const server = await startHttp2Server((request, response) => {
    if (request.url !== "/silent") return response.end(request.httpVersion);
    server.silence(request, (line) => swallowed.resolve(`${line} was sent into the silence`));
    return silenced.resolve();
  });
  const trusted = getCACertificates();
  setDefaultCACertificates([server.certificate]);
  onTestFinished(() => {
    server.close();
    setDefaultCACertificates(trusted);
  });
  return {
    ...server,
    url: `https://127.0.0.1:${server.port}`,
    silenced: silenced.promise,
    swallowed: swallowed.promise,
  };
}

/** Returns the targets of its tunnels. */
async function useProxy(port: number): Promise<readonly unknown[]> {
  const tunnels: unknown[] = [];
  const proxy = createServer().on("connect", (request, caller) => {
    tunnels.push(request.url);
    const target = connect(port, "127.0.0.1");
    caller.write("HTTP/1.1 200 OK\r\n\r\n");
    caller.pipe(target).pipe(caller);
    for (const socket of [caller, target]) socket.on("error", () => {});
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void proxy.close());
  onTestFinished(setGlobalProxyFromEnv({ https_proxy: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}` }));
  return tunnels;
}

const get = async (url: string, signal = new AbortController().signal): Promise<string> =>
  (await exchange(url, { method: "GET", headers: {}, body: null, signal })).text;

it.each(["directly", "through the application's proxy"])(
  "no call of the client uses a silent connection, before or after its timeout: %s",
  async (way) => {
    const { url, port, silenced, swallowed } = await startGateway();
    const tunnels = way === "directly" ? undefined : await useProxy(port);
    const timeout = new AbortController();
    const lost = get(`${url}/silent`, timeout.signal);
    await silenced;
    const fateOfCall = () => Promise.race([get(url), swallowed]);

    expect(await fateOfCall()).toBe("1.1");
    timeout.abort();
    await expect(lost).rejects.toThrow();
    expect(await fateOfCall()).toBe("1.1");
    if (tunnels) expect(new Set(tunnels)).toEqual(new Set([`127.0.0.1:${port}`]));
  },
);

it("the application's own calls keep HTTP/2", async () => {
  const { url } = await startGateway();

  expect([await get(url), await (await fetch(url)).text()]).toEqual(["1.1", "2.0"]);
});

it("even the first call of a process avoids HTTP/2", async () => {
  const { url, certificate } = await startGateway();
  const code = `
    import { fetchOverHttp1 } from "./client/src/http/transport.ts";
    tls.setDefaultCACertificates([process.env.CERTIFICATE]);
    console.log(await (await fetchOverHttp1("${url}", {})).text());`;
  const args = ["--input-type=module", "--eval", code];

  expect((await promisify(execFile)(process.execPath, args, { env: { CERTIFICATE: certificate } })).stdout).toBe(
    "1.1\n",
  );
});

it("so do the calls that cairn console and cairn proxy pass on", async () => {
  const { url } = await startGateway();
  vi.stubEnv("CAIRN_TOKEN", "token");
  const call = { method: "GET", path: "/", headers: {}, body: null };
  const loopback = await serveLoopback({ url, port: 0 }, (_, forward) => forward(call));
  onTestFinished(loopback.close);

  expect(await get(loopback.baseUrl)).toBe("1.1");
});

it("so do webhooks in AWS", async () => {
  const { url, versions } = await startGateway();
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
  const secrets = await startReceiver((response) => response.end(JSON.stringify({ SecretString: secret })));
  const CAIRN_WEBHOOKS = JSON.stringify({ [url]: ["shop"] });
  const targets = targetsOf({ ...env, AWS_ENDPOINT_URL: secrets.url, CAIRN_WEBHOOKS });
  await targets.call({ ...defaultPush, target: { url, secret: "shop" } }, [delivered(0)]);

  expect(versions).toEqual(["1.1"]);
});

it("so do the webhooks of a local service", async () => {
  const { url, versions } = await startGateway();
  const service = await startCairn({ secrets: { shop: secret } });
  onTestFinished(service.stop);
  const cairn = new Cairn({ url: service.url });
  onTestFinished(() => cairn.stop());
  const hooks = await cairn.queue("hooks").declare({ push: { target: { url, secret: "shop" } } });
  await hooks.send("paid");

  await expect.poll(() => versions).toEqual(["1.1"]);
});

/** Replaces one of undici's global dispatchers until the end of the test. */
function setDispatcher(version: 1 | 2, dispatcher: object | undefined): void {
  const name = Symbol.for(`undici.globalDispatcher.${version}`);
  // This loads undici, which would otherwise overwrite the dispatcher.
  new Headers();
  const before = Reflect.get(globalThis, name);
  Reflect.set(globalThis, name, dispatcher);
  onTestFinished(() => void Reflect.set(globalThis, name, before));
}

async function initThatFetchGets(): Promise<RequestInit | undefined> {
  const mock = vi.spyOn(globalThis, "fetch").mockResolvedValue(new Response());
  onTestFinished(() => mock.mockRestore());
  await fetchOverHttp1("https://cairn.invalid", { method: "POST" });
  return mock.mock.lastCall?.[1];
}

it.each([
  ["undici's MockAgent, which needs the body as it was given", 2, { isMockActive: true }],
  ["the MockAgent of an older undici", 1, { isMockActive: true }],
  ["no global dispatcher, as in Jest, Bun, Deno and Workers", 2, undefined],
] as const)("a call names no dispatcher with %s", async (_, version, dispatcher) => {
  setDispatcher(version, dispatcher);

  expect(await initThatFetchGets()).toHaveProperty("dispatcher", undefined);
});

it("a wrapper of fetch keeps its own default dispatcher", async () => {
  expect({ dispatcher: "proxy", ...(await initThatFetchGets()) }).toEqual({ dispatcher: "proxy", method: "POST" });
});

it("the fetch of an older undici reaches its own global dispatcher", async () => {
  const [dispatch, handler] = [vi.fn(), { onConnect() {} }];
  setDispatcher(1, { dispatch });
  Object(await initThatFetchGets()).dispatcher.dispatch({ path: "/" }, handler);

  expect(dispatch).toHaveBeenCalledExactlyOnceWith({ path: "/", allowH2: false }, handler);
});
