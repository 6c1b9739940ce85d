/** For `--database`: this process runs the service itself. */
import { Cairn } from "../../client/src/cairn.ts";
import { type GuestOptions, startGuest } from "../../local/guest/service.ts";
import { IN_PROCESS_URL } from "../../local/http/in-process.ts";
import { logLine } from "../../local/log-line.ts";
import { StartFailure } from "../../local/start-failure.ts";
import type { DatabasePlace } from "../../local/storage/postgres/connect.ts";
import { openPostgres } from "../../local/storage/postgres/open.ts";
import { inStore } from "../database.ts";
import { Failure } from "../failure.ts";
import type { Forward } from "../loopback.ts";

interface InProcess {
  /** The schema and the database, for people. */
  readonly serviceUrl: string;
  readonly forward: Forward;
  readonly stop: () => Promise<void>;
}

/** Never creates a store. Leaves timers, scheduled tasks and expiry to the application, because this machine's clock may be wrong. */
export async function startInProcess(place: DatabasePlace, log: GuestOptions["log"] = logLine): Promise<InProcess> {
  const serviceUrl = await inStore(place, async ({ shown }) => shown);
  const open = () => openPostgres({ ...place, allowFsyncOff: true, keepsExpired: true }, log);
  const guest = await startGuest(open, { log, scheduleSeconds: 0 }).catch(asFailure);
  const forward: Forward = (call) =>
    guest.call({ ...call, signal: new AbortController().signal, readBody: async () => Buffer.from(call.body ?? "") });
  return { serviceUrl, forward, stop: guest.stop };
}

/** For a command that prints a report. It logs only problems. */
export async function connectInProcess(
  place: DatabasePlace,
): Promise<Pick<InProcess, "stop"> & { readonly cairn: Cairn }> {
  const { forward, stop } = await startInProcess(place, (line, level) => {
    if (level !== "info") logLine(line, level);
  });
  const cairn = new Cairn({ url: IN_PROCESS_URL });
  cairn.connection.inProcess = async (url, request) => {
    const reply = await forward({ ...request, path: url.slice(IN_PROCESS_URL.length) });
    return { ...reply, headers: { get: (name) => reply.headers[name] ?? null }, text: reply.body.toString() };
  };
  return { cairn, stop };
}

export function asFailure(error: unknown): never {
  throw error instanceof StartFailure ? new Failure([error.message], { hasLineBreaks: true }) : error;
}
