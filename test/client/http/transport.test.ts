import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { gzipSync } from "node:zlib";
import { AwsV4Signer } from "aws4fetch";
import { beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { type Dispatcher, globalDispatcher } from "../../../client/src/http/dispatcher.ts";
import { Signature } from "../../../client/src/http/signature.ts";
import { type Answer, exchange } from "../../../client/src/http/transport.ts";
import { OTHER_HOST, resolveOtherHost } from "../../support/http/other-host.ts";

beforeEach(resolveOtherHost);

const serve = async (listener: RequestListener, host = OTHER_HOST): Promise<string> => {
  const server = createServer(listener);
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  // Loads undici, as a process's first call does.
  await fetch("data:,");
  return `http://${host}:${(server.address() as AddressInfo).port}`;
};

const post = (url: string, signal = new AbortController().signal): Promise<Answer> =>
  exchange(url, { method: "POST", headers: { authorization: "Bearer t" }, body: "café ☕", signal });

/** Does what undici's `setGlobalDispatcher` does. */
const setDispatcher = (around: (usual: Dispatcher) => Dispatcher["dispatch"]): void => {
  const [key, usual] = [Symbol.for("undici.globalDispatcher.1"), globalDispatcher() as Dispatcher];
  Reflect.set(globalThis, key, { dispatch: around(usual) });
  onTestFinished(() => void Reflect.set(globalThis, key, usual));
};

describe.each([OTHER_HOST, "127.0.0.1"])("a call to %s", (host) => {
  it("sends its request and reads a long answer, without fetch", async () => {
    let headers: IncomingHttpHeaders = {};
    const url = await serve(async (request, response) => {
      headers = request.headers;
      response.writeEarlyHints({ link: "</a>; rel=preload" });
      response.writeHead(201, { "Cairn-Features": ["a", "b"] });
      response.end(`${request.url} ${await text(request)}`.repeat(20_000));
    }, host);
    const answer = await post(`${url}/a%2Fb?c=é`);

    expect(answer).toMatchObject({ status: 201, text: "/a%2Fb?c=%C3%A9 café ☕".repeat(20_000) });
    expect(["cairn-features", "link"].map(answer.headers.get)).toEqual(["a, b", null]);
    expect(headers).toMatchObject({ host: new URL(url).host, authorization: "Bearer t", "content-length": "9" });
    expect(headers).not.toHaveProperty("sec-fetch-mode");
  });

  it("fails if the answer is incomplete", async () => {
    const url = await serve((_, response) => response.write("{}", () => response.destroy()), host);
    await expect(post(url)).rejects.toThrow();
  });

  it("closes its connection when the caller gives up", async () => {
    const [caller, closed] = [new AbortController(), Promise.withResolvers()];
    const url = await serve(({ socket }) => {
      socket.on("close", closed.resolve);
      caller.abort();
    }, host);
    await expect(post(url, caller.signal)).rejects.toThrow();
    await closed.promise;
  });

  it("follows a redirect to another origin without its token", async () => {
    const location = await serve(({ method, headers }, response) => response.end(`${method} ${headers.authorization}`));
    const url = await serve((_, response) => response.writeHead(307, { location }).end(), host);
    expect((await post(url)).text).toBe("POST undefined");
  });

  it("uses a dispatcher or a fetch that the application sets later", async () => {
    const url = await serve((_, response) => response.end("service"), host);
    const origin = await serve((_, response) => response.end("proxy"));
    expect((await post(url)).text).toBe("service");

    setDispatcher((usual) => (request, handler) => usual.dispatch({ ...request, origin }, handler));
    expect((await post(url)).text).toBe("proxy");

    const source = String(fetch);
    vi.stubGlobal(
      "fetch",
      Object.assign(async () => new Response("mock"), { toString: () => source }),
    );
    onTestFinished(() => void vi.unstubAllGlobals());
    expect((await post(url)).text).toBe("mock");
  });
});

it("never sends a request whose caller gave up while it waited for a connection", async () => {
  const paths: unknown[] = [];
  const url = await serve((request, response) => response.end(String(paths.push(request.url))));
  const [caller, ended] = [new AbortController(), Promise.withResolvers<unknown>()];
  setDispatcher((usual) => (request, handler) => {
    caller.abort(new Error("too late"));
    usual.dispatch(request, { ...handler, onComplete: () => ended.resolve("answered"), onError: ended.resolve });
  });

  await expect(post(url, caller.signal)).rejects.toThrow("too late");
  await ended.promise;
  expect(paths).toEqual([]);
});

it("names a user agent to another host, and reads a compressed answer unless it is damaged", async () => {
  const url = await serve(({ url, headers }, response) => {
    const body = gzipSync(`${headers["user-agent"]} ${headers["accept-encoding"]}`);
    response.writeHead(200, { "content-encoding": "gzip" }).end(url === "/damaged" ? body.subarray(0, 15) : body);
  });
  expect((await post(url)).text).toBe("node gzip");
  await expect(post(`${url}/damaged`)).rejects.toThrow("unexpected end");
});

it("signs as aws4fetch does, even after the secret, the day or the region has changed", async () => {
  const request = {
    url: "https://cairn.invalid/a%2Fb?c=d",
    accessKeyId: "id",
    secretAccessKey: "one",
    service: "execute-api",
  };
  for (const change of [
    { datetime: "20260101T235959Z" },
    { body: "café ☕", sessionToken: "session" },
    { secretAccessKey: "two" },
    { datetime: "20260102T000000Z" },
    { region: "eu-west-1" },
  ]) {
    Object.assign(request, change);
    const { headers } = await new AwsV4Signer(request).sign();
    expect(await new Signature(request).addedHeaders()).toEqual(Object.fromEntries(headers));
  }
});
