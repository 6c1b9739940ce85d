// tags: nightly
/** A few files, run from the shell of a user. `whole-run.test.ts` runs most of `npm test` there. */
import { expect, it } from "vitest";
import { withoutSettings } from "../servers/shell-settings.ts";
import { itInRelease } from "./release-only.ts";
import { npmTest, openUsersShell } from "./users-shell.ts";

/** One for each rig: a service in its own process, the handlers in the test's process, and a table alone. */
const sample = [
  "test/client/sending/json-changes.test.ts",
  "test/api/dtx/xid.test.ts",
  "test/broker/queues/growing-lanes.test.ts",
];

it("tests on a user's DynamoDB touch nothing that the shell names, and delete their tables", async () => {
  const shell = await openUsersShell();
  const { code, output } = await shell.run([...npmTest, ...sample, "--maxWorkers=1"]).ended;

  expect(code, output).toBe(0);
  await shell.expectUntouched();
});

const interrupt = async (signal: NodeJS.Signals): Promise<void> => {
  const shell = await openUsersShell();
  const run = shell.run([...npmTest, "test/api/dtx", "--maxWorkers=1"]);
  await expect.poll(shell.newTables, { timeout: 600_000 }).not.toEqual([]);
  run.signal(signal);

  expect((await run.ended).code).not.toBe(0);
  await shell.expectUntouched();
};

it("a run that Ctrl-C interrupts leaves no table", () => interrupt("SIGINT"));

itInRelease.each(["SIGHUP", "SIGKILL"] as const)("a run that %s ends leaves no table", interrupt);

itInRelease("a run whose tests fail leaves no table", async () => {
  const shell = await openUsersShell();
  const { code, output } = await shell.run([...npmTest, "test/api/dtx/xid.test.ts", "--testTimeout=1"]).ended;

  expect([code, output]).toEqual([1, expect.stringContaining("Test timed out")]);
  await shell.expectUntouched();
});

it("an https endpoint is refused before anything is sent", async () => {
  const shell = await openUsersShell();
  const DYNAMODB_ENDPOINT = `https://${shell.otherAddress}`;
  const { code, output } = await shell.run([...npmTest, ...sample], { DYNAMODB_ENDPOINT }).ended;

  expect([code, output]).toEqual([1, expect.stringContaining("speaks only plain HTTP")]);
  await shell.expectUntouched();
});

itInRelease("an endpoint that doesn't answer is reported before any test runs", async () => {
  const shell = await openUsersShell();
  const DYNAMODB_ENDPOINT = `http://${shell.otherAddress}`;
  const { code, output } = await shell.run([...npmTest, ...sample], { DYNAMODB_ENDPOINT }).ended;

  expect([code, output]).toEqual([1, expect.stringContaining("start that DynamoDB, or unset DYNAMODB_ENDPOINT")]);
});

itInRelease.each([
  "examples/lines/demo.ts",
  "examples/orders/run.ts --orders 20",
  "--conditions=cairn-source examples/serverless/run.ts --orders 2",
  "--conditions=cairn-source examples/first.ts",
  "examples/tour/tour.ts",
  "bench/bench.ts --capacity",
])("`node %s` touches nothing that the shell names, and leaves no table", async (command) => {
  const shell = await openUsersShell();
  const { code, output } = await shell.run(command.split(" ")).ended;

  expect(code, output).toBe(0);
  await shell.expectUntouched();
});

it("any variable of Cairn or of PostgreSQL's clients counts as a setting, but the folders of programs don't", () => {
  const programs = { PATH: "/bin", POSTGRES_BIN: "/postgres", MYSQL_BIN: "/mysql" };
  const settings = { CAIRN_NOT_YET_INVENTED: "1", PGSERVICE: "shop", MYSQL_HOST: "db", AWS_ENDPOINT_URL_SQS: "x" };

  expect(withoutSettings({ ...programs, ...settings })).toEqual(programs);
});
