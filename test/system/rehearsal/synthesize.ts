import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { App } from "aws-cdk-lib";
import { Code } from "aws-cdk-lib/aws-lambda";
import { afterAll, beforeAll, vi } from "vitest";
import { bundleFunctions } from "../../../cdk/bundle.ts";
import { functionsFolder } from "../../../cdk/constructs/handler-function.ts";
import { onlyTemplates } from "../cdk/synthesized.ts";
import { type Assembly, readAssembly } from "./aws/assembly.ts";

export type Synthesize = (addStacks: (app: App) => unknown) => Assembly;

/** Bundles the functions once for the tests of a file. Each call of the result synthesizes an app with them. */
export function useSynthesis(): Synthesize {
  const folder = mkdtempSync(join(tmpdir(), "cairn-assemblies-"));
  const bundles = join(folder, "functions");
  beforeAll(() => bundleFunctions(bundles));
  afterAll(() => rmSync(folder, { recursive: true }));
  const { fromAsset } = Code;

  return (addStacks) => {
    // Other tests are reading the usual folder of the bundles.
    const spy = vi
      .spyOn(Code, "fromAsset")
      .mockImplementation((path, options) => fromAsset(path === functionsFolder ? bundles : path, options));
    try {
      // In the same folder, the CDK bundles and copies each asset only once.
      const app = new App({ ...onlyTemplates, outdir: join(folder, "out") });
      addStacks(app);
      return readAssembly(app.synth().directory);
    } finally {
      spy.mockRestore();
    }
  };
}
