/** A case is right if it ends like one of its references: runs in which no call has a fault, and each request runs alone. */
import type { Call } from "../scheduler/table.ts";

type ByName<T> = Readonly<Record<string, T>>;

/** What a strategy has observed. */
export interface Outcome {
  /** Those of each actor, in order. */
  readonly responses?: readonly (readonly string[])[];
  readonly queues?: ByName<string>;
  readonly branches?: ByName<string | undefined>;
  readonly sessions?: ByName<readonly string[]>;
  readonly exchanges?: ByName<readonly string[]>;
  /** For each time that the queues were read, the messages of each. */
  readonly messages?: readonly ByName<readonly string[]>[];
  readonly freeCapacity?: ByName<number>;
  /** What the scenario's audit has read. */
  readonly observed?: readonly string[] | undefined;
  /** Records that have changed where none should. */
  readonly changes?: readonly string[];
  /** At least those of the reference: a counter may include changes that failed, but never misses one that succeeded. */
  readonly counters?: ByName<number>;
  /** At most those of the reference: the kind of each record that is left of messages, branches and commands. */
  readonly left?: readonly string[];
  /** Not compared: the calls that a held request had made. */
  readonly callsBefore?: readonly Call[];
}

export interface Tolerance {
  readonly because: string;
  readonly allows: (outcome: Outcome, references: readonly Outcome[]) => boolean;
}

/** Throws if the outcome is wrong. Returns the tolerance that it needs, if any. */
export const judge = (
  outcome: Outcome,
  references: readonly Outcome[],
  tolerances: readonly Tolerance[] = [],
): Tolerance | undefined => {
  const text = textOf(outcome);
  // The references of a broken scenario would have these too.
  const isInvalid = references.every(({ responses }) => String(responses).includes("invalid-argument"));
  if (isInvalid || text.includes("internal-error")) throw new Error(`no scenario expects this response: ${text}`);
  const same = references.filter((reference) => textOf(reference) === text);
  const tolerance = same.length > 0 ? undefined : tolerances.find(({ allows }) => allows(outcome, references));
  if (same.length === 0 && tolerance === undefined) throw new Error(differences(outcome, references));
  const breaches =
    same.length > 0
      ? same.map((reference) => [...lowCounters(outcome, reference), ...leftOver(outcome, reference)])
      : references.map((reference) => leftOver(outcome, reference));
  if (breaches.every(({ length }) => length > 0)) throw new Error(breaches[0]?.join("\n"));
  return tolerance;
};

export const lowCounters = ({ counters = {} }: Outcome, reference: Outcome): readonly string[] =>
  Object.entries(reference.counters ?? {}).flatMap(([name, least]) =>
    (counters[name] ?? least) < least ? `${name} is ${counters[name]}, but must be at least ${least}` : [],
  );

const leftOver = (outcome: Outcome, reference: Outcome): readonly string[] =>
  [...new Set(outcome.left)].flatMap((kind) => {
    const [count = 0, most = 0] = [outcome, reference].map(
      ({ left = [] }) => left.filter((one) => one === kind).length,
    );
    return count > most ? `${count} records ${kind} are left, but at most ${most} may be` : [];
  });

const compared = ({ counters, left, callsBefore, ...rest }: Outcome): ByName<unknown> => rest;

export const textOf = (outcome: Outcome): string => JSON.stringify(compared(outcome));

/** Leaves out the fields in which all agree. */
const differences = (outcome: Outcome, references: readonly Outcome[]): string => {
  const all = [outcome, ...references].map(compared);
  const differs = ([field]: readonly [string, unknown]) =>
    new Set(all.map((one) => JSON.stringify(one[field]))).size > 1;
  const [got, ...wanted] = all.map((one) => JSON.stringify(Object.fromEntries(Object.entries(one).filter(differs))));
  return `     got ${got}\nexpected ${[...new Set(wanted)].join("\n      or ")}`;
};
