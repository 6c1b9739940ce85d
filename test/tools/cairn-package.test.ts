import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, expect, it } from "vitest";
import { useService } from "../support/service.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));
const folder = mkdtempSync(join(tmpdir(), "cairn-cli-"));
afterAll(() => rmSync(folder, { recursive: true }));
const service = useService();

it("cairn-cli installs the command `cairn`, which needs no other package", () => {
  const packed = execFileSync("npm", ["pack", "./cli", "--json", `--pack-destination=${folder}`], {
    cwd: root,
    encoding: "utf8",
  });
  const [{ filename }] = JSON.parse(packed.slice(packed.indexOf("["))) as [{ filename: string }];
  execFileSync("npm", ["install", "--offline", "--no-audit", "--no-fund", "--prefix", folder, join(folder, filename)]);
  const cairn = (...args: readonly string[]) =>
    execFileSync(join(folder, "node_modules", ".bin", "cairn"), args, {
      cwd: folder,
      encoding: "utf8",
      env: { PATH: process.env.PATH, CAIRN_URL: service.baseUrl },
    });
  expect(cairn("queues")).toContain("No problem found.");
  expect(cairn("store", "identify", "--help")).toContain("Usage: cairn store identify");
});
