/** What the adapters on top of `pg` do with its connections. */
import { AsyncLocalStorage } from "node:async_hooks";
import type { Socket } from "node:net";
import type { OnConnect, Rows, TakenConnection } from "../../sql/connection.ts";
import type { Database } from "../database.ts";
import { cancelAndThen } from "./pg-cancel.ts";

/** A client of `pg`. Its native binding lacks the optional fields. */
export interface RawClient {
  readonly processID?: number;
  readonly connection?: { readonly stream?: Socket };
  readonly _connecting?: boolean;
  connect(): Promise<unknown>;
  query(text: string): Promise<{ readonly rows: Rows }>;
  end(): Promise<unknown>;
}

interface RawPool {
  readonly Client?: new (options: unknown) => RawClient;
  readonly options?: unknown;
  readonly _clients?: readonly RawClient[];
  connect(...given: unknown[]): unknown;
}

/** How much longer a handshake may take than one that began after it. */
const OVERTAKEN_MS = 5_000;

/**
 * When PostgreSQL ends a connection, `pg` emits an error, which ends a process that has no listener for it. The pool replaces
 * the connection, and a running statement gets the error anyway. Does nothing for other drivers.
 */
export const surviveDisconnects = (pool: unknown): void => {
  if (listen(pool)) (pool as NodeJS.EventEmitter).on("acquire", listen);
};

/** To its pool and its ORM, a client that is closed in this way looks like any whose connection has broken. */
export const takenFrom = (given: unknown): TakenConnection => {
  const client = given as Partial<RawClient>;
  const { localAddress, localPort } = client.connection?.stream ?? {};
  const skipped = skippedStandbysOf(client);
  return {
    pid: client.processID,
    localAddress: localAddress && `${localAddress} ${localPort}`,
    hasSkippedStandby: () => skippedStandbysOf(client) > skipped,
    close(): void {
      listen(client);
      const stream = client.connection?.stream;
      if (stream === undefined) client.end?.().catch(ignore);
      else
        cancelAndThen(client, () =>
          stream.destroy(new Error("Cairn has closed a connection that is silent or read-only")),
        );
    },
  };
};

const skippedStandbys = new WeakMap<object, number>();

/** Counts a client's commits whose wait for a standby was cancelled. The server only warns of that, and without a code of its own. */
const skippedStandbysOf = (client: object): number => {
  if (!skippedStandbys.has(client)) {
    skippedStandbys.set(client, 0);
    (client as Partial<NodeJS.EventEmitter>).on?.("notice", ({ routine }) => {
      if (routine === "SyncRepWaitForLSN") skippedStandbys.set(client, skippedStandbysOf(client) + 1);
    });
  }
  return skippedStandbys.get(client) as number;
};

/** Runs one statement, and ends the client. */
export const queryOnce = (client: RawClient, text: string): Promise<{ readonly rows: Rows }> =>
  client.query(text).finally(() => void client.end().catch(ignore));

/** Nothing for the pool of another driver. */
export const besidePool = (given: unknown): Pick<Database<unknown>, "queryBeside"> => {
  const pool: RawPool = Object(given);
  const { Client } = pool;
  if (Client === undefined) return {};
  return {
    async queryBeside(text, onConnect) {
      const opening = pool._clients?.filter(isOpening) ?? [];
      const client = new Client(pool.options);
      listen(client);
      onConnect(takenFrom(client));
      await client.connect().finally(() => {
        // By default, a handshake that gets no answer keeps its place in the pool for ever.
        for (const one of opening) setTimeout(() => isOpening(one) && takenFrom(one).close(), OVERTAKEN_MS).unref();
      });
      return queryOnce(client, text);
    },
  };
};

const callers = new AsyncLocalStorage<{ onConnect: OnConnect | undefined }>();
const tapped = new WeakSet<object>();

/** For an ORM that hides its connections. The first one that it takes from the pool for a call is the call's own. */
export const withPool = <Tx>(pool: object | undefined, database: Database<Tx>): Database<Tx> => {
  if (pool === undefined) return database;
  surviveDisconnects(pool);
  if (!tapped.has(pool)) tap(pool as RawPool);
  tapped.add(pool);
  return {
    ...database,
    ...besidePool(pool),
    survivesDisconnects: true,
    transaction: (work, onConnect) => callers.run({ onConnect }, () => database.transaction(work)),
    query: (tx, text, values, onConnect) =>
      tx === undefined
        ? callers.run({ onConnect }, () => database.query(tx, text, values))
        : database.query(tx, text, values),
  };
};

const tap = (pool: RawPool): void => {
  const { connect } = pool;
  pool.connect = (...given) => {
    const caller = callers.getStore();
    const onConnect = caller?.onConnect;
    if (caller === undefined || onConnect === undefined) return connect.apply(pool, given);
    caller.onConnect = undefined;
    const report = (client: unknown): unknown => {
      if (client) onConnect(takenFrom(client));
      return client;
    };
    const [callback] = given;
    if (typeof callback !== "function") return (connect.call(pool) as Promise<unknown>).then(report);
    return connect.call(pool, (error: unknown, client: unknown, done: unknown) =>
      callback(error, report(client), done),
    );
  };
};

const isOpening = ({ _connecting }: RawClient): boolean => _connecting === true;

const ignore = (): void => {};

/** Returns whether it has added the listener. */
const listen = (source: unknown): boolean => {
  const emitter = source as Partial<NodeJS.EventEmitter> | undefined;
  if (emitter?.listeners?.("error").includes(ignore) !== false) return false;
  emitter.on?.("error", ignore);
  return true;
};
