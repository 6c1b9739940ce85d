/** The CPU time that loading each function takes, compared with the last release. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { bundleFunctions } from "../cdk/bundle.ts";
import { functionNames } from "../cdk/functions.ts";
import { lastRelease } from "../test/system/upgrade/releases.ts";
import { checkOut } from "./support/release.ts";
import { isMet, type Limit, mediansOf, untilClear } from "./support/rounds.ts";

const MOST_RATIO = 1.2;
const isFastEnough: Limit = ({ base, today }) => today <= MOST_RATIO * base;

/** Returns whether all functions are within the limit. */
export async function measureColdStarts(print: (line: string) => void): Promise<boolean> {
  const folder = mkdtempSync(join(tmpdir(), "cairn-cold-start-"));
  try {
    const released = await bundleRelease(folder);
    await bundleFunctions(join(folder, "current"));
    print(`CPU time of loading a function in a new process, and its ratio to the same function of ${lastRelease}.`);
    let areMet = true;
    for (const lambda of functionNames) {
      // A new function is compared with the one that commits.
      const former = released.includes(lambda) ? lambda : "api/commit";
      const pairs = await untilClear(
        { base: () => loadMs(join(folder, "released", former)), today: () => loadMs(join(folder, "current", lambda)) },
        [isFastEnough],
      );
      const { today, ratio } = mediansOf(pairs);
      const verdict = isMet(pairs, isFastEnough) ? "" : `, which is above ${MOST_RATIO}`;
      print(`${lambda.padEnd(24)}${today.toFixed(0).padStart(4)} ms  ${ratio.toFixed(2)}${verdict}`);
      areMet &&= verdict === "";
    }
    return areMet;
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Bundles the release's sources with its own script and the installed packages. Returns the names of its functions. */
async function bundleRelease(folder: string): Promise<readonly string[]> {
  const load = checkOut(lastRelease, folder);
  await (await load<{ bundleFunctions: typeof bundleFunctions }>("cdk/bundle.ts")).bundleFunctions(
    join(folder, "released"),
  );
  return (await load<{ functionNames: readonly string[] }>("cdk/functions.ts")).functionNames;
}

/** Without the start of Node, which would make each ratio look better. */
function loadMs(bundle: string): number {
  const program = `const before = process.cpuUsage();
    await import(process.argv[1]);
    const { user, system } = process.cpuUsage(before);
    console.log((user + system) / 1000);`;
  const args = ["--input-type=module", "--eval", program, pathToFileURL(`${bundle}.mjs`).href];
  return Number(execFileSync(process.execPath, args, { env: {}, encoding: "utf8" }));
}
