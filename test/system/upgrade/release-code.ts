/** The code of a release, from git. It runs on today's `node_modules`. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll } from "vitest";
import { checkOut } from "../../../bench/support/release.ts";
import type { Release } from "./releases.ts";

/** The folder of today's code. */
export const today = fileURLToPath(new URL("../../../", import.meta.url));

/** Returns its folder, which is deleted after the tests of the file. */
export function useRelease(commit: Release): string {
  const folder = mkdtempSync(join(tmpdir(), "cairn-release-"));
  afterAll(() => rmSync(folder, { recursive: true, force: true }));
  checkOut(commit, folder);
  return folder;
}
