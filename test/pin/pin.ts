/** Makes the fixtures of a release with that release's own code: `test/support/fixtures/README.md`. */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { Command } from "commander";
import { dropSettings } from "../support/servers/shell-settings.ts";
import { releases } from "../system/upgrade/releases.ts";
import { loadCode } from "./code.ts";
import { dataFiles } from "./data.ts";

const root = join(import.meta.dirname, "../..");
const list = "test/system/upgrade/releases.ts";

const program: Command = new Command("npm run pin --")
  .description(`Writes the data of a commit to test/support/fixtures/, and adds it to ${list}.`)
  .argument("<commit>", "the commit of the release")
  .option("--into <folder>", "writes to this new folder instead, and leaves the list of releases as it is")
  .parse();
const { into } = program.opts<{ readonly into?: string }>();

const commit = hashOf(String(program.args[0]));
const target = resolve(into ?? join(root, "test/support/fixtures", commit));
if (existsSync(target)) {
  program.error(`${target} exists, and the fixtures of a release never change: delete it first, or give --into`);
}

dropSettings();
const scratch = mkdtempSync(join(tmpdir(), "cairn-pin-"));
process.once("exit", () => rmSync(scratch, { recursive: true, force: true }));
const sources = join(scratch, "sources");
mkdirSync(sources);
const files = await dataFiles(await loadCode(commit, sources), scratch);

// Only now, so that a run that fails leaves nothing behind.
for (const [name, content] of Object.entries(files)) {
  mkdirSync(dirname(join(target, name)), { recursive: true });
  writeFileSync(join(target, name), content);
}
if (into === undefined && !releases.some((release) => release === commit)) addToReleases();
console.log(`wrote ${Object.keys(files).length} files to ${target}`);

/** The first eight digits, which name the folder. */
function hashOf(name: string): string {
  try {
    const args = ["rev-parse", "--verify", "--end-of-options", `${name}^{commit}`];
    return String(execFileSync("git", args, { cwd: root, stdio: "pipe" })).slice(0, 8);
  } catch {
    return program.error(`${name} is not a commit of this clone: check the name, or run git fetch --unshallow`);
  }
}

function addToReleases(): void {
  const source = readFileSync(join(root, list), "utf8");
  writeFileSync(join(root, list), source.replace(/,?\s*\] as const/, `, "${commit}"] as const`));
}
