/** The code of a release, from git. It runs on today's `node_modules`. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll } from "vitest";
import type { Release } from "./releases.ts";

/** The folder of today's code. */
export const today = fileURLToPath(new URL("../../../", import.meta.url));

/** The service without its console, the client, and the README's programs. */
const needed = ["package.json", "README.md", "cdk", "client", "lambdas", "local", "shared"];

/** Returns its folder, which is deleted after the tests of the file. */
export function useRelease(commit: Release): string {
  const folder = mkdtempSync(join(tmpdir(), "cairn-release-"));
  afterAll(() => rmSync(folder, { recursive: true, force: true }));
  const archive = join(folder, "release.tar");
  try {
    execFileSync("git", ["archive", "--output", archive, commit, ...needed], { cwd: today, stdio: "pipe" });
  } catch (cause) {
    throw new Error(`this test needs commit ${commit}: in a shallow clone, run git fetch --unshallow`, { cause });
  }
  execFileSync("tar", ["-xf", archive], { cwd: folder });
  symlinkSync(join(today, "node_modules"), join(folder, "node_modules"));
  return folder;
}
