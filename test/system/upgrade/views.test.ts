// tags: nightly
/** The views in a dump of their database. */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import type pg from "pg";
import { expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { storeViews } from "../../../local/index.ts";
import { postgresPrograms } from "../../pin/stores.ts";
import { client } from "../../support/http/client.ts";
import { startService } from "../../support/servers/service.ts";
import { useApplications } from "../embedded/rig.ts";
import { compareWithApi, type Sql } from "../postgres/views/compare.ts";
import { Workload } from "../postgres/views/workload.ts";

const newApp = await useApplications();

const sqlOn =
  (pool: pg.Pool): Sql =>
  async (text) =>
    (await pool.query(text)).rows;

const run = (program: string, args: readonly string[], input?: Buffer): Buffer =>
  execFileSync(join(postgresPrograms(), program), args, { input, stdio: "pipe", maxBuffer: Number.POSITIVE_INFINITY });

it("the views agree with the API before and after a dump and a restore", async () => {
  const original = await newApp();
  const env = {
    CAIRN_DATABASE: original.url,
    CAIRN_TABLE: undefined,
    DYNAMODB_ENDPOINT: undefined,
    SQS_ENDPOINT: undefined,
  };
  const service = await startService({ env });
  onTestFinished(async () => void (await service.stop()));
  await original.pool.query(`${storeViews()} create role reader login;
    grant usage on schema cairn_views to reader; grant select on all tables in schema cairn_views to reader`);
  const cairn = new Cairn({ url: service.baseUrl });
  const compare = (): Promise<readonly unknown[]> => compareWithApi(sqlOn(original.pool), "cairn", cairn, "jobs");
  const workload = new Workload(client(service.baseUrl), "jobs", 1);
  await workload.declare();
  await workload.run(workload.commonSteps(), compare);
  const before = await compare();
  expect(before).toEqual(expect.arrayContaining(["running", "retrying", "failed", "cancelled", "timer held"]));

  const restored = await newApp();
  run("pg_restore", ["--exit-on-error", `--dbname=${restored.url}`], run("pg_dump", ["--format=custom", original.url]));
  const asReader = sqlOn(restored.newPool({ user: "reader" }));
  const after = await compareWithApi(asReader, "cairn", await restored.embed(), "jobs");
  expect(after.toSorted()).toEqual(before.toSorted());

  const staging = await newApp();
  const copy = (...flags: readonly string[]): Buffer =>
    run(
      "pg_restore",
      ["--single-transaction", `--dbname=${staging.url}`],
      run("pg_dump", ["--format=custom", ...flags, original.url]),
    );
  expect(() => copy("--exclude-schema=cairn_service")).toThrow("cairn_service.records");
  expect(() => copy("--exclude-schema=cairn_service", "--exclude-schema=cairn_views")).not.toThrow();
});
