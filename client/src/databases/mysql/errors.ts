import { unwrapped } from "../../causes.ts";
import { warnOnce } from "../../warn.ts";
import { DatabaseTimeoutError } from "../sql/errors.ts";

export const UNKNOWN_DATABASE = 1049;
export const DUPLICATE_COLUMN = 1060;
export const DUPLICATE_KEY = 1062;
export const SYNTAX_ERROR = 1064;
export const UNKNOWN_THREAD = 1094;
export const LOCK_WAIT_TIMEOUT = 1205;
export const NO_SUCH_SAVEPOINT = 1305;
export const TRANSACTION_IN_PROGRESS = 1568;

/** A deadlock, a row that has changed since MariaDB's snapshot, and a conflict in MySQL's group replication. */
const CONFLICTS = [1213, 1020, 3101];
const READ_ONLY = [1792, 1836];
/** Any option of the server may prevent a statement, not only `read_only`. */
const OPTION_PREVENTS = 1290;
/**
 * A full disk or table, too little memory, too many connections, a shutdown, and connections that the server has ended. If MySQL
 * ends one during a statement, it reports only an interruption.
 */
const SERVER_FAULTS = [1021, 1114, 1037, 1038, 1041, 1040, 1203, 1226, 1047, 1053, 1927, 4031, 1317];

/** Whether the error, or one that it wraps, has one of these numbers of the server. */
export const hasNumber = (error: unknown, ...numbers: readonly number[]): boolean =>
  unwrapped(error).some(({ errno }) => numbers.includes(Number(errno)));

/** The error comes from the server, not from the way to it. */
export const isAnswer = (error: unknown): boolean =>
  unwrapped(error).some(({ sqlMessage }) => typeof sqlMessage === "string");

export const isConflict = (error: unknown): boolean => hasNumber(error, ...CONFLICTS);

export const isReadOnly = (error: unknown): boolean =>
  hasNumber(error, ...READ_ONLY) ||
  unwrapped(error).some(({ errno, message }) => errno === OPTION_PREVENTS && /read.only/.test(String(message)));

/** These errors of a COMMIT prove a rollback. Others, such as a lost connection, may come after the commit. */
export const wasRefused = (error: unknown): boolean => isConflict(error) || isReadOnly(error);

/** The server has lost the connection, lacks resources, is shutting down, or has become a replica. */
export const isServerFault = (error: unknown): boolean =>
  error instanceof DatabaseTimeoutError ||
  isReadOnly(error) ||
  hasNumber(error, ...SERVER_FAULTS) ||
  // mysql2 marks the error of a broken connection as `fatal`, but older versions drop that field in their promises.
  unwrapped(error).some(
    ({ fatal, code, message }) =>
      fatal === true || code === "PROTOCOL_CONNECTION_LOST" || /connection is in closed state/.test(String(message)),
  );

/** `cause`: the error that has ended the transaction, if it is known. */
export const endedEarly = (cause?: unknown): Error =>
  cause === undefined
    ? new Error(
        "the transaction ended before its function did, so the rest was rolled back. A deadlock rolls back the earlier work too, " +
          "but statements such as CREATE TABLE or TRUNCATE commit it: let errors pass, and run those statements elsewhere",
      )
    : new Error(
        "the server has ended the transaction after an error that its function has caught, so the rest was rolled back, too: " +
          "let that error pass, and set retries to run the function again after a deadlock",
        { cause },
      );

export const refusedEnd = (what: string): Error =>
  new Error(
    `the transaction is rolled back, because ${what} would have ended it before its function did: let that code use a savepoint`,
  );

export const rolledBack = (): Error =>
  new Error(
    "the transaction has been rolled back: await everything that its function does, even after a failure, as Promise.allSettled does",
  );

export const warnOfLateStatements = (orm: string): void =>
  warnOnce(
    "CAIRN_OUTSIDE_TRANSACTION",
    `The client doesn't know this version or set-up of ${orm}, so it can't refuse statements that follow a rollback. They would ` +
      "commit rows without their jobs. Await everything that a transaction's function does, as Promise.allSettled does.",
  );
