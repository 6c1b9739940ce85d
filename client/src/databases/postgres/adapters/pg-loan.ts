/**
 * A connection of `pg` for the time in which one call has it. A loan keeps three rules, whatever the ORM on top of it does:
 *
 * 1. The connection returns to its pool only if the server has confirmed that its transaction has ended. Otherwise it is closed. An
 *    ORM's rejection is no such proof: after its `query_timeout`, `pg` drops a ROLLBACK that still waits behind another statement,
 *    and the connection's next user would commit the failed work. So the loan listens to the server's own messages.
 * 2. Once it has returned, the client never touches it again, because another caller may have it.
 * 3. It shows whether a COMMIT would include failed work. The application's own transactions are no loans, so one of them may still be
 *    open when the loan begins. And `pg` drops a ROLLBACK TO SAVEPOINT in the same way as a ROLLBACK, which ORMs ignore.
 *
 * A loan is `lent`, and then either `returned`, or `closing` and `closed`. It is closing while its statement is being cancelled.
 */

import { type EventEmitter, errorMonitor, once } from "node:events";
import type { Socket } from "node:net";
import { addressOf } from "../../../coordinator/home.ts";
import { endsWithin } from "../../../waiting.ts";
import type { OnConnect, TakenConnection } from "../../sql/connection.ts";
import { cancelAndThen } from "./pg-cancel.ts";
import { onSavepointTimeout } from "./pg-savepoints.ts";

/** A client of `pg`. Its native binding has `native` instead of `connection`. */
interface Client extends Partial<Pick<EventEmitter, "on" | "listeners">> {
  readonly host?: string;
  readonly port?: number;
  readonly user?: string;
  readonly processID?: number;
  readonly readyForQuery?: boolean;
  readonly connection?: EventEmitter & { readonly stream?: Socket };
  readonly connectionParameters?: { readonly query_timeout?: unknown };
  readonly native?: unknown;
  /** Older versions lack it. */
  getTransactionStatus?(): string | null;
  end?(): Promise<unknown>;
}

/** What the server has said on a connection since its loan began. */
interface Heard {
  /** The tag of the last statement that has succeeded, such as "COMMIT". */
  tag?: string;
  hasBegun?: boolean;
  isInTransaction?: boolean;
  /** A BEGIN has found a transaction open, or a statement has found one that has failed. */
  hasFoundTransaction?: boolean;
  hasSavepointTimedOut?: boolean;
  /** A statement has failed. The transaction's status follows in a message of its own. */
  awaitsStatus?: boolean;
  /** A commit's wait for the standby was cancelled. The server only warns of that, and without a code of its own. */
  hasSkippedStandby?: boolean;
  lastError?: unknown;
  onLost?(error: unknown): void;
}

const BEGIN = /^(BEGIN|START TRANSACTION)$/;
const ALREADY_IN_TRANSACTION = "25001";
const IN_FAILED_TRANSACTION = "25P02";
/** The server sends the status right after an error. */
const STATUS_MS = 1_000;

/** Runs `use` on a connection that the adapter has taken from its pool. Ends only when `release` has been called. */
export const withLoan = async <R>(
  loan: Loan,
  onConnect: OnConnect | undefined,
  use: () => PromiseLike<R>,
): Promise<R> => {
  try {
    onConnect?.(loan);
    return await use();
  } catch (error) {
    // The native binding doesn't show the server's messages.
    if (loan.isNative) loan.close();
    throw error;
  } finally {
    await loan.end();
  }
};

export class Loan implements TakenConnection {
  readonly pid: number | undefined;
  readonly localAddress: string | undefined;
  readonly address: string | undefined;
  readonly wasIdle: boolean;
  wasLeftOpen = false;
  onLost: TakenConnection["onLost"];
  readonly #client: Client;
  readonly #release: (isClosed: boolean) => void;
  readonly #heard: Heard = { onLost: (error) => this.isLent && this.onLost?.(error) };
  #state: "lent" | "returned" | "closing" | "closed" = "lent";
  #ownsTransaction = false;
  #hasJoined: boolean | undefined;
  #settling: Promise<unknown> | undefined;
  #onClosed = ignore;

  /** `release` gives the connection back to its pool, or frees its place there. It is called once. */
  constructor(client: unknown, release: (isClosed: boolean) => void = ignore) {
    this.#client = client as Client;
    this.#release = release;
    const { localAddress, localPort } = this.#client.connection?.stream ?? {};
    this.pid = this.#client.processID;
    this.localAddress = localAddress && `${localAddress} ${localPort}`;
    this.address = addressOf(this.#client.host, this.#client.port, this.#client.user);
    this.wasIdle = this.#client.getTransactionStatus?.() === "I";
    this.#heard.isInTransaction = /[TE]/.test(this.#client.getTransactionStatus?.() ?? "");
    listenTo(this.#client, this.#heard);
  }

  get isNative(): boolean {
    return this.#client.native !== undefined;
  }

  get isLent(): boolean {
    return this.#state === "lent";
  }

  get isReturned(): boolean {
    return this.#state === "returned";
  }

  get isIdle(): boolean {
    return this.isReturned || (this.isLent && this.#client.readyForQuery === true && !this.isNative);
  }

  /** The server itself has answered a BEGIN. */
  get hasBegun(): boolean {
    return this.#heard.hasBegun === true;
  }

  get hasEndedTransaction(): boolean {
    return this.hasBegun && this.#heard.isInTransaction === false;
  }

  get hasSkippedStandby(): boolean {
    return this.#heard.hasSkippedStandby === true;
  }

  /** What happens after the ORM's BEGIN is the transaction's own business. */
  get hasJoined(): boolean {
    return this.#hasJoined ?? this.#heard.hasFoundTransaction === true;
  }

  get hasSavepointTimedOut(): boolean {
    return this.#heard.hasSavepointTimedOut === true;
  }

  get queryTimeoutMs(): number {
    return Number(this.#client.connectionParameters?.query_timeout) || 0;
  }

  get settling(): Promise<unknown> | undefined {
    return this.#settling;
  }

  /** Some test helpers replace BEGIN with a savepoint. Their transaction stays open on purpose. */
  noteBegin(): void {
    this.#hasJoined = this.hasJoined;
    this.#ownsTransaction = this.#heard.hasBegun === true && this.#heard.tag !== "SAVEPOINT";
  }

  /** The ORM is done with the connection. One that is at rest returns to its pool at once. */
  end(): Promise<unknown> | undefined {
    const { connection } = this.#client;
    if (this.#state === "lent" && this.#heard.awaitsStatus && connection !== undefined) {
      const status = Promise.race([once(connection, "readyForQuery"), once(connection, "end")]).catch(ignore);
      this.#settling = endsWithin(STATUS_MS, status).then(() => this.#returnOrClose());
      return this.#settling;
    }
    return this.#returnOrClose();
  }

  close(): void {
    if (this.#state !== "lent") return;
    this.#state = "closing";
    this.#settling = new Promise<void>((resolve) => {
      this.#onClosed = resolve;
    });
    ignoreErrorsOf(this.#client);
    if (this.#heard.awaitsStatus) this.#destroy();
    else cancelAndThen(this.#client, () => this.#destroy());
  }

  closeNow(): void {
    this.close();
    this.#destroy();
  }

  #returnOrClose(): Promise<unknown> | undefined {
    if (this.#state !== "lent") return this.isReturned ? undefined : this.#settling;
    const { tag = "", isInTransaction } = this.#heard;
    this.wasLeftOpen = isInTransaction === true && (this.#ownsTransaction || this.hasJoined || BEGIN.test(tag));
    // A statement behind the COMMIT is that of a hook.
    const isRunning = this.#client.readyForQuery === false && tag !== "COMMIT";
    if (this.wasLeftOpen || isRunning) {
      this.close();
      return this.#settling;
    }
    this.#state = "returned";
    heardOn.set(this.#client, {});
    this.#release(false);
    return undefined;
  }

  /** To its pool and its ORM, the client then looks like any whose connection has broken. */
  #destroy(): void {
    if (this.#state !== "closing") return;
    this.#state = "closed";
    const { connection } = this.#client;
    if (connection?.stream === undefined) this.#client.end?.().catch(ignore);
    else {
      connection.stream.destroy();
      // The socket would say so only later, when the pool may have lent the client again.
      if (connection.listenerCount("error") > 0) connection.emit("error", closed());
    }
    this.#release(true);
    this.#onClosed();
  }
}

const closed = (): Error =>
  new Error("Cairn has closed a connection that is silent or read-only, or whose transaction had to end");

const heardOn = new WeakMap<object, Heard>();

/** A client gets its listeners once. They write to the notes of its present loan. */
const listenTo = (client: Client, notes: Heard): void => {
  const isListening = heardOn.has(client);
  heardOn.set(client, notes);
  if (isListening) return;
  const heard = (): Heard => heardOn.get(client) as Heard;
  client.on?.("notice", ({ routine }) => {
    if (routine === "SyncRepWaitForLSN") heard().hasSkippedStandby = true;
  });
  // Unlike a listener for `error`, this doesn't handle the error. If no status has followed the server's last one, that says why it left.
  client.on?.(errorMonitor, (error) => heard().onLost?.(heard().awaitsStatus ? heard().lastError : error));
  if (client.connection !== undefined) {
    onSavepointTimeout(client, () => {
      heard().hasSavepointTimedOut = true;
    });
  }
  // Before the client's own listeners, which call the ORM back.
  client.connection
    ?.prependListener?.("commandComplete", ({ text }) => {
      heard().tag = text;
      heard().hasBegun ||= BEGIN.test(text);
      if (BEGIN.test(text) && heard().isInTransaction) heard().hasFoundTransaction = true;
    })
    // For a version of `pg` that doesn't show the status at the start. The server can be told to omit this warning.
    .prependListener("notice", ({ code }) => {
      if (code === ALREADY_IN_TRANSACTION) heard().hasFoundTransaction = true;
    })
    .prependListener("errorMessage", (error) => {
      heard().awaitsStatus = true;
      heard().lastError = error;
      if (error.code === IN_FAILED_TRANSACTION) heard().hasFoundTransaction = true;
    })
    .prependListener("readyForQuery", ({ status }) => {
      heard().awaitsStatus = false;
      heard().isInTransaction = status !== "I";
    });
};

const ignore = (): void => {};

/** An error without a listener would end the process. Returns whether it has added the listener. */
export const ignoreErrorsOf = (source: unknown): boolean => {
  const emitter = source as Partial<EventEmitter> | undefined;
  if (emitter?.listeners?.("error").includes(ignore) !== false) return false;
  emitter.on?.("error", ignore);
  return true;
};
