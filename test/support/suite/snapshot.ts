/**
 * The official Node starts from a snapshot that has its own modules compiled. That of conda-forge has none, and compiles them in each
 * process and thread, which takes about a quarter of a second. The tests start thousands.
 */
import { execFileSync } from "node:child_process";
import { hash } from "node:crypto";
import { existsSync, mkdirSync, renameSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const folder = join(import.meta.dirname, "../../../node_modules/.cache/snapshot");

/** Node 24 would clear `console.Console`. The script may require nothing: with `node:v8` in the snapshot, worker threads abort. */
const script = `const { Console } = console;
Object.defineProperty(console, "Console", { get: () => Console, set() {} });`;

/** The environment in which this Node starts from a snapshot. Any other Node refuses to start in it. */
export function withSnapshot(): Record<string, string> {
  if (process.features.cached_builtins) return {};
  const blob = join(folder, hash("sha1", `${process.execPath} ${statSync(process.execPath).mtimeMs} ${script}`));
  if (!existsSync(blob)) {
    const draft = `${blob}.${process.pid}`;
    mkdirSync(folder, { recursive: true });
    writeFileSync(`${draft}.cjs`, script);
    execFileSync(process.execPath, ["--snapshot-blob", draft, "--build-snapshot", `${draft}.cjs`]);
    renameSync(draft, blob);
  }
  return { NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ""} --snapshot-blob=${JSON.stringify(blob)}` };
}
