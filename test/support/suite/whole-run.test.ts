// tags: nightly
import { expect, it } from "vitest";
import { quickFiles } from "./gate.ts";
import { filesOn } from "./repeats.ts";
import { npmTest, openUsersShell } from "./users-shell.ts";

const LIMIT_MS = 2 * 3_600_000;

/** A full run repeats these on DynamoDB anyway, and `isolation.test.ts` has one of them for each rig. */
const repeated = filesOn("dynamodb", true);
const others = quickFiles.filter((file) => !repeated.includes(file));

it("the rest of `npm test` passes on a user's DynamoDB, and leaves it as it was", { timeout: LIMIT_MS }, async () => {
  const shell = await openUsersShell();
  const run = shell.run([...npmTest, ...others, "--maxWorkers=2", "--testTimeout=900000", "--hookTimeout=900000"]);
  await expect.poll(shell.newTables, { interval: 1_000, timeout: 900_000 }).not.toEqual([]);
  const { code, output } = await run.ended;

  await shell.expectUntouched();
  expect(code, output).toBe(0);
});
