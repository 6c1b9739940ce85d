/**
 * Tells Cairn that a relay can't use its database, so that `cairn queues` and the console show it.
 *
 * The usual heartbeat can't say that. It needs the database's id, which such a relay may not know, and a copy must not attach to the
 * session of its original. So these heartbeats go to a session of their own, whose id comes from the database's address. They promise
 * nothing, and Cairn believes each only briefly, so a relay that is removed leaves no alarm behind.
 */
import type { Cairn } from "../../client/src/cairn.ts";
import type { Trouble } from "../../shared/domain/outbox.ts";
import { digestOf } from "../../shared/telemetry/database-ids.ts";
import type { DatabaseUrl } from "../database-url.ts";

/** Well within `TROUBLE_KNOWN_SECONDS`, even if an attempt to connect takes its whole time. */
const REPEAT_MS = 10_000;

/** Call it after each attempt. It calls Cairn only when that is needed, and never while all is well. */
export type NoteTrouble = (trouble: Trouble, signal: AbortSignal) => void;

export function troublesOf({ connection }: Cairn, { shown }: DatabaseUrl, schema: string | undefined): NoteTrouble {
  const path = `/sessions/db-${digestOf(JSON.stringify([shown, schema]))}`;
  const name = [decodeURIComponent(new URL(shown).pathname.slice(1)), schema].filter(Boolean).join(".");
  let last: Trouble = "none";
  let repeatAtMs = 0;
  let sending: Promise<unknown> = Promise.resolve();
  return (trouble, signal) => {
    if (trouble === last && (trouble === "none" || performance.now() < repeatAtMs)) return;
    last = trouble;
    repeatAtMs = performance.now() + REPEAT_MS;
    const fields = new URLSearchParams({ name, waiting: "0", setAside: "0", oldestAgeSeconds: "0", trouble });
    const options = { body: { timeoutSeconds: 1 }, headers: { "cairn-heartbeat": `${fields}` }, retryForMs: 0, signal };
    // The log has the trouble itself, and a lost heartbeat is repeated or expires.
    sending = sending.then(() => connection.call("PUT", path, options)).catch(() => {});
  };
}
