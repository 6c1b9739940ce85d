/** Warnings of transactions that stay open in the pool. The client never commits one, but any other user of the pool may. */
import { warnOnce } from "../../warn.ts";

/** An SQL expression: the limit that is in effect, whether the connection, the role or the database has set it. 0 is none. */
export const secondsOf = (setting: string): string =>
  `extract(epoch from current_setting('${setting}')::interval)::text`;

/** If the server ends a slow statement first, the ROLLBACK never has to wait behind it. */
export const checkTimeouts = (queryTimeoutMs: number, statementTimeoutMs: number): void => {
  if (queryTimeoutMs <= 0 || (statementTimeoutMs > 0 && statementTimeoutMs < queryTimeoutMs)) return;
  warnOnce(
    "CAIRN_QUERY_TIMEOUT",
    "The pool has a query_timeout, but no lower statement_timeout is in effect. After a timeout, pg can drop the ROLLBACK, and the " +
      "connection's next user then commits the failed work. Set a lower limit in PostgreSQL: alter role <role> set statement_timeout = '<time>'.",
  );
};

export const warnOfOpenTransaction = (): void =>
  warnOnce(
    "CAIRN_OPEN_TRANSACTION",
    "Other code has returned a connection to the pool with an open transaction, so the client has rolled that back. " +
      "End each transaction before you release its connection, and keep statement_timeout lower than the driver's query_timeout.",
  );
