// tags: slow needs-time
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, it } from "vitest";
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { useService } from "../../support/service.ts";
import { compileCache } from "../cli/cairn.ts";

const service = useService();

it.each([
  "guides/queues",
  "guides/keys-and-groups",
  "guides/retries",
  "guides/priorities",
  "guides/tenants",
  "guides/exchanges",
  "protocol/sessions",
  "protocol/xa",
  "guides/pause-and-rate-limit",
  "guides/results",
  "guides/history",
  "guides/running-jobs",
])("each example of docs/%s.md prints what is below it, and ends on its own", async (guide) => {
  expect.hasAssertions();
  const all = blocks(page(`docs/${guide}.md`));
  for (const [i, { language, lines }] of all.entries()) {
    if (language !== "js") continue;
    const flags = ["--conditions=cairn-source", "--input-type=module", "--eval", lines.join("\n")];
    const options = { env: { ...compileCache, CAIRN_URL: service.baseUrl, AWS_EC2_METADATA_DISABLED: "true" } };
    const output = await promisify(execFile)(process.execPath, flags, options);

    expect(output).toEqual({ stdout: `${all[i + 1]?.lines.join("\n")}\n`, stderr: "" });
  }
});
