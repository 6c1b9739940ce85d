/** Keeps a run short: long files begin first, and the report names the slowest. */
import { relative } from "node:path";
import { BaseSequencer, type Reporter, type TestSpecification } from "vitest/node";
import { filesWith } from "./tags.ts";

export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const long = filesWith("long");
    const isLong = ({ moduleId }: TestSpecification): number =>
      Number(long.includes(relative(this.ctx.config.root, moduleId)));
    return (await super.sort(files)).toSorted((a, b) => isLong(b) - isLong(a));
  }
}

export const slowestFiles: Reporter = {
  onTestRunEnd(modules) {
    const lines = modules
      .map((module) => ({ module, ms: module.diagnostic().collectDuration + module.diagnostic().duration }))
      .sort((a, b) => b.ms - a.ms)
      .slice(0, 10)
      .map(
        ({ module, ms }) =>
          `${(ms / 1_000).toFixed(0).padStart(6)} s  ${module.relativeModuleId} (${module.project.name})`,
      );
    console.log(`The ten slowest files:\n${lines.join("\n")}`);
  },
};
