// tags: slow
import { spawn } from "node:child_process";
import { once } from "node:events";
import { get } from "node:http";
import { expect, it, onTestFinished } from "vitest";
import { startServer } from "../../../local/http/server.ts";

/** Runs `cairn console` for a service that records its calls. */
async function start(...args: readonly string[]): Promise<{ url: string; calls: readonly string[] }> {
  const calls: string[] = [];
  const service = await startServer({}, async ({ method, url, headers }) => {
    calls.push(`${method} ${url} ${headers.authorization}`);
    return { status: 200, headers: {}, body: Buffer.from("{}") };
  });
  const child = spawn(process.execPath, ["cli/cairn.ts", "console", "--port=0", `--url=${service.baseUrl}`, ...args], {
    env: { ...process.env, CAIRN_TOKEN: "operator" },
  });
  const exited = once(child, "exit");
  onTestFinished(async () => {
    child.kill();
    await Promise.all([exited, service.close()]);
  });
  const said = String(await Promise.race([once(child.stdout, "data"), exited]));
  expect(said).toContain(`The console of ${service.baseUrl} is at http://127.0.0.1:`);
  return { url: /at (\S+)\/console/.exec(said)?.[1] ?? "", calls };
}

it("adds the operator's credentials to the console's calls, and to no others", async () => {
  const { url, calls } = await start();
  const purge = `${url}/queues/orders/purge`;

  expect((await fetch(url)).headers.get("content-security-policy")).toMatch(
    /default-src 'none'.*frame-ancestors 'none'; script-src 'self';/,
  );
  expect((await fetch(purge, { method: "POST", headers: { origin: new URL(url).origin } })).status).toBe(200);
  expect((await fetch(purge, { method: "POST", headers: { origin: "http://other.test" } })).status).toBe(403);
  expect((await fetch(`${url}/queues/orders`, { method: "DELETE" })).status).toBe(403);
  for (const headers of [{ host: "other.test" }, { "sec-fetch-site": "cross-site" }]) {
    const [response] = await once(get(`${url}/queues`, { headers }), "response");
    expect(response.resume().statusCode).toBe(403);
  }
  expect(calls).toEqual(["POST /queues/orders/purge Bearer operator"]);
});

it("refuses every call that lacks the secret of its link, which is new at each start", async () => {
  const [{ url, calls }, other] = await Promise.all([start(), start()]);
  const { origin } = new URL(url);

  for (const base of [origin, url.slice(0, -1), `${url}0`, origin + new URL(other.url).pathname]) {
    for (const [method, path] of [
      ["GET", "/"],
      ["GET", "/console/settings.json"],
      ["GET", "/queues/a/messages"],
      ["POST", "/queues/a/purge"],
    ] as const) {
      const answer = await (await fetch(base + path, { method })).text();
      expect(JSON.parse(answer)).toMatchObject({ status: 403, detail: expect.stringContaining("open the link") });
      expect(answer).not.toContain(new URL(url).pathname);
    }
  }
  expect(calls).toEqual([]);
});

it("--read-only refuses changes in the process", async () => {
  const { url, calls } = await start("--read-only");

  for (const [method, path] of Object.entries({ POST: "/queues/a/purge", PATCH: "/queues/a", DELETE: "/sessions/a" })) {
    expect(await (await fetch(url + path, { method })).json()).toMatchObject({
      status: 403,
      detail: expect.stringContaining("read-only"),
    });
  }
  expect((await fetch(`${url}/queues?limit=1`)).status).toBe(200);
  expect(calls).toEqual(["GET /queues?limit=1 Bearer operator"]);
});
