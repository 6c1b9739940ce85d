import { brand } from "../../brand.ts";

/**
 * A connection to the database has gone silent, and the client has given it up. A transaction with messages was not
 * committed: if that is unknown, the error is the `cause` of an `OutcomeUnknownError`.
 *
 * @example
 * import { openCairn } from "cairn-server";
 * import { DatabaseTimeoutError } from "cairn-client/postgres";
 * import pg from "pg";
 *
 * const { cairn, db } = await openCairn(new pg.Pool(), { databaseTimeoutMs: 5_000 });
 * const payments = await cairn.queue("payments").declare();
 * const sell = () => db.transaction((tx) => tx.send(payments, { item: "coffee" }));
 * await sell().catch((error) => (error instanceof DatabaseTimeoutError ? sell() : Promise.reject(error)));
 */
export class DatabaseTimeoutError extends Error {
  static {
    brand(DatabaseTimeoutError, "DatabaseTimeoutError");
  }

  override readonly name = "DatabaseTimeoutError";

  constructor(product = "PostgreSQL") {
    super(
      `${product} has not answered, and shows no work on the statement, so its connection was given up: ` +
        "check the network and the server, or raise databaseTimeoutMs",
    );
  }
}
