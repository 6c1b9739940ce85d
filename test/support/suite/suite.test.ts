// tags: nightly
import { spawnSync } from "node:child_process";
import { expect, it } from "vitest";
import { nameOf } from "./durations.ts";
import { gate, release } from "./gate.ts";
import { filesOn } from "./repeats.ts";
import { allFiles, filesWith, tagsIn } from "./tags.ts";

/** The files that vitest would run on a machine without PostgreSQL. */
const list = (env: NodeJS.ProcessEnv) =>
  spawnSync(process.execPath, ["node_modules/vitest/vitest.mjs", "list", "--filesOnly"], {
    cwd: new URL("../../../", import.meta.url),
    env: { PATH: "", SUITE: "all", ...env },
    encoding: "utf8",
  });

const needing = ["test/client/coordinator/transactions.test.ts", "test/system/examples/orders.test.ts"];

it("leaves out the tests that need PostgreSQL, and says which and how to get them", () => {
  const { status, stdout, stderr } = list({});

  expect(status, stderr).toBe(0);
  expect(stdout).toContain("test/client/queues/queue.test.ts");
  expect(needing.filter((file) => stdout.includes(file))).toEqual([]);
  expect(needing.filter((file) => stderr.includes(file))).toEqual(needing);
  expect(stderr.match(/install PostgreSQL/g)).toHaveLength(1);
});

it("leaves out nothing in CI, so that they fail there", () => {
  const { stdout } = list({ CI: "true" });

  expect(needing.filter((file) => stdout.includes(file))).toEqual(needing);
});

it("runs each file in `npm test` or in `npm run test:slow`, unless it is nightly", () => {
  const listed = (SUITE: string) => list({ CI: "true", SUITE }).stdout.match(/(?<=(quick|slow)\S* +)test\/\S+/g) ?? [];

  expect([...listed("quick"), ...listed("slow"), ...filesWith("nightly")].sort()).toEqual(allFiles);
});

it.each([
  ["the gate", ["quick", "slow"], gate],
  ["the release run", ["all"], release],
])("the budget of %s counts the files and repeats that it runs", (_, suites, runs) => {
  const listed = suites.flatMap((SUITE) => {
    const { stdout } = list({ CI: "true", NO_COLOR: "1", SECOND_POSTGRES_BIN: "newest", SUITE });
    return [...stdout.matchAll(/\[(.+)\] +(test\/\S+)/g)].map(([, project, file]) => `${file} (${project})`);
  });

  expect(listed.sort()).toEqual(runs.map(nameOf).sort());
});

it.each(["dynamodb", "postgres-store"] as const)(
  "a full run repeats the core of the API on %s, without a tag",
  (repeat) => {
    const core = ["messages/order", "messages/keys", "dtx/recover", "dtx/packs", "queues/redrive", "timer-keys"];

    expect(filesOn(repeat, true)).toEqual(expect.arrayContaining(core.map((name) => `test/api/${name}.test.ts`)));
    expect(filesOn(repeat, true)).toEqual(expect.arrayContaining([...filesOn(repeat, false)]));
  },
);

it("a full run has the packed construct and AWS's validator", () => {
  const { stdout } = list({ CI: "true" });

  expect(stdout).toContain("test/system/packages/cdk.test.ts");
  expect(stdout).toContain("test/system/cdk/validator.test.ts");
});

it("refuses a misspelled tag", () => {
  expect(() => tagsIn("a.test.ts", "// tags: slow on-maria\n")).toThrow('a.test.ts has the unknown tag "on-maria"');
});
