/** Log lines. */
import { AsyncLocalStorage } from "node:async_hooks";
import { withoutDatabaseIds } from "./database-ids.ts";

type LogFields = Readonly<Record<string, unknown>>;

/** The fields of the current call. A local service runs many calls at once, so they can't be in a variable. */
const callFields = new AsyncLocalStorage<LogFields>({ defaultValue: {} });

/** Adds `fields` to all lines that `run` logs, also after it has returned a promise. */
export const withLogFields = <T>(fields: LogFields, run: () => T): T =>
  callFields.run({ ...callFields.getStore(), ...fields }, run);

/** For work that a call starts, and that is no part of it. */
export const withoutLogFields = <T>(run: () => T): T => callFields.run({}, run);

export type LogLevel = "info" | "warn" | "error";

/** A line without a level is an error. */
export type Log = (line: string, level?: LogLevel) => void;

/** Where the current call logs. Each service in a process has its own. */
const callLog = new AsyncLocalStorage<Log>();

/** Passes what `run` logs to `log`, as lines of JSON. Otherwise the console gets objects, of which Lambda makes such lines. */
export const withLog = <T>(log: Log, run: () => T): T => callLog.run(log, run);

const write = (level: LogLevel, entry: LogFields): void => {
  const log = callLog.getStore();
  const line = withoutDatabaseIds(JSON.stringify(entry));
  if (log === undefined) console[level](JSON.parse(line));
  else log(line, level);
};

/** Logs a sentence about something that needs no action. */
export const logNotice = (text: string): void => {
  const log = callLog.getStore();
  if (log === undefined) console.log(text);
  else log(text, "info");
};

/** The route, or the function if no request called it. */
export const currentCall = (): string => {
  const { route, function: name } = callFields.getStore() ?? {};
  return String(route ?? name);
};

/** For functions without a route. */
export const invocationFields = (invocation: { readonly awsRequestId: string; readonly functionName: string }) => ({
  requestId: invocation.awsRequestId,
  function: invocation.functionName,
});

/**
 * Logs a problem as one object, with the fields of the call; Lambda adds the time and the level. Only the name, text and causes
 * of an error are logged, because errors of the SDK contain records with message bodies.
 */
export const logProblem = (problem: string, about: LogFields, error?: unknown): void => {
  if (error instanceof Error && "isLogged" in error) return;
  write("error", { problem, ...callFields.getStore(), ...about, ...(error !== undefined && described(error)) });
};

/** Logs a setting that is allowed, but probably a mistake. */
export const logWarning = (problem: string, about: LogFields): void =>
  write("warn", { problem, ...callFields.getStore(), ...about });

/** Logs an action of an operator, with the fields of the call. */
export const logAction = (about: { readonly operator: string; readonly request: object; readonly outcome: object }) => {
  write("info", { ...about, ...callFields.getStore() });
};

/** Expected errors, logged without a stack. */
const expected: readonly string[] = ["Unavailable", "Unreadable"];

const described = (error: unknown): object => {
  const { name = "", stack = "", cause } = error instanceof Error ? error : {};
  const frames = stack.split("\n").filter((line) => /^\s+at /.test(line));
  return {
    error: errorText(error),
    ...(cause !== undefined && { cause: causesOf(cause) }),
    ...(!expected.includes(name) && { stack: frames.map((line) => line.trim()) }),
  };
};

const causesOf = (error: unknown): string => {
  const cause = error instanceof Error ? error.cause : undefined;
  return errorText(error) + (cause === undefined ? "" : `, caused by ${causesOf(cause)}`);
};

export const errorText = (error: unknown): string => {
  if (!(error instanceof Error)) return `a thrown ${typeof error}`;
  // JSON.parse quotes its input, which may be a message.
  const text = error instanceof SyntaxError ? error.message.replace(/["'].*["']/s, "…") : error.message;
  const { code } = error as { readonly code?: unknown };
  return `${error.name}: ${text || code}`;
};
