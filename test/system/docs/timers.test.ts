// tags: nightly
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, it } from "vitest";
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { usePostgres } from "../../support/postgres.ts";
import { useService } from "../../support/service.ts";
import { bundled } from "../cli/cairn.ts";
import { programsIn, runProgram } from "./programs.ts";

const script = await bundled();
const service = useService();
const postgres = usePostgres("fsync=on");
const all = blocks(page("docs/guides/timers.md"));

const run = (program: string, ...args: string[]) => {
  const env = { ...process.env, ...postgres.env, CAIRN_URL: service.baseUrl, NODE: process.execPath, SCRIPT: script };
  return promisify(execFile)(program, args, { env });
};

it.each(programsIn(page("docs/guides/timers.md")))(
  "example %# of docs/guides/timers.md prints what is below it, and ends on its own",
  async ({ code, output }) => {
    expect(await runProgram(code, postgres.env)).toEqual({ stdout: output, stderr: "" });
  },
);

it("the commands of docs/guides/timers.md run as printed", async () => {
  const lines = all.find(({ language }) => language === "sh")?.lines ?? [];
  const { stdout, stderr } = await run("bash", "-ec", ['cairn() { "$NODE" "$SCRIPT" "$@"; }', ...lines].join("\n"));

  expect(stderr).toBe("");
  expect(stdout).toMatch(/^trial-7 +\S+Z +due in 13 d +once +\{"user":7\}$/m);
  expect(stdout).toMatch(/^weekly +\S+Z +due .* 0 8 \* \* MON \(Europe\/Berlin\) +\{"kind":"news"\}$/m);
  expect(stdout).toContain('"timeZone": "Europe/Berlin"');
  expect(stdout).toContain("Timer trial-7 of digests is cancelled.\n");
});
