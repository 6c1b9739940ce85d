// tags: slow
/** `cairn store` in a shell that has `CAIRN_URL`. */
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, it } from "vitest";
import { client } from "../../support/http/client.ts";
import { type Service, startService } from "../../support/servers/service.ts";
import { useService } from "../../support/service.ts";
import { expectOk } from "../../support/steps/moves.ts";
import { bundled, compileCache } from "./cairn.ts";

const running = useService();
const folder = mkdtempSync(join(tmpdir(), "cairn-store-"));

let stopped: Service;
let localId: string;
beforeAll(async () => {
  stopped = await startService({ dataDir: join(folder, ".cairn"), env: { DYNAMODB_ENDPOINT: "", SQS_ENDPOINT: "" } });
  localId = expectOk(await client(stopped.baseUrl).storeStatus()).storeId;
  await stopped.stop();
});
afterAll(() => rmSync(folder, { recursive: true }));

/** Runs in the folder that has `.cairn`, and rejects unless the command succeeds. */
const store = async (CAIRN_URL: string, ...args: string[]) =>
  promisify(execFile)(process.execPath, [await bundled(), "store", ...args], {
    cwd: folder,
    env: { ...compileCache, CAIRN_URL },
  });

it("status shows the store of that service, unless an option names another", async () => {
  const { storeId, format } = expectOk(await running.client.storeStatus());
  const served = await store(running.baseUrl, "status");
  expect(served).toEqual({ stdout: expect.stringContaining(storeId), stderr: "" });
  expect(served.stdout).toMatch(new RegExp(`^format +${format}$`, "m"));

  const named = await store(running.baseUrl, "status", "--data", join(folder, ".cairn"));
  expect(named).toEqual({ stdout: expect.stringContaining(localId), stderr: "" });
});

it("status shows the default store if that service is stopped, and says so", async () => {
  const { stdout, stderr } = await store(stopped.baseUrl, "status", "--json");
  expect(JSON.parse(stdout).storeId).toBe(localId);
  expect(stderr).toMatch(/has given no status.*\n.*and not the service in CAIRN_URL/);
});

it("another command says that it doesn't use that service", async () => {
  const { stdout, stderr } = await store(running.baseUrl, "export");
  expect(JSON.parse(stdout).storeId).toBe(localId);
  expect(stderr).toContain("and not the service in CAIRN_URL");
});
