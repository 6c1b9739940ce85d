import { describe, expect, it } from "vitest";
import { definitions, page, section } from "../../../scripts/docs/markdown.ts";
import {
  type Association,
  applyTimeouts,
  type Branch,
  type BranchState,
  type Decision,
  open,
  stateNameOf,
} from "../../../shared/domain/branch.ts";
import {
  checkMayWork,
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
  type VerbName,
  type XaStatus,
} from "../../../shared/domain/branch-verbs.ts";
import { isRefusal, type Refusal } from "../../../shared/domain/refusal.ts";
import { deadlineMs, here, nowMs, other, startedMs, xid } from "../../unit/domain/branches.ts";

const text = page("docs/protocol/xa.md");

type Standing = "active" | "suspended" | "not in it";

/** A branch with these associations of the sessions `here` and `other`. */
interface Case {
  readonly branch: Branch;
  readonly column: string;
  readonly us: Standing;
  readonly others: Standing;
}

const decision = (outcome: "commit" | "rollback", leaves: "none" | "heuristic"): Decision => ({
  outcome,
  decidedAtMs: nowMs,
  leaves,
  reason: "",
  isRepeatable: true,
  positions: {},
  isReserved: false,
  dropped: 0,
});

const heuristic = (outcome: "commit" | "rollback") =>
  ({ name: "heuristic", outcome, reason: "", preparedAtMs: nowMs, completedAtMs: nowMs }) as const;

const loose: readonly BranchState[] = [
  { name: "open" },
  { name: "rollback-only", reason: "" },
  { name: "timed-out", timedOutAtMs: deadlineMs },
];
const firm: readonly BranchState[] = [
  { name: "prepared", preparedAtMs: nowMs },
  heuristic("commit"),
  heuristic("rollback"),
  ...(["none", "heuristic"] as const).flatMap((leaves) =>
    (["commit", "rollback"] as const).map(
      (outcome) => ({ name: "deciding", preparedAtMs: nowMs, decision: decision(outcome, leaves) }) as const,
    ),
  ),
];

const standings: readonly Standing[] = ["active", "suspended", "not in it"];

const association = (session: typeof here, standing: Standing): readonly Association[] =>
  standing === "not in it" ? [] : [{ ...session, isSuspended: standing === "suspended" }];

const caseOf = (state: BranchState, us: Standing, others: Standing): Case => {
  const associations = [...association(here, us), ...association(other, others)];
  const branch = { ...open(xid, "i", here, 60, startedMs), state, associations, workers: [here, other] };
  return { branch, column: columnOf(branch), us, others };
};

const columnOf = (branch: Branch): string => {
  if (branch.state.name === "rollback-only" && branch.associations.length > 0) return "in use";
  if (branch.state.name !== "deciding") return shortName(stateNameOf(branch));
  const { outcome, leaves } = branch.state.decision;
  return leaves === "none" ? `${outcome} decided` : `an operator's ${outcome}`;
};

const shortName = (state: string): string => (state.startsWith("heuristically") ? "heuristic" : state);

/** Every kind of branch that a call can distinguish. */
const cases: readonly Case[] = [
  ...loose.flatMap((state) => standings.flatMap((us) => standings.map((others) => caseOf(state, us, others)))),
  ...firm.map((state) => caseOf(state, "not in it", "not in it")),
];

interface Call {
  /** The associations for which the row applies. */
  readonly of?: (us: Standing, others: Standing) => boolean;
  readonly verb: (branch: Branch) => VerbDecision | undefined;
  readonly onNone: number | string | undefined;
}

const isIn = (us: Standing) => us !== "not in it";
const notIn = (us: Standing) => us === "not in it";
const isActive = (us: Standing) => us === "active";
const isSuspended = (us: Standing) => us === "suspended";
const plain = { suspend: false, fail: false };
const amqp: Partial<Record<Refusal["refusal"], number>> = {
  "not-found": 404,
  "illegal-state": 409,
  "command-invalid": 503,
  "not-allowed": 530,
};
const code = (refusal: Refusal | VerbDecision | undefined) => (isRefusal(refusal) ? amqp[refusal.refusal] : undefined);
const unknown = code(unknownBranch(xid));
const endOnNone = code(end(undefined, xid, here, plain));
const endHere = (how: Partial<typeof plain>) => (branch: Branch) => end(branch, xid, here, { ...plain, ...how });
const startOnNone = `OK → ${stateNameOf(open(xid, "i", here, 60, startedMs))}`;

const calls: Readonly<Record<string, Call>> = {
  start: { verb: startKnown, onNone: startOnNone },
  "start with join, not in it": { of: notIn, verb: (b) => join(b, here), onNone: unknown },
  "start with join, in it": { of: isIn, verb: (b) => join(b, here), onNone: undefined },
  "start with resume, suspended here": { of: isSuspended, verb: (b) => resume(b, here), onNone: undefined },
  "start with resume, active here": { of: isActive, verb: (b) => resume(b, here), onNone: undefined },
  "start with resume, not in it": { of: notIn, verb: (b) => resume(b, here), onNone: unknown },
  "end, no other session in it": {
    of: (us, others) => isIn(us) && notIn(others),
    verb: endHere({}),
    onNone: undefined,
  },
  "end, another active in it": {
    of: (us, others) => isIn(us) && isActive(others),
    verb: endHere({}),
    onNone: undefined,
  },
  "end, another suspended in it": {
    of: (us, others) => isIn(us) && isSuspended(others),
    verb: endHere({}),
    onNone: undefined,
  },
  "end with fail, in it": { of: isIn, verb: endHere({ fail: true }), onNone: undefined },
  "end with suspend, no other active in it": {
    of: (us, others) => isActive(us) && !isActive(others),
    verb: endHere({ suspend: true }),
    onNone: undefined,
  },
  "end with suspend, another active in it": {
    of: (us, others) => isActive(us) && isActive(others),
    verb: endHere({ suspend: true }),
    onNone: undefined,
  },
  "end with suspend, suspended here": { of: isSuspended, verb: endHere({ suspend: true }), onNone: undefined },
  "end, not in it": { of: notIn, verb: endHere({}), onNone: endOnNone },
  prepare: { verb: (b) => prepare(b, nowMs), onNone: unknown },
  "commit with onePhase": { verb: (b) => commit(b, true), onNone: unknown },
  commit: { verb: (b) => commit(b, false), onNone: unknown },
  rollback: { verb: rollback, onNone: unknown },
  forget: { verb: forget, onNone: unknown },
  "heuristic commit": { verb: (b) => decideByOperator(b, "commit", ""), onNone: unknown },
  "heuristic rollback": { verb: (b) => decideByOperator(b, "rollback", ""), onNone: unknown },
  "set timeout": { verb: (b) => setTimeout(b, 200, nowMs), onNone: unknown },
  "a message call, active here": { of: isActive, verb: (b) => checkMayWork(b, xid, here), onNone: undefined },
  "a message call, not active here": {
    of: (us) => !isActive(us),
    verb: (b) => checkMayWork(b, xid, here),
    onNone: code(checkMayWork(undefined, xid, here)),
  },
};

/** The cell in the notation of the code. */
const cellOf = (row: string, branch: Branch, verdict: VerbDecision | undefined): string => {
  if (verdict === undefined) return "OK";
  if (isRefusal(verdict)) return String(code(verdict) ?? `409 ${verdict.xa?.slice(3) ?? verdict.state}`);
  const [xa, after] = toldBy(branch, verdict);
  // The row begins with the name of its verb.
  const told = isSuccess(row.split(/[ ,]/)[0] as VerbName, `XA_${xa}` as XaStatus) ? xa : `409 ${xa}`;
  return after === shortName(stateNameOf(branch)) ? told : `${told} → ${after}`;
};

const toldBy = (branch: Branch, verdict: Exclude<VerbDecision, Refusal>): readonly [string, string] => {
  switch (verdict.effect) {
    case "nothing":
      return [verdict.xa.slice(3), shortName(stateNameOf(branch))];
    case "store":
      return [verdict.xa.slice(3), shortName(stateNameOf(verdict.branch))];
    case "prepare":
      return ["OK", stateNameOf(verdict.branch)];
    case "complete":
      return ["OK", verdict.leaves];
    case "drop":
      return [verdict.xa.slice(3), "none"];
    case "forget":
      return ["OK", "none"];
  }
};

/** The effect on the branch, in the notation of the page. */
const timeoutCell = (branch: Branch): string => {
  const verdict = setTimeout(branch, 200, nowMs);
  if (isRefusal(verdict)) return String(code(verdict));
  if (verdict.effect !== "store") return "no effect";
  return verdict.branch.deadlineMs === branch.deadlineMs ? "stored" : "restarts the clock";
};

type Fate = "alive" | "detached" | "dead";

const metCell = (branch: Branch, fate: Fate, atMs: number): string => {
  const met = applyTimeouts(branch, ({ name }) => (name === here.name ? fate : "alive"), atMs);
  const after = shortName(stateNameOf(met));
  const before = shortName(stateNameOf(branch));
  // The branch may be suspended or idle afterwards; only rollback-only counts as an event.
  return after === before || (met.state.name === branch.state.name && after !== before) ? "unchanged" : `→ ${after}`;
};

interface Event {
  readonly of?: (us: Standing) => boolean;
  readonly cell: (branch: Branch) => string;
}

const events: Readonly<Record<string, Event>> = {
  "a session in it is detached": { of: isIn, cell: (b) => metCell(b, "detached", nowMs) },
  "a session that has ended its part is detached": { of: notIn, cell: (b) => metCell(b, "detached", nowMs) },
  "a session that worked in it expires, is detached with `abandon=true`, or is resumed under a newer epoch": {
    cell: (b) => metCell(b, "dead", nowMs),
  },
  "its deadline passes": { cell: (b) => metCell(b, "alive", deadlineMs) },
};

interface Cell {
  readonly row: string;
  readonly column: string;
  /** What the page says of this state by name. */
  readonly named: string | undefined;
  readonly otherwise: string | undefined;
}

const columnsOf = (isDeciding: boolean): readonly string[] => [
  ...new Set(
    cases.filter(({ branch }) => (branch.state.name === "deciding") === isDeciding).map(({ column }) => column),
  ),
];

/** One for each call or event of a section, in each of these states. */
const cellsOf = (heading: string, columns: readonly string[]): readonly Cell[] =>
  definitions(section(text, heading)).flatMap(({ name: row, says }) => {
    const clauses = says.replace(/\.$/, "").split("; ");
    const otherwise = /^(?:otherwise|always) (.+)/.exec(clauses.at(-1) ?? "")?.[1];
    return columns.map((column) => {
      const named = clauses.find((clause) => clause.includes(`\`${column}\``))?.replace(/^.*` /, "");
      return { row, column, named, otherwise };
    });
  });

/** The page must not name a state in which the call is impossible. */
const expectCell = ({ named, otherwise }: Cell, answer: string) =>
  answer === "–" ? expect(named).toBeUndefined() : expect(named ?? otherwise).toBe(answer);

/** The responses for all branches of a cell, joined like those for the two heuristic outcomes on the page. */
const answers = (column: string, of: Call["of"], cell: (branch: Branch) => string): string => {
  const meant = cases.filter((one) => one.column === column && (of === undefined || of(one.us, one.others)));
  return [...new Set(meant.map(({ branch }) => cell(branch)))].join(" / ") || "–";
};

const verbs = cellsOf("Branch states", ["none", ...columnsOf(false)]);
const deciding = cellsOf("Deciding", columnsOf(true));
const deadlines = cellsOf("Sessions and deadlines", columnsOf(false));

const answerTo = (row: string, column: string): string => {
  const call = calls[row];
  if (call === undefined) throw new Error(`the page names a call that is none: ${row}`);
  if (column === "none") return String(call.onNone ?? "–");
  return answers(column, call.of, row === "set timeout" ? timeoutCell : (one) => cellOf(row, one, call.verb(one)));
};

describe("calls", () => {
  it.each([...verbs, ...deciding])("$row | $column", (cell) => {
    expectCell(cell, answerTo(cell.row, cell.column));
  });
});

describe("Sessions and deadlines", () => {
  it.each(deadlines)("$row | $column", (cell) => {
    const event = events[cell.row];
    if (event === undefined) throw new Error(`the page names an event that is none: ${cell.row}`);
    expectCell(cell, answers(cell.column, event.of, event.cell));
  });
});

describe("the page", () => {
  it("has every call and event", () => {
    const rows = (cells: readonly Cell[]) => new Set(cells.map(({ row }) => row));
    const possible = Object.keys(calls).filter((row) => answerTo(row, "commit decided") !== "–");
    expect(rows(verbs)).toEqual(new Set(Object.keys(calls)));
    expect(rows(deciding)).toEqual(new Set(possible));
    expect(rows(deadlines)).toEqual(new Set(Object.keys(events)));
  });
});
