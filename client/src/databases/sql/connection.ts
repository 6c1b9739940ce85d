export type Rows = readonly Record<string, unknown>[];

/** A connection that an adapter has taken from its pool. */
export interface TakenConnection {
  /** The id of the server's process. */
  readonly pid?: number | undefined;
  /** @internal The IP address and the port of the client's socket, with a space between them. */
  readonly localAddress?: string | undefined;
  /** Called if it is silent or read-only. Its statements must then fail, and the pool must not use it again. */
  close(): void;
  /** @internal Whether a COMMIT has succeeded since it was taken, although the wait for a synchronous standby was cancelled. */
  hasSkippedStandby?(): boolean;
}

/** An adapter that can close a connection calls this as soon as it has one. */
export type OnConnect = (connection: TakenConnection) => void;
