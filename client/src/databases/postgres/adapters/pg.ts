import type { OnConnect } from "../../sql/connection.ts";
import type { Database } from "../database.ts";
import { statementFailed } from "../errors.ts";
import { endedByOthers } from "../marks.ts";
import { besidePool, surviveDisconnects, takenFrom } from "./pg-connections.ts";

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
  const discard = (client: Client): void => {
    if (!abandoned.has(client)) client.release(true);
    abandoned.add(client);
  };
  const withClient = async <R>(
    onConnect: OnConnect | undefined,
    use: (client: Client, onBroken: (error: Error) => void) => Promise<R>,
  ): Promise<R> => {
    const client = await pool.connect();
    let broken: Error | undefined;
    const onBroken = (error: Error): void => {
      broken = error;
    };
    client.on("error", onBroken);
    try {
      onConnect?.({ pid: takenFrom(client).pid, close: () => discard(client) });
      return await use(client, onBroken);
    } finally {
      client.off("error", onBroken);
      if (!abandoned.has(client)) client.release(broken);
    }
  };
  return {
    ...besidePool(pool),
    transaction: (work, onConnect) =>
      withClient(onConnect, async (client, onBroken) => {
        try {
          await client.query("begin");
          const result = await work(client);
          await commit(client);
          return result;
        } catch (error) {
          if (!abandoned.has(client)) await client.query("rollback").catch(onBroken);
          throw error;
        }
      }),
    query(tx, text, values, onConnect) {
      if (tx !== undefined) return tx.query(text, [...values]);
      return withClient(onConnect, (client, onBroken) =>
        client.query(text, [...values]).catch((error) => {
          onBroken(error);
          throw error;
        }),
      );
    },
    abandon(client) {
      discard(client);
      // The server notices the closed connection only after a running statement, and keeps its locks until then.
      const { pid } = takenFrom(client);
      pool.query("select pg_cancel_backend(pid) from pg_stat_activity where pid = $1", [pid]).catch(() => {});
    },
  };
};

/** A COMMIT also succeeds if a statement has failed, and with only a warning if other code has just ended the transaction. */
const commit = async (client: PgClient): Promise<void> => {
  const notices: Pick<NodeJS.EventEmitter, "on" | "off"> = Object(client);
  let hadEnded = false;
  const onNotice = ({ code }: { readonly code?: string }): void => {
    hadEnded ||= code === "25P01";
  };
  notices.on("notice", onNotice);
  const { command } = await client.query("commit").finally(() => notices.off("notice", onNotice));
  if (command === "ROLLBACK") throw statementFailed();
  if (hadEnded) throw endedByOthers();
};
