/** The CPU time that loading a function takes, compared with the functions that the same routes have in a release. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { bundleFunctions } from "../cdk/bundle.ts";
import { functionNames, routesByFunction } from "../cdk/functions.ts";
import { checkOut } from "./support/release.ts";

const RELEASE = "36adadd";
const MOST_RATIO = 1.2;
const PAIRS = 15;

/** Returns whether all functions are within the limit. */
export async function measureColdStarts(print: (line: string) => void): Promise<boolean> {
  const folder = mkdtempSync(join(tmpdir(), "cairn-cold-start-"));
  try {
    const released = await bundleRelease(folder);
    await bundleFunctions(join(folder, "current"));
    print(`CPU time of loading a function in a new process, and its highest ratio to a function of ${RELEASE}.`);
    const ratios = functionNames.map((lambda) => {
      const files = routesByFunction.get(lambda)?.map((route) => route.lambda) ?? [lambda];
      const former = files.filter((file) => released.includes(file));
      // What the release doesn't have is compared with its commit.
      const { ms, ratio, file } = (former.length > 0 ? former : ["dtx/commit"])
        .map((file) => ({ file, ...compare(join(folder, "current", lambda), join(folder, "released", file)) }))
        .reduce((a, b) => (b.ratio > a.ratio ? b : a));
      const verdict = ratio > MOST_RATIO ? `, which is above ${MOST_RATIO}` : "";
      print(`${lambda.padEnd(24)}${ms.toFixed(0).padStart(4)} ms  ${ratio.toFixed(2)} × ${file}${verdict}`);
      return ratio;
    });
    return ratios.every((ratio) => ratio <= MOST_RATIO);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Bundles the release's sources with its own script and the installed packages. Returns the names of its functions. */
async function bundleRelease(folder: string): Promise<readonly string[]> {
  const load = checkOut(RELEASE, folder);
  await (await load<{ bundleFunctions: typeof bundleFunctions }>("cdk/bundle.ts")).bundleFunctions(
    join(folder, "released"),
  );
  return (await load<{ lambdas: readonly string[] }>("cdk/functions.ts")).lambdas;
}

/** Medians of pairs. The two loads of a pair follow each other, so that other work on the machine slows both alike. */
function compare(current: string, released: string): { readonly ms: number; readonly ratio: number } {
  const pairs = Array.from({ length: PAIRS }, () => [loadMs(current), loadMs(released)] as const);
  return { ms: median(pairs.map(([ms]) => ms)), ratio: median(pairs.map(([ms, releasedMs]) => ms / releasedMs)) };
}

const median = (values: readonly number[]): number => values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0;

/** Without the start of Node, which would make each ratio look better. */
function loadMs(bundle: string): number {
  const program = `const before = process.cpuUsage();
    await import(process.argv[1]);
    const { user, system } = process.cpuUsage(before);
    console.log((user + system) / 1000);`;
  const args = ["--input-type=module", "--eval", program, pathToFileURL(`${bundle}.mjs`).href];
  return Number(execFileSync(process.execPath, args, { env: {}, encoding: "utf8" }));
}
