/**
 * An acquire that waits for messages can't be interrupted safely: it may have leased one, which would then use up a delivery. So a
 * consumer that stops always waits for the answer, and asks the service in a second call to give it now. Only a local service has
 * that route. If the call fails for any reason, the acquire takes its usual time, and nothing else changes.
 */
import { randomUUID } from "node:crypto";
import type { CallOptions, Connection } from "../http/connection.ts";
import { pause } from "../waiting.ts";

type WaitHeaders = NonNullable<CallOptions["headers"]>;

/** The pauses double, so a wait of 20 s has at most 11 calls. */
const FIRST_PAUSE_MS = 10;

/** Runs `acquire`, which must send the headers, and asks the service to end its wait when `stopping` aborts, or at `end`. */
export const longPoll = async <T>(
  connection: Pick<Connection, "call">,
  stopping: AbortSignal,
  acquire: (headers: WaitHeaders, end: () => void) => Promise<T>,
): Promise<T> => {
  const headers = { "wait-id": randomUUID() };
  let ending: AbortController | undefined;
  let isAnswered = false;
  const end = (): void => {
    if (isAnswered || ending !== undefined) return;
    ending = new AbortController();
    endWait(connection, headers, ending.signal).catch(() => {});
  };
  if (stopping.aborted) end();
  else stopping.addEventListener("abort", end);
  try {
    return await acquire(headers, end);
  } finally {
    isAnswered = true;
    stopping.removeEventListener("abort", end);
    ending?.abort();
  }
};

/** Repeats the call while it finds no acquire: it may have overtaken it, or a load balancer may have chosen another process. */
const endWait = async (
  connection: Pick<Connection, "call">,
  headers: WaitHeaders,
  signal: AbortSignal,
): Promise<void> => {
  for (let pauseMs = FIRST_PAUSE_MS; !signal.aborted; pauseMs *= 2) {
    const options = { headers, signal, repeatForMs: 0 };
    const { ended } = await connection.call<{ readonly ended: number }>("POST", "/waits/end", options);
    if (ended > 0) return;
    await pause(pauseMs, signal);
  }
};
