// tags: nightly
/** The adapters rely on private fields, which differ between versions. So `sql.test.ts` runs again, in a copy that has other ones. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { flavours } from "../../../support/needs/mysql.ts";
import { hasPostgres } from "../../../support/needs/postgres.ts";
import { isLong } from "../../../support/suite/size.ts";
import { copyRepository, Project, repository, useFolder } from "../../../system/packages/project.ts";
import { packagesOf, versions } from "./versions.ts";

const folder = useFolder();
const canRun = Boolean(process.env.CI) || (hasPostgres() && flavours.includes("mariadb"));

it.runIf(canRun).each(["old", "newest"] as const)(
  "careless programs are safe on the %s drivers and ORMs",
  async (age) => {
    const copy = await copyRepository(join(folder, age));
    // The client's tests find these packages before those of the repository.
    const tests = new Project(join(copy.folder, "test/client"));
    await tests.install("--ignore-scripts", ...packagesOf(age));
    await tests.run("npm", "pkg", "set", "type=module");
    // Prisma 6 would download an engine that the tests don't use.
    const env = { ORM_VERSIONS: age, SUITE: "all", PRISMA_QUERY_ENGINE_LIBRARY: process.execPath };
    const first = Number.parseInt(process.env.SEED ?? "1", 10);
    Object.assign(copy.env, env, { SEED: `${first}-${first + (isLong ? 2 : 0)}` });
    const chosen = ["test/client/twins/careless/sql", "--project=slow", "--project=mariadb", "--maxWorkers=1"];
    const withWarnings = ["--reporter=default", "--silent=false"];
    const run = copy.start("node", "node_modules/vitest/vitest.mjs", "run", ...chosen, ...withWarnings);

    expect(await run.ended, run.output()).toBe(0);
    expect(run.output()).toMatch(/Test Files +2 passed/);
    expect(run.output()).not.toContain("CAIRN_OUTSIDE_TRANSACTION");
  },
);

it("the manual names these versions", () => {
  const page = readFileSync(join(repository, "docs/reference/compatibility.md"), "utf8").replace(/ +/g, " ");

  for (const [name, { old = "none", newest }] of Object.entries(versions)) {
    expect(page).toContain(`| \`${name}\` | ${old} | ${newest} |`);
  }
});
