// tags: nightly
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { get } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { freePort } from "../../../local/storage/free-port.ts";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const folder = mkdtempSync(join(tmpdir(), "cairn-cli-"));
afterAll(() => rmSync(folder, { recursive: true }));
const command = join(folder, "node_modules", ".bin", "cairn");
const bare = { PATH: process.env.PATH, NODE_COMPILE_CACHE: join(folder, "cache") };

beforeAll(() => {
  const packed = execFileSync("npm", ["pack", "./cli", "--json", `--pack-destination=${folder}`], {
    cwd: root,
    encoding: "utf8",
  });
  const [{ filename }] = JSON.parse(packed.slice(packed.indexOf("["))) as [{ filename: string }];
  execFileSync("npm", ["install", "--offline", "--no-audit", "--no-fund", "--prefix", folder, join(folder, filename)]);
});

const cairn = (...args: readonly string[]): string =>
  execFileSync(command, args, { cwd: folder, encoding: "utf8", env: bare, stdio: "pipe" });

it("cairn-cli needs no other package: it starts the service as its options say, and operates it", async () => {
  const options = "--port 0 --data kept --table shop --host 127.0.0.1 --allow-host one.test --allow-host two.test";
  const env = { ...bare, PORT: "wrong", CAIRN_HOST: "wrong, too" };
  const service = spawn(command, ["start", ...options.split(" ")], { cwd: folder, env });
  onTestFinished(() => void service.kill("SIGKILL"));
  const exited = once(service, "exit");
  const said = String(await Promise.race([once(service.stdout, "data"), exited]));
  expect(said).toContain("Cairn listens on ");
  const url = said.replace("Cairn listens on ", "").trim();

  expect(cairn("verify", "--url", url)).toContain("passed all checks");
  expect(cairn("queues", "--url", url)).toContain("No problem found.");
  expect(await (await fetch(`${url}/console/main.js`)).text()).toContain("Transactions in doubt");
  expect(existsSync(join(folder, "kept", "shop.sqlite"))).toBe(true);
  for (const [host, status] of Object.entries({ "one.test": 200, "two.test": 200, "other.test": 403 })) {
    const [response] = await once(get(`${url}/health`, { headers: { host } }), "response");
    expect(response.resume().statusCode, host).toBe(status);
  }
  service.kill("SIGTERM");
  expect(await exited).toEqual([0, null]);
});

it("it explains its commands, and names a wrong option of start", () => {
  expect(cairn("store", "identify", "--help")).toContain("Usage: cairn store identify");
  expect(() => cairn("start", "--port", "http")).toThrow("--port must be a whole number");
});

it.each([
  ["postgres", "pg"],
  ["mysql", "mysql2"],
])("its relay for %s names the driver %s, and finds it in the project where it runs", async (scheme, driver) => {
  const args = ["relay", "--database", `${scheme}://127.0.0.1:${await freePort()}/shop`];
  expect(() => cairn(...args)).toThrow(`npm install ${driver}\``);

  const relay = spawn(command, args, { cwd: root, env: bare });
  onTestFinished(() => void relay.kill("SIGKILL"));
  expect(String(await once(relay.stderr, "data"))).toMatch(/ECONNREFUSED.*Trying again/);
  relay.kill("SIGTERM");
  expect(await once(relay, "exit")).toEqual([0, null]);
});
