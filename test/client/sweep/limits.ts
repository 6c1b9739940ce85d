/** What the client can't prevent. `docs/reference/edge-cases.md` names each of these limits. None concerns rows or messages. */
import type { Violation } from "./bench.ts";
import type { Case } from "./cases.ts";

export function isKnownLimit({ adapter, timeout }: Case, kind: Violation, detail: string): boolean {
  const isFrozen = kind === "frozen with a transaction or lock";
  // Kysely hides its connections, and returns one to the pool without a ROLLBACK if its BEGIN has failed.
  if (adapter === "Kysely without pool")
    return isFrozen || (kind === "transaction left in the pool" && timeout === "query_timeout");
  // postgres.js shows a connection only after its BEGIN. Such a transaction is empty, so it has no lock.
  return adapter.endsWith("postgres.js") && isFrozen && /open after: begin *$/.test(detail);
}
