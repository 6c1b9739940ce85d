import { unwrapped } from "../../causes.ts";
import { messageOf } from "../../errors.ts";
import { DatabaseTimeoutError } from "../sql/errors.ts";

/** The error comes from the server, not from the way to it. */
export const isAnswer = (error: unknown): boolean => isSqlError(error, /^(?!08)/);

export const isReadOnly = (error: unknown): boolean => hasCode(error, /^25006$/);

/**
 * Whether this error of a COMMIT proves a rollback. Only a few do, because PostgreSQL can also fail after it has committed: it acts on
 * a late cancel request while it logs a slow COMMIT, and a pooler can answer with any code. The few are a violated constraint, a
 * read-only or failed transaction, a missing privilege, an exception of a trigger, and a conflict.
 */
export const wasRefused = (error: unknown): boolean =>
  hasCode(error, /^(23...|25006|25P02|42501|P0001)$/) || isConflict(error) || isFromBeforeCommit(error);

const errorsBeforeCommit = new WeakSet<object>();

/** The error is that of a statement which came before the COMMIT in the same request. */
export const noteBeforeCommit = (error: object): void => void errorsBeforeCommit.add(error);

/** An error may also name its place in a statement's text or in a trigger's function. Neither is at work after the commit. */
const isFromBeforeCommit = (error: unknown): boolean =>
  unwrapped(error).some(
    (one) =>
      errorsBeforeCommit.has(one) ||
      (Boolean(one.severity) && (Boolean(one.position) || /\bPL\/\w/.test(String(one.where)))),
  );

/** A serialization failure or a deadlock. The last two are Prisma's names for both. */
export const isConflict = (error: unknown): boolean => hasCode(error, /^(40001|40P01|P2034|TransactionWriteConflict)$/);

/** The server has lost or ended the connection, lacks resources, is shutting down, or has become a standby. */
export const isServerFault = (error: unknown): boolean =>
  error instanceof DatabaseTimeoutError || isReadOnly(error) || hasCode(error, /^(08...|25P0[34]|53...|57P0[123])$/);

/** `pg` has no code for a connection that has broken. The last two are the words of postgres.js and of TypeORM. */
const DISCONNECTED =
  /Connection terminated unexpectedly|connection error and is not queryable|CONNECTION_CLOSED|Query runner already released/;

export const isDisconnected = (error: unknown): boolean =>
  [error, Object(error).cause].some((one) => DISCONNECTED.test(Object(one).message));

/** Node's codes for a socket that has broken, and the two that Prisma puts in their place. They don't say whose socket it was. */
export const isBrokenSocket = (error: unknown): boolean =>
  hasCode(error, /^(E(CONNRESET|CONNABORTED|PIPE|TIMEDOUT|HOSTUNREACH|NETUNREACH)|ConnectionClosed|SocketTimeout)$/);

export const IDLE_TIMEOUT = "idle_in_transaction_session_timeout";

/** The setting of PostgreSQL or of PgBouncer at which the transaction was ended, if the error names one. */
export const timeoutNamedBy = (error: unknown): string | undefined => {
  if (hasCode(error, /^25P03$/)) return IDLE_TIMEOUT;
  if (hasCode(error, /^25P04$/)) return "transaction_timeout";
  const ofPooler = unwrapped(error).find(({ message }) => /^(idle )?transaction timeout$/.test(String(message)));
  return ofPooler && `${String(ofPooler.message).replaceAll(" ", "_")} of PgBouncer`;
};

/**
 * Rethrows an error, unless an earlier statement has failed. Only a rollback to an earlier savepoint lets such a transaction go
 * on, and that would have undone this statement anyway.
 */
export const unlessFailedBefore = (error: unknown): void => {
  if (!hasCode(error, /^25P02$/)) throw error;
};

export const statementFailed = (options?: ErrorOptions): Error =>
  Object.assign(new Error("nothing was committed: a statement of the transaction had failed", options), {
    code: "25P02",
  });

export const leftOpen = (): Error =>
  new Error(
    "the ORM has reported success, but has left a transaction open, so the client has rolled that back: end each nested transaction",
  );

/** `pg` has no code for this error. */
export const isQueryTimeout = (error: unknown): boolean =>
  unwrapped(error).some(({ message }) => message === "Query read timeout");

export const foundOpen = (): Error =>
  new Error(
    "nothing was committed: the pool keeps offering connections on which other code has left a transaction open. " +
      "End each transaction before you release its connection",
  );

export const savepointTimedOut = (): Error =>
  new Error(
    "nothing was committed: the driver's query_timeout has ended a statement for a savepoint, so the work of a failed nested " +
      "transaction may not be undone. Set PostgreSQL's statement_timeout lower than the query_timeout",
  );

export const standbySkipped = (): Error =>
  new Error(
    "PostgreSQL has committed, but its wait for the synchronous standby was cancelled, so a failover could still lose the commit: check the standby",
  );

/** Rethrows an error. If a privilege was missing, says which ones to grant. */
export const withGrants =
  (schema: string, grant: string) =>
  (cause: unknown): never => {
    if (!hasCode(cause, /^42501$/)) throw cause;
    const advice = `grant usage on schema ${schema} to <role>; grant ${grant} to <role>`;
    const error = new Error(`${messageOf(cause)}. The role needs this, also after SET ROLE: ${advice}`, { cause });
    throw Object.assign(error, { code: "42501" });
  };

/** Whether the error, or one that it wraps, has such an SQLSTATE. */
export const hasCode = (error: unknown, pattern: RegExp): boolean =>
  unwrapped(error).some(({ code, originalCode, kind }) =>
    [code, originalCode, kind].some((one) => matches(one, pattern)),
  );

/** Like `hasCode`, for patterns that the codes of Node and of Prisma would match, too. */
const isSqlError = (error: unknown, pattern: RegExp): boolean =>
  unwrapped(error).some(({ code, severity, originalCode }) => matches(originalCode ?? (severity && code), pattern));

const matches = (code: unknown, pattern: RegExp): boolean => typeof code === "string" && pattern.test(code);
