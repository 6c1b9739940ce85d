/** Arranges the docstrings on pages by the reader's task, with one short entry for each function, method, option and field. */
import { Comment, type DeclarationReflection, ReflectionKind } from "typedoc";
import { explanationOf, firstParagraphOf, hasOptions, ownMembers, parentsOf } from "./options.ts";
import type { Exported } from "./project.ts";
import { linkedType, signatureOf, type UrlOf } from "./types.ts";

interface Writer {
  readonly exported: readonly Exported[];
  readonly urlOf: UrlOf;
}

/** Those that most users need come first. All others follow in the order of their export. */
const leading = [
  ...["openCairn", "OpenOptions", "OpenedCairn"],
  ...["Cairn", "CairnProps", "Queue", "Backlog", "Consumer", "Message", "Delivery", "Outgoing", "Exchange"],
  ...["BeginsCohorts", "Cohort", "CohortCounts"],
  ...["CairnQueue", "CairnQueueProps", "CairnSubscription", "CairnSubscriptionProps"],
  ...["CairnSchedule", "CairnScheduleProps", "CairnRecovery", "CairnRecoveryProps"],
  ...["withPostgres", "withMysql", "withDynamo", "DatabaseTransactions", "SqlTransactions", "Transaction"],
  ...["DynamoTransaction", "CairnError", "Reject", "RetryLater"],
  ...["ConnectionOptions", "QueueSettings", "SomeSettings", "SendOptions", "PublishOptions", "ScheduleOptions"],
  ...["CohortOptions", "AfterCohortOptions"],
  ...["ConsumeOptions", "BatchOptions", "DeliveriesOptions", "PostgresOptions", "MysqlOptions", "DynamoOptions"],
];

/** The reference only names the fields of these results. The editor describes them. */
const results = ["FoundMessage", "Outcome", "ListedMessage", "Timer", "QueueStats", "OutboxStatus"];

const thrown = ["Reject", "RetryLater"];

/** The text of each page, by the name of its file. */
export function generatedParts(exported: readonly Exported[]): Map<string, string> {
  const urlOf: UrlOf = (type) => {
    const one = type.type === "reference" && exported.find(({ reflection }) => reflection === type.reflection);
    return one ? addressOf(one, exported) : undefined;
  };
  const writer = { exported, urlOf };
  const pages = new Map<string, string>();
  for (const [name, all] of Map.groupBy(exported, pageOf)) {
    const types = all.filter((one) => !isFunction(one)).toSorted(byRank);
    const functions = all
      .filter(isFunction)
      .toSorted(byRank)
      .map((one) => functionEntry(one, writer));
    const parts = [...functions, ...types.flatMap((one, i) => sectionOf(one, types.slice(0, i), writer))];
    pages.set(name, parts.filter(Boolean).join("\n\n").replaceAll(`](${name}#`, "](#"));
  }
  return pages;
}

function pageOf(one: Exported): string {
  const { reflection, modules } = one;
  if (modules.includes("cairn-cdk")) return "constructs.md";
  if (modules[0] === "cairn-server") return "server.md";
  if (reflection.extendedTypes?.some((type) => String(type) === "Error")) return "errors.md";
  if (hasOptions(one)) return "options.md";
  return modules.includes("cairn-client") ? "client.md" : "databases.md";
}

const isFunction = ({ reflection }: Exported): boolean => reflection.kindOf(ReflectionKind.Function);

const rankOf = ({ reflection: { name } }: Exported): number =>
  leading.includes(name) ? leading.indexOf(name) : leading.length;

const byRank = (a: Exported, b: Exported): number => rankOf(a) - rankOf(b);

/** Several databases export the same names. */
function titleOf({ reflection, modules }: Exported, exported: readonly Exported[]): string {
  const isAmbiguous = exported.some(
    (other) => other.reflection !== reflection && other.reflection.name === reflection.name,
  );
  const database = modules[0]?.split("/")[1];
  return isAmbiguous && database !== undefined ? `${reflection.name} of ${database}` : reflection.name;
}

const addressOf = (one: Exported, exported: readonly Exported[]): string =>
  `${pageOf(one)}#${titleOf(one, exported).toLowerCase().replaceAll(" ", "-")}`;

const linkTo = (one: Exported, { exported }: Writer): string =>
  `[${titleOf(one, exported)}](${addressOf(one, exported)})`;

const summaryOf = ({ comment, signatures }: DeclarationReflection): string =>
  firstParagraphOf(Comment.combineDisplayParts((comment ?? signatures?.[0]?.comment)?.summary));

const sentences = (...parts: readonly (string | false | undefined)[]): string => parts.filter(Boolean).join(" ");

const codes = (names: readonly string[]): string => names.map((name) => `\`${name}\``).join(", ");

const nameOf = ({ name, flags }: DeclarationReflection): string => `${name}${flags.isOptional ? "?" : ""}`;

const isConstructor = (member: DeclarationReflection): boolean => member.kindOf(ReflectionKind.Constructor);

/** The last overload has all parameters. */
function callOf(callable: DeclarationReflection, { urlOf }: Writer): string {
  const signature = callable.signatures?.at(-1);
  if (signature === undefined) throw new Error(`${callable.name} has no signature`);
  const name = isConstructor(callable) ? `new ${callable.parent?.name}` : nameOf(callable);
  return signatureOf(name, signature, urlOf);
}

const functionEntry = ({ reflection, modules }: Exported, writer: Writer): string =>
  `${callOf(reflection, writer)}, from ${codes(modules)}. ${summaryOf(reflection)}`;

function sectionOf(one: Exported, earlier: readonly Exported[], writer: Writer): string[] {
  const { reflection, modules } = one;
  const isError = pageOf(one) === "errors.md";
  const members = ownMembers(reflection, writer.exported).filter((member) => !isError || mattersInError(member));
  const isNamed = (member: DeclarationReflection) =>
    member.kindOf(ReflectionKind.Property) &&
    (results.includes(reflection.name) ||
      (summaryOf(member) === "" && !linkedType(member.type, writer.urlOf).includes("{")));
  const { notes, own } = withoutRepeats(one, members, earlier, writer);
  const parents = parentsOf(reflection, writer.exported).map((parent) => linkTo(parent, writer));
  const named = own.filter(isNamed).map(nameOf);
  const isAlias =
    reflection.type !== undefined &&
    members.length === 0 &&
    !linkedType(reflection.type, writer.urlOf).includes("`object`");
  const introduction = sentences(
    summaryOf(reflection),
    isAlias && `It is ${linkedType(reflection.type, writer.urlOf)}.`,
    parents.length > 0 && `It extends ${parents.join(" and ")}.`,
    ...notes,
    named.length > 0 && `It has ${codes(named)}.`,
    isError && !modules.includes("cairn-client") && `Import it from ${codes(modules)}.`,
  );
  const entries = own
    .filter((member) => !isNamed(member))
    .toSorted((a, b) => Number(isConstructor(b)) - Number(isConstructor(a)))
    .map((member) => entryOf(member, one, writer));
  return [`## ${titleOf(one, writer.exported)}`, introduction, ...entries];
}

/** Users construct only the errors that they throw. */
const mattersInError = (member: DeclarationReflection): boolean =>
  isConstructor(member) ? thrown.includes(String(member.parent?.name)) : member.name !== "name";

/** A member that an earlier section of the page has, too, is only named. */
function withoutRepeats(
  one: Exported,
  members: readonly DeclarationReflection[],
  earlier: readonly Exported[],
  writer: Writer,
): { readonly notes: readonly string[]; readonly own: readonly DeclarationReflection[] } {
  const notes: string[] = [];
  let own = members;
  for (const other of earlier) {
    const theirs = ownMembers(other.reflection, writer.exported);
    const entries = new Set(theirs.filter(summaryOf).map((member) => entryOf(member, other, writer)));
    const same = own.filter((member) => entries.has(entryOf(member, one, writer))).map(({ name }) => name);
    if (same.length === 0) continue;
    const missing = namesOf(other).filter((name) => !namesOf(one).includes(name));
    const link = linkTo(other, writer);
    if (missing.length >= same.length || same.length === 1) notes.push(`It has ${codes(same)} of ${link}.`);
    else notes.push(`It extends ${link}${missing.length > 0 ? `, without ${codes(missing)}` : ""}.`);
    own = own.filter(({ name }) => !same.includes(name));
  }
  return { notes, own };
}

const namesOf = ({ reflection: { children = [] } }: Exported): string[] => children.map(({ name }) => name);

function entryOf(member: DeclarationReflection, owner: Exported, writer: Writer): string {
  if (member.signatures !== undefined) return sentences(`${callOf(member, writer)}.`, summaryOf(member));
  const { description, byDefault } = explanationOf(member);
  const type = linkedType(member.type, writer.urlOf).replace("|undefined`", "`");
  // The name, the description and the default show these.
  const shown = /^`(string|number|boolean|object|unknown|any)`$/.test(type) ? "" : `: ${type}`;
  if (!hasOptions(owner)) return sentences(`**${nameOf(member)}**${shown}.`, description);
  return `**${member.name}**${shown}. ${description} ${byDefault === undefined ? "Required." : `Default: ${byDefault}.`}`;
}
