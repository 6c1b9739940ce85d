/** The method `query` of `pg` answers in one of three ways: with a promise, through a callback, or through a cursor or a stream. */
import { fieldsOf, isMethod, type Method } from "./wrapping.ts";

interface Statement {
  readonly text: unknown;
  callback: Method | undefined;
  submit: Method;
  handleError(error: unknown, connection: { sync(): void }): void;
}

interface Call {
  readonly text: string;
  readonly callback: Method | undefined;
  /** A cursor, a stream or another object that talks to the server itself. */
  readonly submittable: Partial<Statement> | undefined;
}

/** Reads the arguments of `query`. */
export const callOf = ([first, ...rest]: readonly unknown[]): Call => {
  const statement = fieldsOf<Statement>(typeof first === "string" ? { text: first } : first);
  return {
    text: typeof statement.text === "string" ? statement.text : "",
    callback: rest.find(isMethod) ?? statement.callback,
    submittable: isMethod(statement.submit) ? statement : undefined,
  };
};

/** Reports an error as `pg` would, and returns what `query` must return. */
export const fail = ({ callback, submittable }: Call, error: unknown): unknown => {
  if (submittable === undefined) return callback ? process.nextTick(callback, error) : Promise.reject(error);
  submittable.callback ??= callback;
  // The real connection may be another caller's.
  process.nextTick(() => submittable.handleError?.(error, { sync() {} }));
  return submittable;
};
