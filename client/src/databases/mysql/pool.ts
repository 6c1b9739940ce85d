import { addressOf } from "../../coordinator/home.ts";
import type { TakenConnection } from "../sql/connection.ts";
import type { Server } from "../sql/watchdog.ts";
import { hasNumber, isAnswer, SYNTAX_ERROR, UNKNOWN_THREAD } from "./errors.ts";

/** The part of a connection of `mysql2/promise` that is used here. */
export interface MysqlConnection {
  readonly threadId: number;
  // biome-ignore lint/suspicious/noExplicitAny: mysql2 has several overloads
  query(statement: any, values?: any): Promise<any>;
  // biome-ignore lint/suspicious/noExplicitAny: mysql2 has several overloads
  execute(statement: any, values?: any): Promise<any>;
  release(): void;
  destroy(): void;
}

/** The part of a pool of `mysql2/promise` that is used here. */
export interface MysqlPool<Connection extends MysqlConnection = MysqlConnection> {
  getConnection(): Promise<Connection>;
}

export interface Result {
  /** Each value as text. Select other text than ASCII with `cast(… as binary)`, which the connection's character set can't change. */
  readonly rows: readonly Readonly<Record<string, string | null>>[];
  /** These four are known only after a statement that returns no rows. */
  readonly affectedRows: number;
  /** "0" if the statement has generated no id. */
  readonly insertId: string;
  readonly isInTransaction: boolean;
  readonly isAutocommit: boolean;
}

/** Runs one of the client's own statements. Values are part of the text: see `literal`. */
export type Query = (text: string) => Promise<Result>;

/** The connection with callbacks, inside one with promises. */
interface Core {
  readonly config: object;
  readonly stream?: { destroy(error: Error): unknown };
  on(event: "error", listener: (error: Error) => void): unknown;
  off(event: "error", listener: (error: Error) => void): unknown;
  promise(): MysqlConnection & { end(): Promise<void> };
}

/** Flags of the protocol's server status. */
const IN_TRANSACTION = 1;
const AUTOCOMMIT = 2;

/** The options override those of the pool, which may convert values or reshape rows. */
export const queryOn = async (connection: Pick<MysqlConnection, "query">, sql: string): Promise<Result> => {
  const statement = { sql, rowsAsArray: false, nestTables: false, typeCast: asText };
  const [answer] = await withLateStack(connection, () => connection.query(statement));
  return resultOf(answer);
};

/**
 * mysql2 captures the stack before each statement, which takes a fifth of a transaction's CPU time. This captures it only when a
 * statement has failed, from the functions that await it.
 */
export const withLateStack = <R>(connection: object, send: () => Promise<R>): Promise<R> => {
  const config: { trace?: boolean } | undefined = Object(connection).connection?.config;
  if (!config?.trace) return send();
  config.trace = false;
  try {
    return send().catch((error) => {
      if (error instanceof Error) Error.captureStackTrace(error);
      throw error;
    });
  } finally {
    config.trace = true;
  }
};

export const resultOf = (answer: unknown): Result => {
  const { affectedRows = 0, insertId = 0, serverStatus = 0 } = Object(answer);
  return {
    rows: Array.isArray(answer) ? answer : [],
    affectedRows: Number(affectedRows),
    insertId: String(insertId),
    isInTransaction: (serverStatus & IN_TRANSACTION) !== 0,
    isAutocommit: (serverStatus & AUTOCOMMIT) !== 0,
  };
};

export const takenFrom = (connection: MysqlConnection): TakenConnection => ({
  pid: connection.threadId,
  address: addressIn(coreOf(connection)?.config ?? {}),
  close(): void {
    const core = coreOf(connection);
    // The pool listens only for a connection's first error, and one without a listener ends the process.
    core?.on("error", () => {});
    // On its own, `destroy` only ends the stream, and running statements go on waiting for the server.
    core?.stream?.destroy(new Error("Cairn has closed the connection to MySQL"));
    connection.destroy();
  },
});

/** Calls back if the server or the network ends the connection. Returns a function that stops listening. */
export const onLossOf = (connection: MysqlConnection, listener: (error: Error) => void): (() => void) => {
  const core = coreOf(connection);
  core?.on("error", listener);
  return () => void core?.off("error", listener);
};

/** Shows the watchdog what the server's threads do. `model` returns any connection that the pool has made. */
export const serverOf = (model: () => MysqlConnection | undefined): Server => ({
  product: "MySQL",
  asksBesidePool: true,
  async ask(text, onConnect, awaited) {
    const core = coreOf(model());
    if (core === undefined) return [];
    // The class of a pool's connections extends that of plain ones.
    const Plain: new (options: { config: object }) => Core = Object.getPrototypeOf(core.constructor);
    const opened = new Plain({ config: Object.assign(Object.create(Object.getPrototypeOf(core.config)), core.config) });
    opened.on("error", () => {});
    const connection = opened.promise();
    onConnect(takenFrom(connection));
    try {
      const { rows } = await queryOn(connection, text);
      // A proxy gives its clients numbers of its own, by which the server's threads can't be found.
      if (Number(rows[0]?.asker) !== connection.threadId) return [];
      const hidden = [];
      for (const pid of awaited) {
        if (!rows.some((row) => Number(row.pid) === pid) && (await exists(connection, pid)))
          hidden.push({ pid, working: 1 });
      }
      return [...rows, ...hidden];
    } finally {
      connection.end().catch(() => {});
    }
  },
  isAnswer,
  activity: (quietMs) =>
    `select id as pid, command <> 'Sleep' or time <= ${Math.ceil(quietMs / 1_000)} as working, connection_id() as asker
     from information_schema.processlist`,
  terminate: (pids) => pids.map((pid) => `kill ${pid}`),
});

/**
 * A thread that runs a trigger or a routine is listed under its definer, so the pool's user may not see it. EXPLAIN still tells it
 * from one that has ended. MariaDB 10.6 has only the second form.
 */
const exists = (connection: MysqlConnection, pid: number): Promise<boolean> =>
  queryOn(connection, `explain for connection ${pid}`)
    .catch((error) =>
      hasNumber(error, SYNTAX_ERROR) ? queryOn(connection, `show explain for ${pid}`) : Promise.reject(error),
    )
    .then(
      () => true,
      (error) => (isAnswer(error) ? !hasNumber(error, UNKNOWN_THREAD) : Promise.reject(error)),
    );

const addressIn = ({
  socketPath,
  host,
  port,
}: {
  socketPath?: string;
  host?: string;
  port?: number;
}): string | undefined => addressOf(socketPath || host, port);

const coreOf = (connection: MysqlConnection | undefined): Core | undefined => Object(connection).connection;

/** Not `field.string("utf8")`, whose argument older versions of mysql2 ignore. */
const asText = (field: { buffer(): Buffer | null }): string | null => field.buffer()?.toString() ?? null;
