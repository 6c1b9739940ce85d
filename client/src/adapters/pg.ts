import type { Database } from "../databases/postgres/database.ts";
import { statementFailed } from "../databases/postgres/errors.ts";

/** The part of a `pg` client that is used here. */
export interface PgClient {
  // biome-ignore lint/suspicious/noExplicitAny: as `pg` has it
  query(text: string, values?: any[]): Promise<{ rows: any[]; command?: string }>;
  on(event: "error", listener: (error: Error) => void): unknown;
  off(event: "error", listener: (error: Error) => void): unknown;
  release(error?: Error | boolean): void;
}

/** The part of a `pg` pool that is used here. */
export interface PgPool<Client extends PgClient = PgClient> {
  connect(): Promise<Client>;
  /** Never called. `pg` declares it too, and TypeScript needs both to infer the type of the client. */
  // biome-ignore lint/suspicious/noExplicitAny: as `pg` has it
  connect(callback: (...given: any[]) => void): void;
  query: Client["query"];
}

/** Transactions on a pool of `pg`. */
export const fromPool = <Client extends PgClient>(pool: PgPool<Client>): Database<Client> => {
  surviveDisconnects(pool);
  const abandoned = new WeakSet<Client>();
  return {
    async transaction(work) {
      const client = await pool.connect();
      let broken: Error | undefined;
      const onBroken = (error: Error): void => {
        broken = error;
      };
      client.on("error", onBroken);
      try {
        await client.query("begin");
        const result = await work(client);
        const { command } = await client.query("commit");
        if (command === "ROLLBACK") throw statementFailed();
        return result;
      } catch (error) {
        if (!abandoned.has(client)) await client.query("rollback").catch(onBroken);
        throw error;
      } finally {
        client.off("error", onBroken);
        if (!abandoned.has(client)) client.release(broken);
      }
    },
    query: (tx, text, values) => (tx ?? pool).query(text, [...values]),
    abandon(client) {
      abandoned.add(client);
      client.release(true);
      // The server notices the closed connection only after a running statement, and keeps its locks until then.
      const { processID } = client as { readonly processID?: number };
      pool.query("select pg_cancel_backend(pid) from pg_stat_activity where pid = $1", [processID]).catch(() => {});
    },
  };
};

/**
 * When PostgreSQL ends a connection, `pg` emits an error, which ends a process that has no listener for it. The pool replaces
 * the connection, and a running statement gets the error anyway. Does nothing for other drivers.
 */
export const surviveDisconnects = (pool: unknown): void => {
  if (listen(pool)) (pool as NodeJS.EventEmitter).on("acquire", listen);
};

const ignore = (): void => {};

/** Returns whether it has added the listener. */
const listen = (source: unknown): boolean => {
  const emitter = source as Partial<NodeJS.EventEmitter> | undefined;
  if (emitter?.listeners?.("error").includes(ignore) !== false) return false;
  emitter.on?.("error", ignore);
  return true;
};
