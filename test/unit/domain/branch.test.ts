import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  applyTimeouts,
  type Branch,
  hasOperations,
  isRollingBack,
  markRollbackOnly,
  open,
  stateNameOf,
  timeoutOrDefault,
} from "../../../shared/domain/branch.ts";
import { branchIn, deadlineMs, here, nowMs, other, type Situation, situations, startedMs, xid } from "./branches.ts";

type Fate = "alive" | "detached" | "dead";

const fates =
  (ofHere: Fate, ofOther: Fate = "alive") =>
  (session: { readonly name: string }): Fate =>
    session.name === "here" ? ofHere : ofOther;

/** The branch's state and associations. */
const seen = (branch: Branch): string => {
  const who = branch.associations.map((a) => `${a.name}${a.isSuspended ? " suspended" : ""}`);
  return [stateNameOf(branch), ...who].join(", ");
};

const unchanged = (...of: readonly Situation[]) => of.map((situation) => [situation, "same"] as const);

const neverChanged = unchanged(
  "prepared",
  "heuristically-committed",
  "heuristically-rolled-back",
  "deciding to commit",
  "deciding to roll back",
  "deciding, an operator's commit",
  "deciding, an operator's rollback",
);

type Cells = readonly (readonly [Situation, string])[];

/**
 * The section "Sessions and deadlines" of `docs/protocol/xa.md`, for a branch that `here` and `other` were associated
 * with.
 */
const rows: readonly { readonly event: string; readonly meeting: (b: Branch) => Branch; readonly cells: Cells }[] = [
  {
    event: "nothing has happened",
    meeting: (branch) => applyTimeouts(branch, fates("alive"), nowMs),
    cells: unchanged(...situations),
  },
  {
    event: "the session was detached",
    meeting: (branch) => applyTimeouts(branch, fates("detached"), nowMs),
    cells: [
      ["active", "rollback-only"],
      ["active, joined by another", "rollback-only, other"],
      ["active by another, suspended here", "rollback-only, other"],
      ["suspended", "rollback-only"],
      ["suspended, by another too", "rollback-only, other suspended"],
      ["rollback-only, active here", "rollback-only"],
      ["rollback-only, suspended here", "rollback-only"],
      ["timed-out, active here", "timed-out"],
      ["timed-out, suspended here", "timed-out"],
      ...unchanged("active by another only", "idle", "rollback-only", "timed-out"),
      ...unchanged("rollback-only, active by another", "timed-out, active by another"),
      ...neverChanged,
    ],
  },
  {
    event: "the session has expired or was resumed",
    meeting: (branch) => applyTimeouts(branch, fates("dead"), nowMs),
    cells: [
      ["active", "rollback-only"],
      ["active, joined by another", "rollback-only, other"],
      ["active by another only", "rollback-only, other"],
      ["active by another, suspended here", "rollback-only, other"],
      ["suspended", "rollback-only"],
      ["suspended, by another too", "rollback-only, other suspended"],
      ["idle", "rollback-only"],
      ["rollback-only, active here", "rollback-only"],
      ["rollback-only, suspended here", "rollback-only"],
      ["timed-out, active here", "timed-out"],
      ["timed-out, suspended here", "timed-out"],
      ...unchanged("rollback-only", "timed-out"),
      ...unchanged("rollback-only, active by another", "timed-out, active by another"),
      ...neverChanged,
    ],
  },
  {
    event: "the deadline has passed",
    meeting: (branch) => applyTimeouts(branch, fates("alive"), deadlineMs),
    cells: [
      ["active", "timed-out, here"],
      ["active, joined by another", "timed-out, here, other"],
      ["active by another only", "timed-out, other"],
      ["active by another, suspended here", "timed-out, here suspended, other"],
      ["suspended", "timed-out, here suspended"],
      ["suspended, by another too", "timed-out, here suspended, other suspended"],
      ["idle", "timed-out"],
      ["rollback-only", "timed-out"],
      ["rollback-only, active here", "timed-out, here"],
      ["rollback-only, suspended here", "timed-out, here suspended"],
      ["rollback-only, active by another", "timed-out, other"],
      ...unchanged("timed-out", "timed-out, active here", "timed-out, suspended here", "timed-out, active by another"),
      ...neverChanged,
    ],
  },
];

describe.each(rows)("a branch, when $event", ({ meeting, cells }) => {
  it("has a cell for every situation", () => {
    expect(cells.map(([situation]) => situation).sort()).toEqual([...situations].sort());
  });

  it.each(cells)("on %s → %s", (situation, expected) => {
    const branch = branchIn(situation);
    const met = meeting(branch);
    if (expected === "same") return expect(met).toBe(branch);
    expect(seen(met)).toBe(expected);
    expect(met.version).toBe(branch.version + 1);
    // A second call changes nothing, so the branch is not written twice.
    expect(meeting(met)).toBe(met);
  });
});

describe("applyTimeouts", () => {
  const anySituation = fc.constantFrom(...situations);
  const anyFate = fc.constantFrom<Fate>("alive", "detached", "dead");
  const anyTime = fc.constantFrom(startedMs, deadlineMs - 1, deadlineMs, deadlineMs + 1);

  it("changes nothing when it is called again at the same time", async () => {
    await fc.assert(
      fc.property(anySituation, anyFate, anyFate, anyTime, (situation, ofHere, ofOther, atMs) => {
        const met = applyTimeouts(branchIn(situation), fates(ofHere, ofOther), atMs);
        expect(applyTimeouts(met, fates(ofHere, ofOther), atMs)).toBe(met);
      }),
    );
  });

  it("removes the associations of ended sessions, unless the branch is prepared or decided", async () => {
    await fc.assert(
      fc.property(anySituation, anyFate, anyFate, anyTime, (situation, ofHere, ofOther, atMs) => {
        const fate = fates(ofHere, ofOther);
        const met = applyTimeouts(branchIn(situation), fate, atMs);
        expect(met.associations.filter((a) => fate(a) !== "alive")).toEqual([]);
      }),
    );
  });

  it("never changes the operations, the deadline or the incarnation", async () => {
    await fc.assert(
      fc.property(anySituation, anyFate, anyTime, (situation, fate, atMs) => {
        const branch = branchIn(situation);
        const { state, associations, version, ...kept } = applyTimeouts(branch, fates(fate), atMs);
        expect(branch).toMatchObject(kept);
      }),
    );
  });
});

describe("a new branch", () => {
  it("is active, with one session and a future deadline", () => {
    const branch = open(xid, "i", here, 90, startedMs);
    expect(seen(branch)).toBe("active, here");
    expect(branch).toMatchObject({ xid, incarnation: "i", session: "here", workers: [here], messages: 0 });
    expect([branch.operations, branch.blocks]).toEqual([[], []]);
    expect(branch.deadlineMs).toBe(startedMs + 90_000);
  });

  it("uses the default timeout for 0", () => {
    expect(open(xid, "i", here, 0, startedMs).deadlineMs).toBe(startedMs + 60_000);
    expect([timeoutOrDefault(0), timeoutOrDefault(1), timeoutOrDefault(3600)]).toEqual([60, 1, 3600]);
  });

  it("starts above any version that an earlier incarnation can have reached with one write per millisecond", () => {
    const older = branchIn("idle");
    expect(open(xid, "j", other, 60, startedMs + 1000).version).toBeGreaterThan(older.version + 999);
  });
});

describe("a rollback-only branch", () => {
  it("names the session whose end caused it", () => {
    const reasonOf = ({ state }: Branch) => (state.name === "rollback-only" ? state.reason : state.name);
    const ended = "ended before the branch was prepared";
    expect(reasonOf(applyTimeouts(branchIn("active"), fates("detached"), nowMs))).toBe(`session here ${ended}`);
    expect(reasonOf(applyTimeouts(branchIn("idle"), fates("alive", "dead"), nowMs))).toBe(`session other ${ended}`);
    expect(reasonOf(markRollbackOnly(branchIn("idle"), "no room"))).toBe("no room");
  });

  const work = { kind: "remove", id: "o", indexes: [0], bytes: 1, holdsAllUnsettled: true } as const;
  const batch = { name: "q", generation: "g", partition: 0, position: 0 };

  it.each([
    ["on its record", { operations: [{ ...work, batch }] }],
    ["in a block", { blocks: [7] }],
  ])("is rolling back while it lists operations %s", (_, listed) => {
    const branch = { ...branchIn("idle"), ...listed };
    expect(hasOperations(branch)).toBe(true);
    expect(isRollingBack(branch)).toBe(false);
    const rollbackOnly = markRollbackOnly(branch, "for the test");
    expect(isRollingBack(rollbackOnly)).toBe(true);
    expect(isRollingBack({ ...rollbackOnly, operations: [], blocks: [] })).toBe(false);
    expect(isRollingBack({ ...branchIn("timed-out"), ...listed })).toBe(true);
    expect(isRollingBack({ ...branchIn("prepared"), ...listed })).toBe(false);
  });
});
