// tags: slow not-on-postgres-store
/** Calls that fail in the network, with the real SDK and `fetch`. All go to ports of this test. */
import { once } from "node:events";
import type { ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { defaultPush, type Target } from "../../../shared/domain/push.ts";
import { hasNeverLeft } from "../../../shared/edge/push/no-answer.ts";
import { targetsOf } from "../../../shared/runtime/push/aws-targets.ts";
import { freePort } from "../../support/servers/free-port.ts";
import { delivered, env, secret, startReceiver } from "./support.ts";

beforeEach(() => {
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
});
afterEach(() => void vi.unstubAllEnvs());

const toFunction = { function: "ship" };
const toSqs = { sqs: "https://sqs.eu-west-1.amazonaws.com/1/orders" };
const toWebhook = { url: "https://hooks.test/in", secret: "shop" };

/** Calls the target, which is really at `url`. */
async function callerOf(target: Target, url: string, timeoutSeconds = 30) {
  const secrets = await startReceiver((response) => response.end(JSON.stringify({ SecretString: secret })));
  const AWS_ENDPOINT_URL = "url" in target ? secrets.url : url;
  const targets = targetsOf({ ...env, AWS_ENDPOINT_URL }, (_, request) => fetch(url, request));
  return async () => (await targets.call({ ...defaultPush, target, timeoutSeconds }, [delivered(0)]))[0];
}

const reset = ({ socket }: ServerResponse) => socket?.resetAndDestroy();
const close = ({ socket }: ServerResponse) => socket?.destroy();

test.each([toFunction, toSqs, toWebhook])("a refused connection is no delivery: %j", async (target) => {
  const call = await callerOf(target, `http://127.0.0.1:${await freePort()}`);

  expect(await call()).toEqual({ kind: "refused", reason: expect.stringContaining("ECONNREFUSED") });
});

describe.each([
  [toFunction, 45],
  [toWebhook, 30],
])("%j", (target, mayRunSeconds) => {
  test.each([reset, close])("is blocked by a dead idle connection, and fails if a new one ends: %o", async (end) => {
    const used = new Set<Socket | null>();
    let endsAll = false;
    const { url } = await startReceiver((response) => {
      if (endsAll || used.has(response.socket)) return end(response);
      used.add(response.socket);
      return response.end();
    });
    const call = await callerOf(target, url);
    let outcome = await call();
    expect(outcome).toEqual({ kind: "accepted" });
    // `fetch` may open a further connection before it uses one again.
    while (outcome?.kind === "accepted") outcome = await call();
    expect(outcome).toMatchObject({ kind: "blocked", mayRunSeconds });

    endsAll = true;
    await expect.poll(call).toMatchObject({ kind: "failed", mayRunSeconds });
  });
});

test("an SQS queue that doesn't answer may have got the messages", async () => {
  for (const [answer, timeoutSeconds] of [
    [reset, 30],
    [() => {}, 1],
  ] as const) {
    const call = await callerOf(toSqs, (await startReceiver(answer)).url, timeoutSeconds);
    expect(await call()).toMatchObject({ kind: "blocked", mayRunSeconds: timeoutSeconds });
  }
});

test("a connection to Lambda outlasts a long call, and is closed when it is idle", async () => {
  const closed = Promise.withResolvers();
  const { url } = await startReceiver(async (response) => {
    const socket = response.socket as Socket;
    void once(socket, "end").then(closed.resolve);
    await sleep(5_000);
    // As AWS's servers, this one names no limit, and leaves the connection open.
    socket.write("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n");
  });

  expect(await (await callerOf(toFunction, url))()).toEqual({ kind: "accepted" });
  await closed.promise;
});

test.each([
  [{ code: "ENOTFOUND", syscall: "getaddrinfo" }, true],
  [new TypeError("fetch failed", { cause: { code: "EAI_AGAIN" } }), true],
  [new TypeError("fetch failed", { cause: { code: "CERT_HAS_EXPIRED" } }), true],
  [new TypeError("fetch failed", { cause: { code: "UND_ERR_CONNECT_TIMEOUT" } }), true],
  [new AggregateError([{ code: "ETIMEDOUT", syscall: "connect" }]), true],
  [{ name: "CredentialsProviderError" }, true],
  [{ name: "TimeoutError" }, true],
  [{ name: "TimeoutError", code: "ETIMEDOUT", syscall: "read" }, false],
  [{ name: "AbortError", cause: new DOMException("", "TimeoutError") }, false],
  [{ code: "EHOSTUNREACH", syscall: "read" }, false],
  [undefined, false],
])("a call with the error %o has never left: %s", (error, expected) => {
  expect(hasNeverLeft(error)).toBe(expected);
});

test.each([
  [{ Concurrency: { ReservedConcurrentExecutions: 0 } }, true],
  [{ Concurrency: { ReservedConcurrentExecutions: 1 } }, false],
  [{}, false],
])("a dispatcher with %j is stopped: %s", async (answer, isStopped) => {
  const { url, requests } = await startReceiver((response) => response.end(JSON.stringify(answer)));
  const targets = targetsOf({ ...env, AWS_ENDPOINT_URL: url });

  expect(await vi.waitFor(async () => targets.isStopped?.(), 30_000)).toBe(isStopped);
  expect(requests[0]).toMatchObject({ method: "GET", url: "/2015-03-31/functions/dispatch" });
});
