/** Finds the causes of an error, wherever libraries keep them, and says each in one line that has no statement, parameter or secret. */
import { inspect, isDeepStrictEqual } from "node:util";
import { messageOf } from "./errors.ts";
import { gistOf, splitAtStatement } from "./message-parts.ts";
import { redacted, withoutValues } from "./redact.ts";

/** Ends a chain of causes that never repeats itself, such as one that a getter makes. */
const DEPTH = 20;
/** No line is longer, so more of it need not be searched. */
const SEARCHED_LENGTH = 2_000;

/** Anything can be thrown, so any of these may be missing, or have another type. */
type Fields = Partial<
  Record<
    "cause" | "errors" | "issues" | "message" | "code" | "path" | "instancePath" | "key" | "constraints" | "sqlMessage",
    unknown
  >
>;

const fieldsOf = (error: unknown): Fields => Object(error);

/** The error, its cause, the cause of that, and so on. */
export const chainOf = (error: unknown): readonly unknown[] => {
  const chain = [error];
  for (let next = causeOf(error); next !== undefined && !chain.includes(next); next = causeOf(next)) {
    if (chain.push(next) === DEPTH) break;
  }
  // The database's message follows the statement, where a cut would remove it.
  const complaint = chain.length === 1 ? splitAtStatement(messageOf(error))?.cause : undefined;
  return complaint === undefined ? chain : [error, complaint];
};

/** The `cause` of a VError is a method, and that of got's errors is an empty object. */
const causeOf = (error: unknown): unknown =>
  [fieldsOf(error).cause, membersOf(error)[0]].find(
    (cause) => cause !== undefined && cause !== null && typeof cause !== "function" && !isDeepStrictEqual(cause, {}),
  );

/** The errors of an `AggregateError` or of Sequelize, the issues of a validation, or a thrown list. */
export const membersOf = (error: unknown): readonly unknown[] => {
  const { errors, issues } = fieldsOf(error);
  return [errors, issues, error].find(Array.isArray) ?? [];
};

export const redactedMessageOf = (error: unknown): string =>
  redacted(ownMessageOf(error), causeOf(error) !== undefined);

export const headlineOf = (error: unknown): string =>
  redacted(withName(error, ownMessageOf(error)), causeOf(error) !== undefined);

/** Knex puts any statement, with its values, in front of MySQL's message. `splitAtStatement` knows only the usual ones. */
const ownMessageOf = (error: unknown): string => {
  const message = messageOf(error);
  const { sqlMessage } = fieldsOf(error);
  const isBehindStatement = typeof sqlMessage === "string" && message.endsWith(` - ${sqlMessage}`);
  return isBehindStatement && splitAtStatement(message) === undefined ? sqlMessage : message;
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

export const lineOf = (cause: unknown): string =>
  withoutValues(withName(cause, placeOf(cause) + gistOf(textOf(cause))).slice(0, SEARCHED_LENGTH))
    .replace(/\s+/g, " ")
    .trim();

const textOf = (cause: unknown): string => {
  const { message, code, constraints } = fieldsOf(cause);
  if (typeof cause === "string") return cause;
  if (typeof message === "string" && message !== "") return ownMessageOf(cause);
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

/** The fields in which ORMs keep the driver's error. */
const WRAPPERS = ["cause", "driverError", "original", "originalError", "meta", "driverAdapterError"];

/** An error, and those that it wraps. */
export const unwrapped = (error: unknown, depth = 0): Readonly<Record<string, unknown>>[] => {
  if (typeof error !== "object" || error === null || depth > 5) return [];
  const fields = error as Readonly<Record<string, unknown>>;
  return [fields, ...WRAPPERS.flatMap((name) => unwrapped(fields[name], depth + 1))];
};
