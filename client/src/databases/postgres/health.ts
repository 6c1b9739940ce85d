import type { DatabaseHealth } from "../../consuming/outages.ts";
import { newGtrid } from "../../coordinator/branch.ts";
import type { Identity } from "../../coordinator/identity.ts";
import { isDisconnected, isServerFault, withGrants } from "./errors.ts";
import type { Sql } from "./sql.ts";
import type { Tables } from "./tables.ts";

const ROLL_BACK = new Error("the probe has written its row");

/** A database works if it takes a commit record. One that is read-only or full still answers other statements. */
export const healthOf = <Tx>(sql: Sql<Tx>, { schema, transactions }: Tables, identity: Identity): DatabaseHealth => ({
  // The server may be back before the handler notices, so a probe would blame the message.
  blame: (error) => (isServerFault(error) || isDisconnected(error) ? "busy" : "unknown"),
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
