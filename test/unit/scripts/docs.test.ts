import { expect, test } from "vitest";
import { page } from "../../../scripts/docs/markdown.ts";
import { mistakesIn } from "../../../scripts/docs/mistakes.ts";

test.each([
  ["docs/operations/configuration.md", "/push.md#", "/posh.md#", "docs/guides/posh.md does not exist"],
  ["docs/operations/configuration.md", "/embedded.md)", "/embedded.md#no)", "docs/guides/embedded.md has no heading"],
  ["CONTRIBUTING.md", "npm run test:all", "npm run test:none", "package.json has no script test:none"],
  ["docs/operations/configuration.md", "| 26 ", "| 24 ", "row 1 must have: cairn-server |  | 26"],
  ["docs/operations/configuration.md", "| `PORT`", "| `PART`", "row 1 must have: PORT"],
  ["docs/guides/push.md", "npx --no -- cairn start", "npx cairn start", "npx may download a stranger's package"],
  ["README.md", "./cairn-server-*.tgz", "cairn-server", "cairn-server on npm is not ours"],
  ["python/README.md", "install ./python ", "install cairn-jobs ", "cairn-jobs on PyPI is not ours"],
  ["CONTRIBUTING.md", "`shared/domain/`", "`shared/realm/`", "shared/realm/ does not exist"],
  ["docs/operations/deploying.md", "| `send`", "| `manage`", "row 1 must have: producer | send"],
  ["docs/internals/adr/README.md", "| [0001]", "| [0000]", "row 1 must have: [0001]"],
  ["docs/reference/guarantees.md", "once (2)", "once (1)", "another guarantee has the number 1"],
  ["docs/reference/guarantees.md", "ended (5)", "ended (999)", "this guarantee needs a line with links in test/"],
  ["test/guarantees.md", "45. [", "999. [", "no heading of the guarantees ends with (999)"],
  ["docs/reference/limits.md", ": 1 MiB", ": 2 MiB", "MESSAGE_BYTES is 1048576"],
  ["docs/reference/limits.md", "`NAME_LENGTH`", "`NAME_SIZE`", "shared/domain/limits.ts has no constant NAME_SIZE"],
  ["docs/reference/errors.md", "(401)", "(402)", "item 1 must begin with: - `unauthorized` (401)"],
  [
    "test/guarantees.md",
    "/kill-sample.test.ts",
    "/gone.test.ts",
    "test/client/coordinator/gone.test.ts does not exist",
  ],
  ["docs/README.md", "# The manual", "# The manual of 36adadd", "call the release 36adadd by its name"],
  ["docs/guides/queues.md", "share a queue", "share Partitions", 'a job user doesn\'t need "Partitions"'],
  ["docs/guides/retries.md", "for seven days", "for a write unit", 'a job user doesn\'t need "write unit"'],
  ["docs/reference/cost.md", "|  3.00 |", "|  4.00 |", "the units and the prices give"],
  ["client/src/message.ts", "@example", "@example\n * new Cairn();", "this example should call openCairn"],
])("%s: the check names the line where %s becomes %s", (path, right, wrong, mistake) => {
  const line = page(path)
    .split("\n")
    .findIndex((each) => each.includes(right));

  expect(mistakesIn(path, page(path).replace(right, wrong)).join("\n")).toContain(`${path}:${line + 1}: ${mistake}`);
});

test.each([
  ["A service of version 0.4 has neither feature.", "such as 0.4"],
  ["Since 0.5, it waits.", "such as 0.5"],
  ["It needs Cairn 0.6.", "such as 0.6"],
  ["Install `cairn-client` 0.5.0 first.", "such as 0.5.0"],
  ["With PGlite 0.4, a 0.3 service refuses it.", "such as 0.3"],
  ["A client of 0.4 gets `gone`.", "such as 0.4"],
  ["It works with [0.5 or later](../operations/upgrading.md).", "such as 0.5"],
  ["A send costs 2 WRU.", '"WRU"'],
  ["It takes 0.5 RCUs.", '"RCUs"'],
  ["Read units are cheap.", '"Read units"'],
  ["It uses one capacity unit.", '"capacity unit"'],
])("a guide may not say: %s", (line, mistake) => {
  expect(mistakesIn("docs/guides/new.md", line)).toEqual([expect.stringContaining(mistake)]);
  expect(mistakesIn("docs/operations/new.md", line)).toEqual([]);
});

test.each([
  "It waits 0.5 s, and never returns before 0.2 s.",
  "The service 0.5 to 1 seconds later has a progress of 0.4, or `0.5`.",
  "It costs $0.40, or 0.5 ACU.",
  "It needs `pg`, version 8.0.3 or later, and Kysely 0.29.",
  "PGlite 0.4 or later works, and so do TypeORM version 0.3.20 and `typeorm` before 0.4.",
  "Open http://10.0.0.1:8080 or 127.0.0.1.",
])("a guide may say: %s", (line) => {
  expect(mistakesIn("docs/guides/new.md", line)).toEqual([]);
});

test.each([
  ["defaults: ", "defaults: 1", `the README must say "Cairn's defaults: `],
  ["It costs $", "It costs $1", "by the reference, the README must say"],
  ["between $", "between $1", "by the reference, the README must say"],
  ["deployment costs $", "deployment costs $1", "by the reference, the README must say"],
])("the README's %s must have the reference's figures", (right, wrong, mistake) => {
  const text = page("README.md").replace(right, () => wrong);

  expect(mistakesIn("README.md", text)).toEqual([expect.stringContaining(mistake)]);
});

const inBlock = (line: string, fence = "```console"): string => `${fence}\n${line}\n${fence.replace(/\w+/, "")}`;

test.each([
  ["aws login  # or sign in", "a comment"],
  ["# First sign in.", "a comment"],
  ["echo \"it's\" # it's done", "a comment"],
  ["curl http://127.0.0.1:8080/dtx?state=prepared", "a pattern"],
  ["pip install pymysql[rsa]", "a pattern"],
  ["cairn start --database postgres://…", "use a variable"],
  ['cairn send mails "hello!world"', "from its history"],
  ['curl --aws-sigv4 "aws:amz:$AWS_REGION:execute-api"', "a modifier"],
  ["export AWS_REGION=us-east-1", "only its own region"],
])("no block of commands may have: %s", (line, mistake) => {
  for (const fence of ["```console", "```sh", "  ```bash"]) {
    expect(mistakesIn("python/README.md", inBlock(line, fence))).toEqual([expect.stringContaining(mistake)]);
  }
  expect(mistakesIn("python/README.md", inBlock(line, "```text"))).toEqual([]);
});

test.each([
  "cairn retry mails --error 'mailbox # … is full!?'",
  'curl "$cairn/dtx?state=prepared#top" -d "{\\"ids\\":[\\"$id\\"]}"',
  "curl http://127.0.0.1:$PORT/a#b; echo $? $!",
  "npm install ./cairn-server-*.tgz",
])("a block of commands may have: %s", (line) => {
  expect(mistakesIn("python/README.md", inBlock(line))).toEqual([]);
});

test("the contents must link to every page of the manual", () => {
  const text = page("docs/README.md").replace("(guides/push.md)", "(guides/retries.md)");

  expect(mistakesIn("docs/README.md", text)).toEqual([
    "docs/README.md:1: the contents lack a link to docs/guides/push.md",
  ]);
});
