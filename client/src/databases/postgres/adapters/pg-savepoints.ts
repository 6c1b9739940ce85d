/**
 * Notices when `pg` gives up a statement for a savepoint. After its `query_timeout`, it drops a statement that still waits behind
 * another one, so the server never hears of it. Only the statement's caller gets the error, and ORMs swallow that of a rollback.
 */
import { isQueryTimeout } from "../errors.ts";

type Query = (this: unknown, ...given: unknown[]) => unknown;

/** A comment may come first. */
const FOR_SAVEPOINT = /^(\s|\/\*[^*]*\*\/)*(savepoint|release|rollback\s+(\w+\s+)?to)\b/i;

/** Wraps the method `query` of a client. Its callers notice nothing. */
export const onSavepointTimeout = (client: object, onTimeout: () => void): void => {
  const own: Query | undefined = Object.getOwnPropertyDescriptor(client, "query")?.value;
  const check = (error: unknown): void => {
    if (isQueryTimeout(error)) onTimeout();
  };
  const query: Query = function (...given) {
    // Tracing and test helpers may replace the method of the class later.
    const run: Query = own ?? Object.getPrototypeOf(client).query;
    const [statement] = given;
    const text: unknown = typeof statement === "string" ? statement : Object(statement).text;
    if (typeof text !== "string" || !FOR_SAVEPOINT.test(text)) return run.apply(this, given);
    const callback = given.at(-1);
    if (typeof callback === "function") {
      return run.call(this, ...given.slice(0, -1), (error: unknown, result: unknown) => {
        check(error);
        callback(error, result);
      });
    }
    const running = run.apply(this, given);
    Promise.resolve(running).catch(check);
    return running;
  };
  Object.assign(client, { query });
};
