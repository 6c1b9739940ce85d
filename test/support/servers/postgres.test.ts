// tags: slow nightly-on-newest-postgres
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { expect, it } from "vitest";
import { usePostgres } from "../postgres.ts";

const { CI, POSTGRES_BIN = "", SECOND_POSTGRES_BIN } = process.env;

const postgres = usePostgres();

const majorIn = (version: string): number => Number(/\d+/.exec(version)?.[0]);

const majorOfProgram = (folder: string): number =>
  majorIn(execFileSync(join(folder, "postgres"), ["--version"], { encoding: "utf8" }));

it("the tests' server has the chosen version: in CI, that is 15, and 18 or newer in the repeat", async ({ task }) => {
  const { rows } = await postgres.pool.query("SHOW server_version");
  const major = majorIn(rows[0].server_version);

  expect(major).toBe(majorOfProgram(POSTGRES_BIN));
  if (!CI) return;
  // Without this variable, there would be no repeat that could fail.
  const newest = majorOfProgram(SECOND_POSTGRES_BIN || expect.unreachable("run `. .ci/install` first"));
  expect(newest).toBeGreaterThanOrEqual(18);
  expect(major).toBe(task.file.projectName === "newest-postgres" ? newest : 15);
});
