/**
 * Kysely gets a handle on its own kind of connection. It would take each handle on a client of `pg` for a new connection, and run
 * `onCreateConnection` again. Foreign transactions need no fence: Kysely refuses their late statements, and nests no functions.
 */
import { Fence } from "../fence.ts";
import { fieldsOf, isMethod, type Method, overlay } from "./wrapping.ts";

interface Connection {
  executeQuery(query: { readonly sql: string }, ...rest: unknown[]): Promise<unknown>;
  streamQuery(query: { readonly sql: string }, ...rest: unknown[]): AsyncIterable<unknown>;
}

type Use = (connection: Connection) => Promise<unknown>;

/** A transaction asks the executor for its connection before `begin` returns, so no other caller sees the replaced method. */
export const withFence = <R>(db: unknown, begin: (fence: Fence) => Promise<R>): Promise<R> => {
  const fence = new Fence();
  const executor = fieldsOf<{ provideConnection: Method }>(fieldsOf<{ getExecutor: Method }>(db).getExecutor?.());
  const { provideConnection } = executor;
  if (!isMethod(provideConnection)) return begin(fence);
  const provideHandle = (use: Use, ...rest: unknown[]): unknown => {
    const useHandle: Use = (connection) => use(handleOn(connection, fence)).finally(() => fence.noteReturn());
    return provideConnection.call(executor, useHandle, ...rest);
  };
  Reflect.set(executor, "provideConnection", provideHandle);
  try {
    return begin(fence);
  } finally {
    Reflect.set(executor, "provideConnection", provideConnection);
  }
};

const handleOn = (connection: Connection, fence: Fence): Connection =>
  overlay(connection, {
    async executeQuery(query, ...rest) {
      fence.admitOrThrow(query.sql);
      return connection.executeQuery(query, ...rest);
    },
    async *streamQuery(query, ...rest) {
      fence.admitOrThrow(query.sql);
      yield* connection.streamQuery(query, ...rest);
    },
  } satisfies Connection);
