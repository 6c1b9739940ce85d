/** The rules of a fence that only a race would show with a real driver. */
import { expect, it } from "vitest";
import { Fence } from "../../../../client/src/databases/postgres/fence.ts";
import { kindOf } from "../../../../client/src/databases/postgres/statement-kinds.ts";
import { fail, reasonOf, straggler } from "../../support/stragglers.ts";

/** Tries one statement of each kind, in this order. */
const passing = (fence: Fence) =>
  ["insert", "commit", "rollback to part", "rollback"].filter((text) => fence.admit(text) === undefined);

it.each(
  Object.entries({
    commit: ["COMMIT;", " commit and chain", "/* a */ end", "-- a\nEND WORK", "prepare transaction 'a'"],
    rollback: ["ROLLBACK", "rollback work", "/** a **/ abort", "rollback; select 'to'"],
    "rollback to": ["rollback to a", "ROLLBACK WORK TO a", 'rollback /* a */ transaction\nto savepoint "a"'],
    other: ["select 'commit'", "-- commit", "/* a */ select /* b */ commit", "prepare transactions as select 1", ""],
  }),
)("knows the spellings of a statement: %s", (kind, texts) => {
  expect(texts.map(kindOf)).toEqual(texts.map(() => kind));
});

it("passes only a ROLLBACK between the COMMIT and the return to the pool, and nothing afterwards", async () => {
  const fence = new Fence();
  await fence.hold(async () => {});

  expect(fence.admit("commit")).toBeUndefined();
  expect(passing(fence)).toEqual(["rollback"]);
  fence.noteReturn();
  expect(passing(fence)).toEqual([]);
  expect(fence.hook(() => passing(fence))).toEqual([]);
});

it.each(["hold", "run"] as const)("passes no COMMIT after the function has failed: %s", async (method) => {
  const fence = new Fence();
  await reasonOf(fence[method](fail));

  expect(passing(fence)).toEqual(["rollback to part", "rollback"]);
  expect(passing(fence)).toEqual(["rollback"]);
});

it("leaves a foreign transaction open after its commit, but not after a ROLLBACK", () => {
  const fence = new Fence();

  expect(passing(fence)).toHaveLength(4);
  expect(passing(fence)).toEqual(["commit", "rollback"]);
});

it("knows a failed nested transaction inside the nested transaction of another connection", async () => {
  const [fence, other, late] = [new Fence(), new Fence(), straggler()];
  const insertOnBoth = () =>
    expect([other, fence].map((one) => one.admit("insert"))).toEqual([undefined, expect.any(Error)]);
  await reasonOf(fence.nested(() => late.failBeside(() => other.nested(insertOnBoth))));

  expect(await late.resume()).toBe("no error");
});

it.each(["BEGIN", "/* a */ start transaction read write"])(
  "opens again at %s only while a foreign function goes on",
  async (begin) => {
    const [running, failed, returned, own] = [new Fence(), new Fence(), new Fence(), new Fence()];
    running.admit("rollback");
    await reasonOf(failed.run(() => failed.admit("rollback") ?? fail()));
    returned.admit("rollback");
    returned.noteReturn();
    await reasonOf(own.hold(async () => own.admit("rollback")));

    expect(running.admit(begin)).toBeUndefined();
    expect(running.lacksEnd).toBe(true);
    for (const fence of [failed, returned, own]) expect(fence.admit(begin)).toBeInstanceOf(Error);
  },
);
