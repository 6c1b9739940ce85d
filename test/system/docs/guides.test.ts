// tags: slow needs-time
import { expect, it } from "vitest";
import { page } from "../../../scripts/docs/markdown.ts";
import { usePostgres } from "../../support/postgres.ts";
import { useService } from "../../support/service.ts";
import { programsIn, runProgram } from "./programs.ts";

const service = useService();
const postgres = usePostgres("fsync=on");

it.each([
  "guides/queues",
  "guides/bodies",
  "guides/keys-and-groups",
  "guides/retries",
  "guides/tenants",
  "guides/exchanges",
  "protocol/sessions",
  "guides/pause-and-rate-limit",
  "guides/cohorts",
  "guides/results",
  "guides/history",
])("each example of docs/%s.md prints what is below it, and ends on its own", async (guide) => {
  expect.hasAssertions();
  for (const { code, output } of programsIn(page(`docs/${guide}.md`))) {
    const env = { ...postgres.env, CAIRN_URL: service.baseUrl };

    expect(await runProgram(code, env)).toEqual({ stdout: output, stderr: "" });
  }
});
