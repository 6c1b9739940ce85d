/** Lets the release's client end like a process that is killed before it has ended its branches. */
import { once } from "node:events";

export interface Network {
  /** From now on, calls that end a branch or a delivery never arrive. */
  cut(): void;
  /** Cairn gets the next prepare, but its answer is lost. Returns a signal with which the transaction gives up at that moment. */
  losePrepareAnswer(): AbortSignal;
}

interface Stoppable {
  stop(options: { readonly withinMs: number }): Promise<void>;
}

/** The client uses `fetch` once that is replaced. */
export async function untilKilled<Db extends Stoppable>(
  db: Db,
  work: (db: Db, network: Network) => Promise<void>,
): Promise<void> {
  const { fetch } = globalThis;
  let isCut = false;
  let losing: AbortController | undefined;
  globalThis.fetch = async (url, request = {}) => {
    const path = new URL(String(url)).pathname;
    if (isCut && isEnding(path, String(request.body))) return never(request.signal as AbortSignal);
    const response = await fetch(url, request);
    if (losing === undefined || !path.endsWith("/prepare")) return response;
    losing.abort();
    throw new Error("the answer is lost");
  };
  try {
    await work(db, {
      cut: () => {
        isCut = true;
      },
      losePrepareAnswer: () => {
        losing = new AbortController();
        return losing.signal;
      },
    });
  } finally {
    await db.stop({ withinMs: 0 });
    globalThis.fetch = fetch;
  }
}

const isEnding = (path: string, body: string): boolean =>
  /\/(commit|rollback|accept|release|reject)$/.test(path) || (path === "/dtx" && "commit" in JSON.parse(body));

async function never(signal: AbortSignal): Promise<never> {
  if (!signal.aborted) await once(signal, "abort");
  throw signal.reason;
}
