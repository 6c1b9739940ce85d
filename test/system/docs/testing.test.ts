// tags: nightly
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { usePostgres } from "../../support/postgres.ts";

const postgres = usePostgres();
const examples = blocks(page("docs/guides/testing.md")).map(({ lines }) => lines.join("\n"));

test.each(examples)("example %$ of docs/guides/testing.md passes, and its process ends", async (program) => {
  const args = [
    "--conditions=cairn-source",
    "--test-reporter=tap",
    "--input-type=module-typescript",
    "--eval",
    program,
  ];
  const { stdout } = await promisify(execFile)(process.execPath, args, {
    timeout: 120_000,
    env: { ...process.env, ...postgres.env },
  });

  expect(stdout).toContain("# pass 1\n# fail 0");
});
