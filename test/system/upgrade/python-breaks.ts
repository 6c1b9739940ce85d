/** Finds the changes of the Python package that would break a program. `python_interface.py` describes a version of it. */

/** Each public name, option and flag. */
export type PythonInterface = Readonly<Record<string, Entry>>;

interface Entry {
  /** Of a constant or an alias, or what a flag takes. */
  readonly value?: string;
  readonly bases?: readonly string[];
  /** The types of an attribute. */
  readonly gives?: Types;
  /** The arguments without which a command doesn't start. */
  readonly requires?: readonly string[];
  /** What a type checker sees of a function: its overloads, if it has any. */
  readonly signatures?: readonly Signature[];
  readonly runs?: Signature;
}

/** The members of a union, without their type arguments. */
type Types = readonly string[];

interface Signature {
  /** The options of a TypedDict count as parameters. */
  readonly parameters: readonly Parameter[];
  readonly gives: Types;
  readonly isAsync: boolean;
}

interface Parameter {
  readonly name: string;
  readonly kind: "POSITIONAL_ONLY" | "POSITIONAL_OR_KEYWORD" | "VAR_POSITIONAL" | "KEYWORD_ONLY" | "VAR_KEYWORD";
  readonly takes: Types;
  readonly default?: string;
}

export const pythonBreaks = (old: PythonInterface, now: PythonInterface): string[] =>
  Object.entries(old).flatMap(([name, entry]) => {
    const breaks = now[name] === undefined ? ["is gone"] : entryBreaks(entry, now[name]);
    return [...new Set(breaks)].map((text) => `${name} ${text}`);
  });

function entryBreaks(old: Entry, now: Entry): string[] {
  if (old.runs !== undefined) {
    if (now.runs === undefined) return ["is no function"];
    return [...signatureBreaks(old.runs, now.runs), ...(old.signatures ?? []).flatMap((one) => fewestBreaks(one, now))];
  }
  if (now.runs !== undefined) return ["is a function"];
  return [
    ...(old.value === undefined || old.value === now.value ? [] : [`has changed from ${old.value}`]),
    ...missing(old.bases, now.bases).map((base) => `has lost its base class ${base}`),
    ...missing(now.requires, old.requires).map((name) => `requires ${name}`),
    ...(old.gives === undefined ? [] : unfit(now.gives ?? [], old.gives).map((type) => `may be ${type}`)),
  ];
}

/** An old overload needs only one of today's that fits. */
const fewestBreaks = (old: Signature, { signatures = [] }: Entry): string[] =>
  signatures.map((now) => signatureBreaks(old, now)).toSorted((a, b) => a.length - b.length)[0] ?? [];

function signatureBreaks(old: Signature, now: Signature): string[] {
  const successors = old.parameters.map((parameter, position) => successorOf(parameter, position, now));
  const added = now.parameters.filter((parameter) => !successors.includes(parameter));
  return [
    ...old.parameters.flatMap((parameter, position) => parameterBreaks(parameter, successors[position])),
    ...added.filter(isRequired).map(({ name }) => `requires ${name}`),
    ...unfit(now.gives, old.gives).map((type) => `may return ${type}`),
    ...(old.isAsync === now.isAsync ? [] : [now.isAsync ? "is async" : "is not async"]),
  ];
}

/** The parameter that now gets the argument, in each way in which a program could pass it. */
function successorOf({ name, kind }: Parameter, position: number, { parameters }: Signature): Parameter | undefined {
  if (kind.startsWith("VAR_")) return parameters.find((one) => one.kind === kind);
  const byName = parameters.find((one) => one.name === name && /_OR_KEYWORD|KEYWORD_ONLY/.test(one.kind));
  const byPosition = parameters.filter((one) => one.kind.startsWith("POSITIONAL_"))[position];
  if (kind === "KEYWORD_ONLY") return byName;
  return kind === "POSITIONAL_ONLY" || byName === byPosition ? byPosition : undefined;
}

function parameterBreaks(old: Parameter, now: Parameter | undefined): string[] {
  if (now === undefined) return [`has lost or moved ${old.name}`];
  // An option of a TypedDict and a parameter of an overload don't tell their defaults.
  const tellDefaults = [old, now].every((one) => !/^(\.\.\.|Ellipsis)$/.test(one.default ?? "..."));
  return [
    ...(isRequired(now) && !isRequired(old) ? [`requires ${old.name}`] : []),
    ...(tellDefaults && old.default !== now.default ? [`has the default ${now.default} for ${old.name}`] : []),
    ...unfit(old.takes, now.takes).map((type) => `takes no ${type} as ${old.name}`),
  ];
}

const isRequired = (parameter: Parameter): boolean =>
  parameter.default === undefined && !parameter.kind.startsWith("VAR_");

/** The given types that a type checker would not accept. */
const unfit = (given: Types, accepted: Types): Types =>
  accepted.includes("Any") ? [] : missing(given, accepted.includes("float") ? [...accepted, "int"] : accepted);

const missing = (items: readonly string[] = [], among: readonly string[] = []): string[] =>
  items.filter((item) => !among.includes(item));
