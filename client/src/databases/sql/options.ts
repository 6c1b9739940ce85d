import type { BackgroundOptions } from "../../coordinator/background.ts";

/** The options that all SQL databases have. */
export interface SqlOptions extends BackgroundOptions {
  /** How often to finish transactions that a dead process left behind, in seconds; 0: only by `recover()`, the outbox is not polled, and consumers take no rounds. Default: 30. */
  readonly recoverEverySeconds?: number;
  /**
   * In a function, makes each committed transaction wait up to so many ms until Cairn has its messages, even with `waitUntil`. Its
   * `context` can shorten that. Without it, functions share their hand-overs, which is faster and cheaper under load: a transaction may
   * leave its messages to another function, and otherwise waits up to 1,000 ms. Default: none.
   *
   * Choose 5,000 or more to outlast a cold start of Cairn.
   */
  readonly outboxWaitMs?: number;
  /**
   * How long the client waits for an answer to one of its own statements, in ms. It then asks the server, and gives the
   * connection up unless the statement is running or waits for a lock. `Infinity` turns that off. Default: 10,000.
   */
  readonly databaseTimeoutMs?: number;
}

/** An option for commands such as `cairn relay status`, which note nothing. They may have a wrong URL, or come through a tunnel. */
export const ONLY_LOOKS = Symbol("onlyLooks");
