/** Random programs that go on after their transaction has ended. A seed decides the programs, but not their timing. */
import type { Random } from "../../../simulation/scheduler/random.ts";

export type Step =
  /** "add" writes a row with the ORM, and "insert" with `tx.query`. */
  | readonly [kind: "add" | "insert" | "send" | "send in a group", item: string]
  | readonly [kind: "sql", text: string]
  | readonly [kind: "pause", ms: number]
  | readonly [kind: "throw" | "failed statement" | "cancel" | "time out" | "release"]
  /** "all" runs its steps with `Promise.all`, and the others run them one after the other. */
  | readonly ["in order" | "all" | "nested" | "caught" | "unawaited" | "after the end", ...Step[]];

/** Who begins the transaction: `db.transaction`, `db.consume`, or the application, which then sends with `db.within`. */
export type Entry = "call" | "handler" | "within";

export interface Program {
  /** Each of its items begins with this, and a dot. */
  readonly id: string;
  readonly kind: Kind;
  readonly entry: Entry;
  readonly body: Step;
  readonly outcome: "commits" | "fails" | "either";
}

export const KINDS = [
  "careful",
  "failing branch",
  "unawaited work",
  "leak after a failure",
  "leak after the commit",
  "nested transaction outlives",
  "failing branch in a nested transaction",
  "cancel",
  "timeout",
  "early end",
  "release",
] as const;

export type Kind = (typeof KINDS)[number];

export const pickerOf =
  (random: Random) =>
  <const T>(...choices: readonly T[]) =>
    choices[Math.floor(random() * choices.length)] as T;

/** `ends` has the statements that end a transaction. A database without any has no savepoints either. */
export function programOf(random: Random, id: string, kind: Kind, entry: Entry, ends: readonly string[]): Program {
  const pick = pickerOf(random);
  const some = (make: () => Step) => Array.from({ length: pick(1, 2, 3) }, make);
  const pause = (): Step[] => pick<Step[]>([], [["pause", pick(0, 0, 1, 3, 10)]]);
  let items = 0;

  const sale = (): Step => {
    const item = `${id}.${++items}`;
    const row: Step = [pick("add", "add", "add", "insert"), item];
    const twins: Step[] = [row, ...pause(), [pick("send", "send", "send in a group"), item]];
    return ["in order", ...pick<Step[]>(pause(), [["sql", "select 1"]]), ...pick(twins, twins, twins.toReversed())];
  };
  const failure = (): Step => [pick("throw", "throw", "failed statement")];
  const branches = () => some(() => ["in order", ...some(sale)]);
  const besideFailure = (...others: Step[]): Step => [
    "all",
    ...others.toSpliced(pick(0, 1), 0, ["in order", ...pick(pause(), [sale()]), failure()]),
  ];
  const leaks = (): Step[] => [
    ["after the end", sale()],
    ["after the end", ...pause(), ["sql", pick("rollback", "commit")]],
  ];

  const makers: Record<Kind, () => [Program["outcome"], ...Step[]]> = {
    careful() {
      const nested: Step[] = [
        ["nested", sale()],
        ["caught", ["nested", sale(), failure()]],
      ];
      return ["commits", sale(), pick<Step>(["all", ...some(sale)], ...(ends.length > 0 ? nested : [])), sale()];
    },
    "failing branch": () => ["fails", besideFailure(...branches())],
    "unawaited work": () => ["fails", ...branches().map((one): Step => ["unawaited", one]), ...pause(), failure()],
    "leak after a failure": () => ["fails", sale(), ...leaks(), failure()],
    "leak after the commit": () => ["commits", sale(), ...leaks()],
    "nested transaction outlives": () => [
      "fails",
      besideFailure(["nested", sale(), sale(), ...pick(pause(), [failure()])]),
    ],
    "failing branch in a nested transaction"() {
      const nested: Step = ["nested", besideFailure(...branches())];
      return ["either", sale(), ["caught", pick<Step>(nested, ["nested", nested])], sale(), ...pause()];
    },
    cancel: () => ["fails", ["all", ...branches(), ["in order", ...pause(), ["cancel"], sale()]]],
    timeout: () => ["either", ["all", ["time out"], ["in order", ["pause", 1], sale()], ...branches()]],
    "early end": () => [
      "fails",
      sale(),
      ["caught", ["sql", pick(...ends)]],
      ["caught", sale()],
      ...pick(pause(), [failure()]),
    ],
    release() {
      const steps: Step[] = [sale(), ["release"], ...pause(), sale()];
      return pick(true, false) ? ["commits", ...steps] : ["fails", ...steps, failure()];
    },
  };
  const [outcome, ...steps] = makers[kind]();
  return { id, kind, entry, outcome, body: ["in order", ...steps] };
}

/** The items that a step leaves if its transaction commits. In these programs, each caught step fails. */
export function itemsOf(step: Step): readonly string[] {
  if (step[0] === "add" || step[0] === "insert") return [step[1]];
  if (step[0] !== "in order" && step[0] !== "all" && step[0] !== "nested") return [];
  const [, ...steps] = step;
  return steps.flatMap(itemsOf);
}
