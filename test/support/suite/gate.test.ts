import { expect, it } from "vitest";
import { nameOf } from "./durations.ts";
import { gate, problemsOf, problemsOfRelease, release } from "./gate.ts";
import { filesWith } from "./tags.ts";

it("a gate with the nightly files exceeds the budget", () => {
  const nightly = filesWith("nightly").map((file) => ({ file, project: "slow" }));

  expect(problemsOf([...gate, ...nightly])).toEqual([expect.stringContaining("its budget is 1440 s")]);
});

it("a release run that has each file twice exceeds its budget", () => {
  expect(problemsOfRelease([...release, ...release])).toEqual([expect.stringContaining("its budget is 6480 s")]);
});

it("a gate needs a test of each guarantee", () => {
  const without = gate.filter(({ file }) => file !== "test/api/messages/fields.test.ts");

  expect(problemsOf(without)).toContainEqual(expect.stringContaining("guarantee 9 has no test in the gate"));
});

it.each([
  ["dynamodb", "api/dtx/recover api/sessions/sessions api/asynchronous api/durability api/store-status"],
  ["embedded", "client/coordinator/transactions client/outbox/outbox client/db/long-jobs client/consuming/cancel"],
])("the gate repeats the heart of the product on %s", (project, names) => {
  const runs = names.split(" ").map((name) => nameOf({ file: `test/${name}.test.ts`, project }));

  expect(gate.map(nameOf)).toEqual(expect.arrayContaining(runs));
});
