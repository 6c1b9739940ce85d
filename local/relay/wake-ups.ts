/**
 * Lets a sender on PostgreSQL end the relay's pause between two polls, by `NOTIFY cairn_outbox` in its transaction.
 *
 * A notification is only a hint. The poll finds each row without one, so nothing here reports an error.
 * The relay ignores the payload, and doesn't listen through a pooler, though senders may use one. A worker with
 * `openCairn` only polls. The Python package notifies with this statement, and other languages may do the same:
 *
 *     select pg_notify('cairn_outbox', '')
 *     where pg_notification_queue_usage() < 0.5 and pg_try_advisory_xact_lock(1129467393, 0);
 *
 * Transactions that have notified commit one at a time, so the lock lets only one notify, and the others skip it. A
 * commit would fail if the server's queue of notifications were full. Leave the statement out in a process that sends
 * more than about 50 jobs a second, and in a transaction that runs `PREPARE TRANSACTION`.
 */
import type { Pool, PoolClient } from "pg";
import { endsWithin, pause } from "../../client/src/waiting.ts";

const CHANNEL = "cairn_outbox";
const ANSWER_MS = 10_000;

export interface Listening {
  readonly onWakeUp: () => void;
  /** How often the connection is checked, or replaced. A firewall may forget an idle one without a word. */
  readonly everyMs: number;
  readonly signal: AbortSignal;
}

/** Keeps one connection of the pool until the signal. Never rejects. */
export async function listenOn(pool: Pool, listening: Listening): Promise<void> {
  const { everyMs, signal } = listening;
  while (!signal.aborted) {
    const end = await pool
      .connect()
      .then((client) => listenUntilLost(client, listening))
      .catch(() => {});
    if (end === "pooled") return;
    await pause(everyMs, signal);
  }
}

async function listenUntilLost(
  client: PoolClient,
  { onWakeUp, everyMs, signal }: Listening,
): Promise<"pooled" | "lost"> {
  const lost = new AbortController();
  const end = (): void => lost.abort();
  lost.signal.addEventListener("abort", () => client.release(true));
  signal.addEventListener("abort", end);
  client.on("error", end).on("notification", onWakeUp);
  const listen = async (): Promise<"pooled" | undefined> => {
    // A pooler makes a process id up. It would leave the LISTEN on a connection that it lends to other programs.
    const { rows } = await client.query("select pg_backend_pid() as pid");
    if (rows[0]?.pid !== (client as { readonly processID?: number }).processID) return "pooled";
    await client.query(`listen ${CHANNEL}`);
    return undefined;
  };
  try {
    while (!signal.aborted && !lost.signal.aborted) {
      const answer = listen();
      if (!(await endsWithin(ANSWER_MS, answer))) break;
      if ((await answer) === "pooled") return "pooled";
      await pause(everyMs, lost.signal);
    }
    return "lost";
  } finally {
    signal.removeEventListener("abort", end);
    end();
  }
}

/** After a wake-up, the next one takes effect no sooner than this. The rest doubles while wake-ups keep coming, up to the usual poll. */
const SHORTEST_REST_MS = 10;
const LONGEST_REST_MS = 100;

/**
 * A pause that a wake-up ends, even one that has come since the last pause. A hand-over costs about the same for one row as for many.
 * So however many senders notify, a steady load causes no more hand-overs than the usual poll.
 */
export class WakeUps {
  readonly #signal: AbortSignal;
  readonly #sleep: typeof pause;
  #woken = new AbortController();
  #restMs = 0;

  constructor(signal: AbortSignal, sleep: typeof pause = pause) {
    this.#signal = signal;
    this.#sleep = sleep;
    signal.addEventListener("abort", this.wake);
  }

  readonly wake = (): void => this.#woken.abort();

  /** Returns whether it was woken. */
  async pause(ms: number): Promise<boolean> {
    const restMs = Math.min(this.#restMs, ms);
    if (restMs > 0) await this.#sleep(restMs, this.#signal);
    const isBusy = restMs > 0 && this.#woken.signal.aborted;
    await this.#sleep(ms - restMs, this.#woken.signal);
    const isWoken = this.#woken.signal.aborted;
    if (isWoken) this.#woken = new AbortController();
    if (isBusy) this.#restMs = Math.min(2 * restMs, LONGEST_REST_MS);
    else this.#restMs = isWoken ? SHORTEST_REST_MS : 0;
    return isWoken;
  }
}
