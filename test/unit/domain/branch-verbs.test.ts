import { describe, expect, it } from "vitest";
import { type Branch, stateNameOf } from "../../../shared/domain/branch.ts";
import {
  checkEndFlags,
  checkMayWork,
  checkStartFlags,
  commit,
  decideByOperator,
  end,
  forget,
  isSuccess,
  join,
  prepare,
  resume,
  rollback,
  setTimeout,
  startKnown,
  unknownBranch,
  type VerbDecision,
} from "../../../shared/domain/branch-verbs.ts";
import { isRefusal, type Refusal } from "../../../shared/domain/refusal.ts";
import { branchIn, here, nowMs, type Situation, situations, stranger, xid } from "./branches.ts";

/** The XA status, or the AMQP code of the refusal, and the branch's new state. */
type Cell = 404 | 409 | 503 | 530 | readonly [xa: string, becomes: string];

const codes: Partial<Record<Refusal["refusal"], Cell>> = {
  "not-found": 404,
  "illegal-state": 409,
  "command-invalid": 503,
  "not-allowed": 530,
};

/** The branch's new state and associations; `none` if it is deleted, `same` if nothing is written. */
const resultOf = (verdict: VerbDecision | undefined): Cell => {
  if (verdict === undefined) return ["OK", "same"];
  if (isRefusal(verdict)) return codes[verdict.refusal] ?? ["refused", verdict.refusal];
  switch (verdict.effect) {
    case "nothing":
      return [short(verdict.xa), "same"];
    case "store":
      return [short(verdict.xa), seen(verdict.branch)];
    case "prepare":
      return ["OK", seen(verdict.branch)];
    case "complete":
      return ["OK", verdict.leaves === "none" ? `none: ${verdict.outcome}` : `heuristic: ${verdict.outcome}`];
    case "drop":
      return [short(verdict.xa), "none: rollback"];
    case "forget":
      return ["OK", "none"];
  }
};

const short = (xa: string): string => xa.replace("XA_", "");

const seen = (branch: Branch): string => {
  const who = branch.associations.map((a) => `${a.name}${a.isSuspended ? " suspended" : ""}`);
  return [stateNameOf(branch), ...who].join(", ");
};

const all = <C>(cell: C, ...of: readonly Situation[]): Partial<Record<Situation, C>> =>
  Object.fromEntries(of.map((situation) => [situation, cell]));

const deciding = [
  "deciding to commit",
  "deciding to roll back",
  "deciding, an operator's commit",
  "deciding, an operator's rollback",
] as const;
const heuristics = ["heuristically-committed", "heuristically-rolled-back"] as const;
const open = [
  "active",
  "active, joined by another",
  "active by another only",
  "active by another, suspended here",
  "suspended",
  "suspended, by another too",
] as const;
const rollbackOnlyOpen = [
  "rollback-only, active here",
  "rollback-only, suspended here",
  "rollback-only, active by another",
] as const;
const timedOut = [
  "timed-out",
  "timed-out, active here",
  "timed-out, suspended here",
  "timed-out, active by another",
] as const;

const rollsBackWhenTimedOut = all<Cell>(["RBTIMEOUT", "none: rollback"], ...timedOut);
/** A verb that contradicts the operator stores that, in the same state. */
const tellsTheHeuristic = (asked: "commit" | "rollback"): Partial<Record<Situation, Cell>> => ({
  "heuristically-committed": ["HEURCOM", asked === "commit" ? "same" : "heuristically-committed"],
  "heuristically-rolled-back": ["HEURRB", asked === "rollback" ? "same" : "heuristically-rolled-back"],
});

interface Row {
  readonly command: string;
  readonly run: (branch: Branch) => VerbDecision | undefined;
  readonly cells: Partial<Record<Situation, Cell>>;
}

/**
 * The verbs of `docs/protocol/xa.md`, written from the page. Cells that the page leaves empty follow from its other
 * rules.
 */
const rows: readonly Row[] = [
  { command: "start", run: startKnown, cells: all<Cell>(530, ...situations) },
  {
    command: "start join by one who is not in it",
    run: (branch) => join(branch, stranger),
    cells: {
      active: ["OK", "active, here, stranger"],
      "active, joined by another": ["OK", "active, here, other, stranger"],
      "active by another only": ["OK", "active, other, stranger"],
      "active by another, suspended here": ["OK", "active, here suspended, other, stranger"],
      suspended: ["OK", "active, here suspended, stranger"],
      "suspended, by another too": ["OK", "active, here suspended, other suspended, stranger"],
      idle: ["OK", "active, stranger"],
      ...all<Cell>(["RBROLLBACK", "same"], "rollback-only", ...rollbackOnlyOpen),
      ...all<Cell>(["RBTIMEOUT", "same"], ...timedOut),
      ...all<Cell>(409, "prepared", ...heuristics),
      ...all<Cell>(530, ...deciding),
    },
  },
  {
    command: "start join by one who may be in it already",
    run: (branch) => join(branch, here),
    cells: {
      ...all<Cell>(409, ...open),
      "active by another only": ["OK", "active, other, here"],
      idle: ["OK", "active, here"],
      ...all<Cell>(["RBROLLBACK", "same"], "rollback-only", "rollback-only, active by another"),
      ...all<Cell>(409, "rollback-only, active here", "rollback-only, suspended here"),
      ...all<Cell>(["RBTIMEOUT", "same"], ...timedOut),
      ...all<Cell>(409, "prepared", ...heuristics),
      ...all<Cell>(530, ...deciding),
    },
  },
  {
    command: "start resume",
    run: (branch) => resume(branch, here),
    cells: {
      suspended: ["OK", "active, here"],
      "suspended, by another too": ["OK", "active, here, other suspended"],
      "active by another, suspended here": ["OK", "active, here, other"],
      ...all<Cell>(["OK", "same"], "active", "active, joined by another"),
      "rollback-only, suspended here": ["RBROLLBACK", "same"],
      "timed-out, suspended here": ["RBTIMEOUT", "same"],
      ...all<Cell>(503, "active by another only", "idle", "prepared", ...heuristics),
      ...all<Cell>(503, "rollback-only", "rollback-only, active here", "rollback-only, active by another"),
      ...all<Cell>(503, "timed-out", "timed-out, active here", "timed-out, active by another"),
      ...all<Cell>(530, ...deciding),
    },
  },
  {
    command: "end",
    run: (branch) => end(branch, xid, here, { suspend: false, fail: false }),
    cells: {
      active: ["OK", "idle"],
      "active, joined by another": ["OK", "active, other"],
      "active by another, suspended here": ["OK", "active, other"],
      suspended: ["OK", "idle"],
      "suspended, by another too": ["OK", "suspended, other suspended"],
      ...all<Cell>(["RBROLLBACK", "rollback-only"], "rollback-only, active here", "rollback-only, suspended here"),
      ...all<Cell>(["RBTIMEOUT", "timed-out"], "timed-out, active here", "timed-out, suspended here"),
      ...all<Cell>(409, "active by another only", "idle", "prepared", ...heuristics, ...deciding),
      ...all<Cell>(409, "rollback-only", "rollback-only, active by another"),
      ...all<Cell>(409, "timed-out", "timed-out, active by another"),
    },
  },
  {
    command: "end fail",
    run: (branch) => end(branch, xid, here, { suspend: false, fail: true }),
    cells: {
      ...all<Cell>(["RBROLLBACK", "rollback-only"], "active", "suspended"),
      "active, joined by another": ["RBROLLBACK", "rollback-only, other"],
      "active by another, suspended here": ["RBROLLBACK", "rollback-only, other"],
      "suspended, by another too": ["RBROLLBACK", "rollback-only, other suspended"],
      ...all<Cell>(["RBROLLBACK", "rollback-only"], "rollback-only, active here", "rollback-only, suspended here"),
      ...all<Cell>(["RBTIMEOUT", "timed-out"], "timed-out, active here", "timed-out, suspended here"),
      ...all<Cell>(409, "active by another only", "idle", "prepared", ...heuristics, ...deciding),
      ...all<Cell>(409, "rollback-only", "rollback-only, active by another"),
      ...all<Cell>(409, "timed-out", "timed-out, active by another"),
    },
  },
  {
    command: "end suspend",
    run: (branch) => end(branch, xid, here, { suspend: true, fail: false }),
    cells: {
      active: ["OK", "suspended, here suspended"],
      "active, joined by another": ["OK", "active, here suspended, other"],
      ...all<Cell>(409, "active by another, suspended here", "suspended", "suspended, by another too"),
      ...all<Cell>(["RBROLLBACK", "rollback-only"], "rollback-only, active here", "rollback-only, suspended here"),
      ...all<Cell>(["RBTIMEOUT", "timed-out"], "timed-out, active here", "timed-out, suspended here"),
      ...all<Cell>(409, "active by another only", "idle", "prepared", ...heuristics, ...deciding),
      ...all<Cell>(409, "rollback-only", "rollback-only, active by another"),
      ...all<Cell>(409, "timed-out", "timed-out, active by another"),
    },
  },
  {
    command: "prepare",
    run: (branch) => prepare(branch, nowMs),
    cells: {
      idle: ["OK", "prepared"],
      "rollback-only": ["RBROLLBACK", "same"],
      prepared: ["OK", "same"],
      ...rollsBackWhenTimedOut,
      ...all<Cell>(409, ...open, ...rollbackOnlyOpen, ...heuristics, ...deciding),
    },
  },
  {
    command: "commit onePhase",
    run: (branch) => commit(branch, true),
    cells: {
      idle: ["OK", "none: commit"],
      "rollback-only": ["RBROLLBACK", "none: rollback"],
      ...rollsBackWhenTimedOut,
      ...tellsTheHeuristic("commit"),
      "deciding to commit": ["OK", "none: commit"],
      "deciding to roll back": ["refused", "other-outcome"],
      ...all<Cell>(409, ...open, ...rollbackOnlyOpen, "prepared"),
      ...all<Cell>(409, "deciding, an operator's commit", "deciding, an operator's rollback"),
    },
  },
  {
    command: "commit twoPhase",
    run: (branch) => commit(branch, false),
    cells: {
      prepared: ["OK", "none: commit"],
      "rollback-only": ["RBROLLBACK", "none: rollback"],
      ...rollsBackWhenTimedOut,
      ...tellsTheHeuristic("commit"),
      "deciding to commit": ["OK", "none: commit"],
      "deciding to roll back": ["refused", "other-outcome"],
      ...all<Cell>(409, ...open, ...rollbackOnlyOpen, "idle"),
      ...all<Cell>(409, "deciding, an operator's commit", "deciding, an operator's rollback"),
    },
  },
  {
    command: "rollback",
    run: rollback,
    cells: {
      ...all<Cell>(["OK", "none: rollback"], "idle", "rollback-only", "prepared", "deciding to roll back"),
      ...rollsBackWhenTimedOut,
      ...tellsTheHeuristic("rollback"),
      "deciding to commit": ["refused", "other-outcome"],
      ...all<Cell>(409, ...open, ...rollbackOnlyOpen),
      ...all<Cell>(409, "deciding, an operator's commit", "deciding, an operator's rollback"),
    },
  },
  {
    command: "forget",
    run: forget,
    cells: {
      ...all<Cell>(["OK", "none"], ...heuristics),
      ...all<Cell>(409, ...open, "idle", "rollback-only", ...rollbackOnlyOpen, "prepared", ...timedOut, ...deciding),
    },
  },
  {
    command: "heuristic commit",
    run: (branch) => decideByOperator(branch, "commit", "the operator's reason"),
    cells: {
      ...all<Cell>(["OK", "heuristic: commit"], "prepared", "deciding, an operator's commit"),
      ...all<Cell>(409, ...open, "idle", "rollback-only", ...rollbackOnlyOpen, ...timedOut, ...heuristics),
      ...all<Cell>(409, "deciding to commit", "deciding to roll back", "deciding, an operator's rollback"),
    },
  },
  {
    command: "heuristic rollback",
    run: (branch) => decideByOperator(branch, "rollback", "the operator's reason"),
    cells: {
      ...all<Cell>(["OK", "heuristic: rollback"], "prepared", "deciding, an operator's rollback"),
      ...all<Cell>(409, ...open, "idle", "rollback-only", ...rollbackOnlyOpen, ...timedOut, ...heuristics),
      ...all<Cell>(409, "deciding to commit", "deciding to roll back", "deciding, an operator's commit"),
    },
  },
  {
    command: "a message call",
    run: (branch) => checkMayWork(branch, xid, here),
    cells: {
      ...all<Cell>(409, ...situations),
      ...all<Cell>(["OK", "same"], "active", "active, joined by another"),
    },
  },
];

describe.each(rows)("$command", ({ run, cells }) => {
  it("has a cell for every situation", () => {
    expect(Object.keys(cells).sort()).toEqual([...situations].sort());
  });

  it.each(Object.entries(cells) as [Situation, Cell][])("on %s", (situation, cell) => {
    const branch = branchIn(situation);
    const verdict = run(branch);
    expect(resultOf(verdict)).toEqual(cell);
    // A verb increments the version once at most, and never changes the incarnation, the deadline or the operations.
    if (verdict !== undefined && "branch" in verdict) {
      const { state, associations, workers, version, ...kept } = verdict.branch;
      expect(branch).toMatchObject(kept);
      expect(version).toBe(branch.version + 1);
    }
  });
});

/** Any other status is refused with 409 `other-outcome`. */
describe("successful statuses", () => {
  const statuses = ["XA_OK", "XA_RBROLLBACK", "XA_RBTIMEOUT", "XA_HEURCOM", "XA_HEURRB"] as const;

  it.each([
    ["start", ["XA_OK"]],
    ["end", ["XA_OK", "XA_RBROLLBACK", "XA_RBTIMEOUT"]],
    ["prepare", ["XA_OK"]],
    ["commit", ["XA_OK", "XA_HEURCOM"]],
    ["rollback", ["XA_OK", "XA_RBTIMEOUT", "XA_HEURRB"]],
    ["forget", ["XA_OK"]],
    ["heuristic", ["XA_OK"]],
    ["set timeout", ["XA_OK"]],
  ] as const)("of %s are %j", (verb, expected) => {
    expect(statuses.filter((xa) => isSuccess(verb, xa))).toEqual(expected);
  });
});

/** For an unknown xid. `start` creates the branch (`open`); other verbs are refused with 404 (`unknownBranch`). */
describe("without a branch", () => {
  it.each([
    ["end", { suspend: false, fail: false }],
    ["end fail", { suspend: false, fail: true }],
    ["end suspend", { suspend: true, fail: false }],
  ])("%s is refused, because no session is associated", (_, how) => {
    expect(resultOf(end(undefined, xid, here, how))).toBe(409);
  });

  it("a message call is refused", () => {
    expect(resultOf(checkMayWork(undefined, xid, here))).toBe(409);
  });

  it("all other verbs return 404", () => {
    expect(resultOf(unknownBranch(xid))).toBe(404);
  });
});

describe("flags that exclude each other", () => {
  it.each([true, false])("start join with resume: %s", (resumes) => {
    expect(resultOf(checkStartFlags(true, resumes))).toEqual(resumes ? 503 : ["OK", "same"]);
    expect(resultOf(checkStartFlags(resumes, true))).toEqual(resumes ? 503 : ["OK", "same"]);
  });

  it.each([true, false])("end suspend with fail: %s", (fails) => {
    expect(resultOf(checkEndFlags(true, fails))).toEqual(fails ? 503 : ["OK", "same"]);
    expect(resultOf(checkEndFlags(fails, true))).toEqual(fails ? 503 : ["OK", "same"]);
  });
});

describe("set timeout", () => {
  const changed = (situation: Situation, seconds: number) => {
    const branch = branchIn(situation);
    const verdict = setTimeout(branch, seconds, nowMs);
    if (isRefusal(verdict)) return codes[verdict.refusal];
    const after = verdict.effect === "store" ? verdict.branch : branch;
    expect(stateNameOf(after)).toBe(stateNameOf(branch));
    const clock = after.deadlineMs === branch.deadlineMs ? "as it was" : after.deadlineMs - nowMs;
    return { seconds: after.timeoutSeconds, clock };
  };

  it.each<[Situation, unknown]>([
    ...[...open, "idle" as const].map((s) => [s, { seconds: 200, clock: 200_000 }] as [Situation, unknown]),
    ...["rollback-only" as const, ...rollbackOnlyOpen, "prepared" as const].map(
      (s) => [s, { seconds: 200, clock: "as it was" }] as [Situation, unknown],
    ),
    ...timedOut.map((s) => [s, { seconds: 60, clock: "as it was" }] as [Situation, unknown]),
    ...[...heuristics, ...deciding].map((s) => [s, 409] as [Situation, unknown]),
  ])("on %s", (situation, expected) => {
    expect(changed(situation, 200)).toEqual(expected);
  });

  it("to 0 sets the default", () => {
    expect(changed("active", 0)).toEqual({ seconds: 60, clock: 60_000 });
  });
});
