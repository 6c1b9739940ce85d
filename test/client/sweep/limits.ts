/** What the client can't prevent. The manual names each of these limits, in `guides/orms.md`, `guides/mysql.md` or ADR 0042. */
import { databaseName } from "../support/sql/database.ts";
import type { Violation } from "./bench.ts";
import type { Case } from "./cases.ts";

export function isKnownLimit({ adapter, flow, timeout, faults }: Case, kind: Violation, detail: string): boolean {
  const isFrozen = kind === "frozen with a transaction or lock";
  // With the advised timeouts, the server ends a wait for a lock first. Only a stall then makes `pg` drop a statement.
  const mayDrop =
    !adapter.endsWith("postgres.js") &&
    (timeout === "advised timeouts"
      ? faults.some((one) => one.kind !== "lock")
      : /query_timeout/.test(String(timeout)));
  const isLeftOpen = mayDrop && kind === "transaction left in the pool";
  // The client has no loan of the application's own transaction. It can only refuse to commit what that has left open.
  if (flow === "within" && isLeftOpen) return true;
  // Kysely hides its connections, and returns one to the pool without a ROLLBACK if its BEGIN has failed.
  if (adapter === "Kysely without pool") {
    const keepsFailedPart = flow === "savepoints" && (kind === "row without message" || kind === "wrong report");
    return isFrozen || isLeftOpen || (mayDrop && keepsFailedPart);
  }
  // At its timeout, Prisma sends the ROLLBACK between the two requests of a prepared statement, which then commits on its own.
  if (adapter === "Prisma on mariadb")
    return databaseName === "mysql" && timeout === "Prisma's timeout" && kind === "message without row";
  // postgres.js shows a connection only after its BEGIN. Such a transaction is empty, so it has no lock.
  return adapter.endsWith("postgres.js") && isFrozen && /open after: (begin *,?)+$/.test(detail);
}
