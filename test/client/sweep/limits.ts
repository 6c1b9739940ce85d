/** What the client can't prevent. The manual names each of these limits, in `reference/edge-cases.md` or in `guides/mysql.md`. */
import { databaseName } from "../sql/database.ts";
import type { Violation } from "./bench.ts";
import type { Case } from "./cases.ts";

export function isKnownLimit({ adapter, timeout }: Case, kind: Violation, detail: string): boolean {
  const isFrozen = kind === "frozen with a transaction or lock";
  // Kysely hides its connections, and returns one to the pool without a ROLLBACK if its BEGIN has failed.
  if (adapter === "Kysely without pool")
    return isFrozen || (kind === "transaction left in the pool" && timeout === "query_timeout");
  // At its timeout, Prisma sends the ROLLBACK between the two requests of a prepared statement, which then commits on its own.
  if (adapter === "Prisma on mariadb")
    return databaseName === "mysql" && timeout === "Prisma's timeout" && kind === "message without row";
  // postgres.js shows a connection only after its BEGIN. Such a transaction is empty, so it has no lock.
  return adapter.endsWith("postgres.js") && isFrozen && /open after: (begin *,?)+$/.test(detail);
}
