/** The code that each function loads at its start, and the CPU time of that, compared with the last release. */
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

const MOST_KILOBYTES = 1_000;
const MOST_RATIO = 1.2;
const isFastEnough: Limit = ({ base, today }) => today <= MOST_RATIO * base;

/** Returns whether all functions are within the limit. */
export async function measureColdStarts(print: (line: string) => void): Promise<boolean> {
  const folder = mkdtempSync(join(tmpdir(), "cairn-cold-start-"));
  try {
    const released = await bundleRelease(folder);
    await bundleFunctions(join(folder, "current"));
    print(
      `The code and CPU time of loading a function, and the ratio of that time to the same function of ${lastRelease}.`,
    );
    let areMet = true;
    for (const lambda of functionNames) {
      // A new function is compared with the one that commits.
      const former = released.includes(lambda) ? lambda : "api/commit";
      const pairs = await untilClear(
        { base: () => loadMs(join(folder, "released", former)), today: () => loadMs(join(folder, "current", lambda)) },
        [isFastEnough],
      );
      const { today, ratio } = mediansOf(pairs);
      const kilobytes = loadedKilobytes(join(folder, "current", lambda));
      const misses = [
        ...(kilobytes <= MOST_KILOBYTES ? [] : [`, which is above ${MOST_KILOBYTES} kB`]),
        ...(isMet(pairs, isFastEnough) ? [] : [`, which is above ${MOST_RATIO}`]),
      ];
      const figures = `${kilobytes.toFixed(0).padStart(5)} kB ${today.toFixed(0).padStart(4)} ms  ${ratio.toFixed(2)}`;
      print(`${lambda.padEnd(24)}${figures}${misses.join("")}`);
      areMet &&= misses.length === 0;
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
const loadMs = (bundle: string): number =>
  figureOf(
    bundle,
    `const before = process.cpuUsage();
    await import(process.argv[1]);
    const { user, system } = process.cpuUsage(before);
    console.log((user + system) / 1000);`,
  );

/** With the chunks that it shares with other functions. */
const loadedKilobytes = (bundle: string): number =>
  figureOf(
    bundle,
    `let bytes = 0;
    process.getBuiltinModule("node:module").registerHooks({
      load(url, context, next) {
        const loaded = next(url, context);
        bytes += loaded.source?.length ?? 0;
        return loaded;
      },
    });
    await import(process.argv[1]);
    console.log(bytes / 1000);`,
  );

function figureOf(bundle: string, program: string): number {
  const args = ["--input-type=module", "--eval", program, pathToFileURL(`${bundle}.mjs`).href];
  return Number(execFileSync(process.execPath, args, { env: {}, encoding: "utf8" }));
}
