export type Rows = readonly Record<string, unknown>[];

/** A connection that an adapter has taken from its pool. */
export interface TakenConnection {
  /** The id of the server's process. */
  readonly pid?: number | undefined;
  /** @internal The IP address and the port of the client's socket, with a space between them. */
  readonly localAddress?: string | undefined;
  /** @internal The server, as `addressOf` names it. */
  readonly address?: string | undefined;
  /** Called if it is silent or read-only, or if its transaction must end. Its statements must then fail, and the pool must not use it again. */
  close(): void;
  /** @internal Like `close`, if that first waits for a statement to be cancelled. The process is about to be frozen. */
  closeNow?(): void;
  /** @internal Resolves when a close, or a return to the pool, is complete. Undefined if neither has begun. */
  readonly settling?: Promise<unknown> | undefined;
  /** @internal The pool has it again, so another caller may be using it. */
  readonly isReturned?: boolean;
  /** @internal The call awaits no answer on it. If it takes long, it is waiting for a hook of the ORM. */
  readonly isIdle?: boolean;
  /** @internal Set this to learn that the server or the network has ended the connection. */
  onLost?: ((error: unknown) => void) | undefined;
  /** @internal Called when the ORM says that the transaction has begun. */
  noteBegin?(): void;
  /** @internal It was in no transaction when it was taken. */
  readonly wasIdle?: boolean;
  /** @internal Other code had left a transaction open on it, so the BEGIN has not begun one. */
  readonly hasJoined?: boolean;
  /** @internal The driver has given up a statement for a savepoint, so work that has failed may not be undone. */
  readonly hasSavepointTimedOut?: boolean;
  /** @internal After this time, the driver gives up a statement without ending it. 0 is never. */
  readonly queryTimeoutMs?: number;
  /** @internal A transaction has begun on it, and the server has confirmed that none is open any more. */
  readonly hasEndedTransaction?: boolean;
  /** @internal The ORM has not ended the transaction, so the connection was closed. */
  readonly wasLeftOpen?: boolean;
  /** @internal Whether a COMMIT has succeeded since it was taken, although the wait for a synchronous standby was cancelled. */
  readonly hasSkippedStandby?: boolean;
}

/** An adapter that can close a connection calls this as soon as it has one. */
export type OnConnect = (connection: TakenConnection) => void;
