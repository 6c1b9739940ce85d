/**
 * Knows which connections of a pool have no open transaction. START TRANSACTION, COMMIT and CREATE TABLE would all commit one that other
 * code has left open, and without a warning. A ROLLBACK before each transaction prevents that, but costs a round trip.
 *
 * So a connection counts as clean once the server has told the client that it is in no transaction. From then on, this file sees each
 * command that mysql2 gets for it, and the connection stays clean until one of them may have begun a transaction.
 */
import type { MysqlConnection, Result } from "./pool.ts";
import { isOrdinary } from "./text.ts";

/** The connection with callbacks, inside one with promises. The text is in `query` when a statement is prepared. */
interface Core {
  addCommand(command: { readonly sql?: unknown; readonly query?: unknown }): unknown;
}

const clean = new WeakMap<Core, { readonly isAutocommit: boolean }>();
const tapped = new WeakSet<Core>();

export const isClean = (connection: MysqlConnection): boolean => clean.has(Object(connection).connection);

/** Call this with the answer to the last statement, before the connection returns to its pool. */
export const noteStatus = (connection: MysqlConnection, { isInTransaction, isAutocommit }: Result): void => {
  const core: Core | undefined = Object(connection).connection;
  if (isInTransaction || typeof core?.addCommand !== "function") return;
  clean.set(core, { isAutocommit });
  if (tapped.has(core)) return;
  tapped.add(core);
  const { addCommand } = core;
  core.addCommand = (command) => {
    if (!(clean.get(core)?.isAutocommit && isOrdinary(String(command.sql ?? command.query)))) clean.delete(core);
    return addCommand.call(core, command);
  };
};
