import type { DatabaseHealth } from "../../consuming/outages.ts";
import { newGtrid } from "../../coordinator/branch.ts";
import type { Identity } from "../../coordinator/identity.ts";
import { nextTurn } from "../../waiting.ts";
import { hasCode, isDisconnected, isReadOnly, isServerFault, withGrants } from "./errors.ts";
import type { Open, Sql } from "./sql.ts";
import type { Tables } from "./tables.ts";

const ROLL_BACK = new Error("the probe has written its row");

/** A database works if it takes a commit record. One that is read-only or full still answers other statements. */
export const healthOf = <Tx>(sql: Sql<Tx>, { schema, transactions }: Tables, identity: Identity): DatabaseHealth => ({
  // The server may be back before the handler notices, so a probe would blame the message.
  blame: (error, isUnproven) => (looksLikeOutage(error) && !isUnproven ? "busy" : "unknown"),
  async probe(): Promise<void> {
    identity.refuseCopy();
    await sql
      .own(async (query) => {
        await query(`insert into ${transactions} (gtrid, outcome) values ($1, 'aborted')`, [newGtrid()]);
        throw ROLL_BACK;
      })
      .catch((error) => error === ROLL_BACK || withGrants(schema, `insert on ${transactions}`)(error));
  },
});

/** Asks a handler's transaction whether an error that looks like an outage has struck it. Other errors cost no statement. */
export const isOwnFault = async <Tx>({ query, watch }: Open<Tx>, error: unknown): Promise<boolean> => {
  if (!looksLikeOutage(error)) return false;
  // A driver may reject the statement just before it reports the end of its connection.
  await nextTurn();
  if (watch.isLost) return true;
  try {
    // The transaction works, but a rollback to a savepoint may have hidden a refused write.
    const [row] = await query("select current_setting('transaction_read_only') as setting");
    return isReadOnly(error) && row?.setting === "on";
  } catch (answer) {
    if (!hasCode(answer, /^25P02$/)) return true;
    // The server has refused a statement, and is still connected. 53400 is a limit for one statement, such as `temp_file_limit`.
    return isReadOnly(error) || hasCode(error, /^53(?!400)...$/);
  }
};

const looksLikeOutage = (error: unknown): boolean => isServerFault(error) || isDisconnected(error);
