import { getEventListeners, once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { afterEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { type CallOptions, Connection, type ConnectionOptions } from "../../../client/src/http/connection.ts";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";

/** A proxy that answers with these statuses, and then always with the last one. It counts the calls and their tokens. */
async function startProxy(statuses: readonly number[], headers: Record<string, string> = {}) {
  const seen = { calls: 0, authorizations: new Set<string | undefined>() };
  const server = createServer((request, response) => {
    const status = statuses[seen.calls++] ?? statuses.at(-1) ?? 500;
    seen.authorizations.add(request.headers.authorization);
    response.writeHead(status, headers).end("no");
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  onTestFinished(() => void server.close());
  return { seen, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
}

it("pauses between retries when Retry-After is a date", async () => {
  const { seen, url } = await startProxy([503], { "retry-after": "Wed, 21 Oct 2026 07:28:00 GMT" });
  const creating = new Cairn({ url, retryForMs: 500 }).queue("q").declare();

  await expect(creating).rejects.toMatchObject({ code: "unavailable", status: 503 });
  expect(seen.calls).toBeLessThan(10);
});

it("tells a refusal by a proxy from a missing queue", async () => {
  const { url } = await startProxy([400]);

  await expect(new Cairn({ url }).queue("q").declare()).rejects.toMatchObject({
    code: "invalid-argument",
    status: 400,
  });
});

it("sends a new token with every attempt", async () => {
  const { seen, url } = await startProxy([503, 503, 400]);
  let tokens = 0;
  const token = async () => `token-${++tokens}`;
  await expect(new Cairn({ url, token }).queue("q").declare()).rejects.toThrow();

  expect([...seen.authorizations]).toEqual(["Bearer token-1", "Bearer token-2", "Bearer token-3"]);
});

it("says where an answer came from that is not one of Cairn", async () => {
  const { url } = await startProxy([404]);

  await expect(new Cairn({ url }).queue("q").declare()).rejects.toThrow(`HTTP 404 from ${url}: no`);
});

afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllEnvs();
  vi.unstubAllGlobals();
});

it("ignores white space around CAIRN_URL, and names the variable if it is wrong", async () => {
  const { url } = await startProxy([404]);
  vi.stubEnv("CAIRN_URL", ` ${url}/ \r\n`);
  await expect(new Cairn().queue("q").declare()).rejects.toThrow(`HTTP 404 from ${url}: no`);

  vi.stubEnv("CAIRN_URL", "http://local host");
  expect(() => new Cairn()).toThrow('a valid host and port, not "http://local host": correct CAIRN_URL');
});

describe("the time of a call", () => {
  const url = "https://127.0.0.1";
  const never = (): Promise<never> => new Promise(() => {});

  it.each<[what: string, ConnectionOptions, CallOptions, endMs: number, says: string]>([
    ["the service", { token: "t" }, {}, 30_000, "no answer"],
    ["the service", { token: "t", retryForMs: 8_000 }, {}, 8_000, "timed out after 8 s"],
    ["the service", { token: "t" }, { retryForMs: 0 }, 5_000, "no answer"],
    ["a long poll", { token: "t", retryForMs: 0 }, { waitMs: 20_000 }, 25_000, "no answer"],
    ["the token", { token: never, retryForMs: 6_000 }, {}, 6_000, "could not get a token"],
    ["the credentials", { credentials: never, retryForMs: 0 }, {}, 5_000, "could not get AWS credentials"],
  ])("is bounded while it waits for %s, with %j and %j", async (_, options, ofCall, endMs, says) => {
    vi.stubGlobal("fetch", never);
    vi.useFakeTimers();
    const failed = vi.fn();
    new Connection({ url, ...options }).call("GET", "/", ofCall).catch(failed);

    await vi.advanceTimersByTimeAsync(endMs - 1);
    expect(failed).not.toHaveBeenCalled();
    await vi.advanceTimersByTimeAsync(1);
    expect(failed.mock.calls).toMatchObject([[{ code: "unavailable", message: expect.stringContaining(says) }]]);
  });

  it("ends with the caller's signal, which closes the socket of an unfinished answer", async () => {
    const server = createServer((_, response) => response.write("{")).listen(0, "127.0.0.1");
    onTestFinished(() => void server.close());
    await once(server, "listening");
    const stopping = new AbortController();
    const connection = new Connection({ url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` });
    const calling = connection.call("GET", "/", { signal: stopping.signal });
    const [, response] = await once(server, "request");
    stopping.abort(new Error("stopped"));

    await Promise.all([expect(calling).rejects.toThrow(/^stopped$/), once(response, "close")]);
  });

  it.each([200, 400])("leaves no timer or listener after a %i", async (status) => {
    vi.stubGlobal("fetch", async () => Response.json({ queues: [] }, { status }));
    vi.useFakeTimers();
    const { signal } = new AbortController();
    await Promise.allSettled([new Connection({ url, token: "t" }).call("GET", "/queues", { signal })]);

    expect([vi.getTimerCount(), getEventListeners(signal, "abort")]).toEqual([0, []]);
  });
});

const nothing = undefined as never;

it.each<[mistake: string, make: () => unknown, says: string]>([
  ["a URL without http://", () => new Cairn({ url: "localhost:8080" }), 'http:// or https://, not "localhost:8080"'],
  [
    "a URL instead of options",
    () => new Cairn("https://a.example" as never),
    'new Cairn({ url: "https://a.example" })',
  ],
  ["a URL with a query", () => new Cairn({ url: "http://localhost?a" }), "without a user, a query and a fragment"],
  ["a URL with a password", () => new Cairn({ url: "http://me:secret@localhost" }), 'not "http://…@localhost"'],
  ["a time that is no number", () => new Cairn({ retryForMs: "5s" as never }), "a number of ms, not 5s"],
  ["no name of a queue", () => new Cairn().queue(nothing), "a queue needs a name"],
  ["a slash in the name of a queue", () => new Cairn().queue("a/b"), 'not "a/b"'],
  ["no queue to send to", () => new Cairn().transaction((tx) => tx.send(nothing, 1)), "a queue needs a name"],
  ["no pool", () => withPostgres(new Cairn(), nothing), "needs a pool of pg, not undefined"],
])("refuses %s before any call", async (_, make, says) => {
  await expect((async () => make())()).rejects.toThrow(says);
});
