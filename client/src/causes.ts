/** Finds the causes of an error, wherever libraries keep them, and says each in one line that has no statement, parameter or secret. */
import { inspect, stripVTControlCharacters } from "node:util";
import { messageOf } from "./errors.ts";

/** Ends a chain of causes that never repeats itself, such as one that a getter makes. */
const DEPTH = 20;
/** No line is longer, so more of it need not be searched. */
const SEARCHED_LENGTH = 2_000;

/** Anything can be thrown, so any of these may be missing, or have another type. */
type Fields = Partial<
  Record<"cause" | "errors" | "issues" | "message" | "code" | "path" | "instancePath" | "key" | "constraints", unknown>
>;

const fieldsOf = (error: unknown): Fields => Object(error);

/** The error, its cause, the cause of that, and so on. */
export const chainOf = (error: unknown): readonly unknown[] => {
  const chain = [error];
  for (let next = causeOf(error); next !== undefined && !chain.includes(next); next = causeOf(next)) {
    if (chain.push(next) === DEPTH) break;
  }
  // The database's message follows the statement, where a cut would remove it.
  const complaint = chain.length === 1 ? splitAtStatement(messageOf(error))?.complaint : undefined;
  return complaint === undefined ? chain : [error, complaint];
};

/** The `cause` of a VError is a method, and its message has the cause. */
const causeOf = (error: unknown): unknown => {
  const { cause } = fieldsOf(error);
  return (typeof cause === "function" ? undefined : cause) ?? membersOf(error)[0] ?? undefined;
};

/** The errors of an `AggregateError` or of Sequelize, the issues of a validation, or a thrown list. */
export const membersOf = (error: unknown): readonly unknown[] => {
  const { errors, issues } = fieldsOf(error);
  return [errors, issues, error].find(Array.isArray) ?? [];
};

export const headlineOf = (error: unknown): string => {
  const { message } = fieldsOf(error);
  const isPrinted = typeof error === "object" && (typeof message !== "string" || message === "");
  return withName(error, isPrinted ? withoutSecrets(messageOf(error)) : messageOf(error));
};

const withName = (error: unknown, text: string): string => {
  const name = nameOf(error);
  return name === undefined ? text : `${name}: ${text}`;
};

/** Many subclasses keep the name `Error`, and `pg` calls its errors `error`. */
export const nameOf = (error: unknown): string | undefined => {
  const { name, constructor: type } = Object(error);
  if (typeof name !== "string") return undefined;
  return /^error$/i.test(name) && type?.name.endsWith("Error") ? type.name : name;
};

/** A field with the usual name of a secret, as `inspect` or JSON prints it, or as a header of a request. */
const SECRET_FIELD =
  /((?:password|passwd|pwd|passphrase|\bpass|secret|token|(?:api|access|private|secret)[_-]?key|\bauth|authorization|cookie|credentials?|signature)\\?["']?(?:: ?| => )(?:\[\s*)?)(?:(["'`])((?:Bearer|Basic) )?(?:\\.|(?!\2).)*\2|(?:Bearer|Basic) [^\s\\'"]+)/gi;

/** The service, too, writes `…` for a word with a digit. So a filter that was saved for such a first line still selects it. */
const withoutSecrets = (text: string): string =>
  text
    .replace(SECRET_FIELD, (_, name, quote = "", scheme = "") => `${name}${quote}${scheme}…${quote}`)
    .replace(
      /(?<=:\/\/[^\s/:@]{0,100}:)[^\s/@]+(?=@)|(?<=[?&][\w-]{0,30}(?:token|key|secret|password|signature)=)[^\s&'"]+/gi,
      "…",
    );

/** Of a URL, only the host stays. The rest may be a secret, as in the address of a webhook. */
export const lineOf = (cause: unknown): string =>
  withoutSecrets(withName(cause, placeOf(cause) + gistOf(textOf(cause))).slice(0, SEARCHED_LENGTH))
    .replace(/(?<=:\/\/)(?:[^\s/]*@)?([^\s/?#"']*)(?:[^\s"]*[^\s"'.,:;)])?|\?[^\s=]+=[^\s"']*/g, "$1")
    .replace(/\s+/g, " ")
    .trim();

const textOf = (cause: unknown): string => {
  const { message, code, constraints } = fieldsOf(cause);
  if (typeof cause === "string") return cause;
  if (typeof message === "string" && message !== "") return message;
  if (cause instanceof Error) return String(code ?? "");
  // An issue of class-validator also has the whole object that it was given.
  return inspect(constraints ?? cause, { depth: 1, breakLength: Number.POSITIVE_INFINITY, compact: true });
};

/** The field that an issue is about. Valibot has an object for each step of the path, and Ajv a JSON pointer. */
const placeOf = (issue: unknown): string => {
  const { path, instancePath } = fieldsOf(issue);
  const steps = typeof instancePath === "string" ? instancePath.split("/").slice(1) : path;
  if (!Array.isArray(steps) || steps.length === 0) return "";
  return `${steps.map((step) => String(typeof step === "object" ? fieldsOf(step).key : step)).join(".")}: `;
};

const COMMAND = /^.*?\bCommand (?:failed|timed out|was killed)[^:]*: \S+/;
/** A line of text, and not one with source code, a place in it, or parameters. */
const PROSE = /^(?: ?[-*] )?(?!(?:params|parameters|sql|query|values):|.*:\d+:\d+$|.* invocation(?::| in)$)\p{L}/iu;

/** The first line, unless that only announces the next ones. A command loses its arguments, and gains the end of its output. */
const gistOf = (message: string): string => {
  const statement = splitAtStatement(message);
  if (statement !== undefined) return `${statement.before} ${statement.complaint ?? ""}`.replace(/:\s*$/, "");
  const [first = "", ...later] = stripVTControlCharacters(message).trimEnd().split(/\r?\n/);
  const [command] = COMMAND.exec(first) ?? [];
  if (command !== undefined)
    return [command, ...later.filter((line) => /^(?!Node\.js v)[^\s}]/.test(line)).slice(-2)].join(" ");
  return /(?:^|:)\s*$/.test(first) ? [first, ...later.filter((line) => PROSE.test(line)).slice(-2)].join(" ") : first;
};

/** The beginning of an SQL statement. A sentence such as "update failed" or "delete from cart failed" is none. */
const STATEMENT =
  /(?<=^|: )\s*(?:insert\s+into\s+\S+\s+(?:\(|values|select|set|default)|update\s+\S+\s+set\s|delete\s+from\s+\S+(?:\s+(?:where|using|returning|-)\s|$)|with\s+(?:recursive\s+)?\S+\s+as\s+\(|select\s+(?:distinct\s+)?(?:["`*$\d]|\w+(?:[,(.]|\s+from\s)))/i;

/** Drizzle puts a phrase in front of the statement. Knex puts the database's message behind it, after a dash outside of quotes. */
const splitAtStatement = (message: string): { before: string; complaint: string | undefined } | undefined => {
  const start = message.slice(0, SEARCHED_LENGTH).search(STATEMENT);
  if (start === -1 || message.slice(0, start).includes("\n")) return undefined;
  const tokens = [...message.slice(start).matchAll(/'(?:\\.|[^'\\])*'|"[^"]*"|`[^`]*`|\nparams:.*| - (?![\d$?"`(])/gs)];
  const dash = tokens.filter(([token]) => token === " - ").at(-1);
  const complaint = dash && message.slice(start + dash.index + " - ".length).split("\n", 1)[0];
  return { before: message.slice(0, start), complaint };
};
