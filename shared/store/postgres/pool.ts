/**
 * The service's connections to a server that it shares with an application. The driver's pool would be a bad guest in two ways.
 *
 * It forgets a connection whose statement got no answer, and opens another. But the server keeps that session while the statement
 * waits, and no timeout ends the wait of a commit for its standby. So here, such a connection counts until the server has closed it.
 *
 * It also fails a caller when the server refuses a new connection, for lack of free ones or after a change of the password. Here, a
 * caller takes whichever connection comes first, a new one or one that another caller returns.
 *
 * | state       | the connection                                      | next                                                      |
 * | ----------- | --------------------------------------------------- | --------------------------------------------------------- |
 * | `opening`   | is being opened                                     | `idle`, or `closing` if the server refuses it             |
 * | `idle`      | waits for a caller                                  | `lent`, or `closing` after a while                        |
 * | `lent`      | belongs to one caller                               | `idle`, `closing` after an error, `abandoned` without one |
 * | `abandoned` | has a statement whose caller has stopped waiting    | `closing` when the answer comes, or when none can come    |
 * | `closing`   | waits for the server to end the session             | it leaves the pool                                        |
 */
import type { Client } from "pg";

/** Two for reads, and one each for writes, commands, wake-ups and the probe. */
const CONNECTIONS = 6;
/** Commits that wait for a missing standby keep their connections. The rest are for the probe, which waits too, and for reads. */
const COMMITS = CONNECTIONS - 2;

/** A caller that has waited so long gets a connection beyond the usual ones, because those may hang. */
const PATIENCE_MS = 500;
/** Longer than the server lets a statement run. */
const ANSWER_MS = 10_000;
/** How long the driver usually tries to connect. */
export const CONNECT_MS = 5_000;
/** A caller waits this much longer, so that it gets the driver's error. */
const MARGIN_MS = 1_000;
const IDLE_MS = 10_000;
const CLOSE_MS = 1_000;
const PAUSE_AFTER_REFUSAL_MS = 2_000;
const REPORT_EVERY_MS = 60_000;

/** A caller has waited in vain for a connection or for an answer. */
export class Stalled extends Error {}

/** The statement was sent, so it may still take effect, at any later time. */
export class Unanswered extends Stalled {}

export type Purpose = "read" | "commit" | "probe";

/** Runs one round trip on the caller's connection, and rejects if it takes too long. */
export type Ask = <T>(roundTrip: (client: Client) => Promise<T>) => Promise<T>;

interface Connection {
  readonly client: Client;
  state: "opening" | "idle" | "lent" | "abandoned" | "closing";
  /** Of its last caller. */
  purpose?: Purpose;
  /** It is broken, may have outdated settings, or may lead to a server that is no longer the primary. */
  isStale: boolean;
  /** Ends the state. */
  timer?: NodeJS.Timeout;
}

interface Waiting extends PromiseWithResolvers<Connection> {
  readonly purpose: Purpose;
  isLate: boolean;
}

export class Pool {
  /** Called at most once a minute while the server refuses new connections, and the open ones work. */
  onRefusal: (cause: unknown) => void = () => {};
  readonly #newClient: () => Client;
  readonly #usual: number;
  /** The oldest first. Callers prefer those, so that the others can close. */
  readonly #all = new Set<Connection>();
  readonly #waiting = new Set<Waiting>();
  /** Of the last attempt to connect, if it has failed. */
  #refusal: { readonly cause: unknown; readonly atMs: number } | undefined;
  /** Only the start waits longer for a slow connection. Later callers get an error in time, and repeat their calls. */
  #waitMs: number;
  #reportedAtMs = Number.NEGATIVE_INFINITY;
  #closed: PromiseWithResolvers<void> | undefined;

  /** Beyond `usual`, the pool opens a connection only for a caller that has waited long, and doesn't keep it. */
  constructor(newClient: () => Client, usual = CONNECTIONS, connectMs = CONNECT_MS) {
    this.#waitMs = connectMs + MARGIN_MS;
    this.#usual = usual;
    this.#newClient = newClient;
  }

  /** Lends a connection. `fail` gets the reason if there is none. */
  async use<T>(
    purpose: Purpose,
    work: (ask: Ask, client: Client) => Promise<T>,
    fail: (cause: unknown) => never,
  ): Promise<T> {
    const connection = await this.#take(purpose).catch(fail);
    try {
      const { client } = connection;
      const result = await work((roundTrip) => this.#inTime(connection, roundTrip(client)), client);
      this.#reportRefusal();
      this.#keep(connection);
      return result;
    } catch (error) {
      // It may be in a transaction, or lead to a server that is no longer the primary.
      if (connection.state === "lent") this.#close(connection);
      throw error;
    }
  }

  /** Replaces the connections, because the database's address may now lead to another server, or new sessions get other settings. */
  renew(): void {
    for (const connection of this.#in("opening", "idle", "lent")) this.#markStale(connection);
  }

  /** Stops waiting for answers. Once the database takes writes, it has ended those statements, and the network has lost the answers. */
  dropAbandoned(): void {
    for (const connection of this.#in("abandoned")) this.#close(connection);
  }

  /** Waits for the callers that have a connection. */
  close(): Promise<void> {
    this.#closed ??= Promise.withResolvers();
    // A long attempt to connect would keep the process alive.
    for (const one of this.#in("opening")) one.timer ??= setTimeout(() => this.#close(one), CONNECT_MS);
    this.renew();
    this.#serve();
    return this.#closed.promise;
  }

  #take(purpose: Purpose): Promise<Connection> {
    const waiting = { purpose, isLate: false, ...Promise.withResolvers<Connection>() };
    this.#waiting.add(waiting);
    this.#serve();
    if (!this.#waiting.has(waiting)) return waiting.promise;
    const timer = setTimeout(() => {
      this.#waiting.delete(waiting);
      waiting.reject(this.#refusal?.cause ?? new Stalled(`no connection was free for ${this.#waitMs / 1_000} s`));
    }, this.#waitMs);
    const patience = setTimeout(() => {
      // If this process was blocked, the answers that free a connection are read first.
      setImmediate(() => {
        waiting.isLate = true;
        this.#serve();
      });
    }, PATIENCE_MS);
    return waiting.promise.finally(() => {
      clearTimeout(timer);
      clearTimeout(patience);
    });
  }

  /** Runs after each change. */
  #serve(): void {
    if (this.#closed !== undefined) {
      this.#rejectWaiting(new Error("the service has stopped"));
      this.dropAbandoned();
      if (this.#all.size === 0) this.#closed.resolve();
      return;
    }
    let commits = this.#in("lent", "abandoned").filter(({ purpose }) => purpose === "commit").length;
    let spare = this.#in("opening").length;
    for (const waiting of this.#waiting) {
      if (waiting.purpose === "commit" && ++commits > COMMITS) continue;
      const [idle] = this.#in("idle");
      if (idle !== undefined) this.#lend(idle, waiting);
      else if (--spare < 0 && this.#mayOpen(waiting)) this.#open();
    }
    // Only a network that has failed leaves all statements without an answer. The probe needs a connection to find its end.
    const [oldest, ...others] = this.#in("abandoned");
    if (oldest !== undefined && others.length === CONNECTIONS - 1) this.#close(oldest);
  }

  #lend(connection: Connection, waiting: Waiting): void {
    this.#enter(connection, "lent");
    connection.purpose = waiting.purpose;
    this.#waiting.delete(waiting);
    waiting.resolve(connection);
  }

  #mayOpen({ isLate }: Waiting): boolean {
    if (!isLate && this.#in("opening", "idle", "lent").length >= this.#usual) return false;
    const isPausing = this.#refusal !== undefined && performance.now() < this.#refusal.atMs + PAUSE_AFTER_REFUSAL_MS;
    return this.#all.size < CONNECTIONS && !(isPausing && this.#hasUsable());
  }

  #hasUsable(): boolean {
    return this.#in("opening", "idle", "lent").length > 0;
  }

  #open(): void {
    let connection: Connection;
    try {
      // The driver reads the files of certificates here.
      connection = { client: this.#newClient(), state: "opening", isStale: false };
    } catch (cause) {
      this.#refused(cause);
      return;
    }
    this.#all.add(connection);
    connection.client.on("error", () => this.#markStale(connection));
    connection.client.connect().then(
      () => {
        this.#refusal = undefined;
        this.#waitMs = CONNECT_MS + MARGIN_MS;
        this.#keep(connection);
      },
      (cause) => {
        this.#close(connection);
        this.#refused(cause);
      },
    );
  }

  #refused(cause: unknown): void {
    this.#refusal = { cause, atMs: performance.now() };
    if (!this.#hasUsable()) this.#rejectWaiting(cause);
  }

  #reportRefusal(): void {
    if (this.#refusal === undefined || this.#refusal.atMs < this.#reportedAtMs + REPORT_EVERY_MS) return;
    this.#reportedAtMs = this.#refusal.atMs;
    this.onRefusal(this.#refusal.cause);
  }

  #rejectWaiting(cause: unknown): void {
    for (const { reject } of this.#waiting) reject(cause);
    this.#waiting.clear();
  }

  #inTime<T>(connection: Connection, answer: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        this.#enter(connection, "abandoned");
        reject(new Unanswered(`the server has not answered for ${ANSWER_MS / 1_000} s`));
        this.renew();
        this.#serve();
      }, ANSWER_MS);
      void answer.then(resolve, reject).then(() => {
        clearTimeout(timer);
        if (connection.state === "abandoned") this.#close(connection);
      });
    });
  }

  #keep(connection: Connection): void {
    if (connection.isStale || this.#closed !== undefined) this.#close(connection);
    else {
      this.#enter(connection, "idle");
      // While the server refuses new connections, this one could not be replaced.
      connection.timer = setTimeout(() => this.#refusal === undefined && this.#close(connection), IDLE_MS);
    }
    this.#serve();
    const isSurplus = this.#in("idle").length > 1 && this.#in("idle", "lent").length > this.#usual;
    if (isSurplus && connection.state === "idle" && this.#refusal === undefined) this.#close(connection);
  }

  #markStale(connection: Connection): void {
    connection.isStale = true;
    if (connection.state === "idle") this.#close(connection);
  }

  /** The server closes its side when the session has ended. With a statement in progress, the driver doesn't wait for that. */
  #close(connection: Connection): void {
    this.#enter(connection, "closing");
    const leave = (): void => {
      clearTimeout(connection.timer);
      connection.client.connection.stream.destroy();
      this.#all.delete(connection);
      this.#serve();
    };
    connection.timer = setTimeout(leave, CLOSE_MS);
    connection.client.end().then(leave, leave);
  }

  #enter(connection: Connection, state: Connection["state"]): void {
    clearTimeout(connection.timer);
    connection.state = state;
  }

  #in(...states: readonly Connection["state"][]): readonly Connection[] {
    return [...this.#all].filter(({ state }) => states.includes(state));
  }
}
