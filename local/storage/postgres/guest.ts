/** The store's connections, in a process that belongs to an application. They are made like those of its pool, but are never lent by it. */
import { context, createContextKey } from "opentelemetry-api-1.0";
import type { Client, ClientConfig } from "pg";
import { withinMs } from "../../within.ts";

/** A pool of `pg`. */
export interface AppPool {
  readonly Client: typeof Client;
  readonly options: ClientConfig & { onConnect?(client: Client): unknown };
  readonly ended?: boolean;
  rawListeners(event: "connect"): readonly ((client: Client) => unknown)[];
}

/** A hook that hangs would keep its place in the store's pool for ever. */
const HOOKS_MS = 5_000;

/** `own` replaces settings of the pool. The pool's hooks run, because they may choose the role that owns the tables. */
export function clientLike(pool: AppPool, own: ClientConfig): Client {
  // A pool hides its password from a spread.
  const client = new pool.Client({ ...pool.options, password: pool.options.password, ...own });
  // The driver prefers what a URL says to its options.
  const fixed = { application_name: "cairn", query_timeout: own.query_timeout };
  Object.assign(Reflect.get(client, "connectionParameters") ?? {}, fixed);
  const connect: () => Promise<unknown> = client.connect.bind(client);
  const query = client.query.bind(client) as (...given: unknown[]) => unknown;
  const runHooks = async (): Promise<void> => {
    await pool.options.onConnect?.(client);
    // Node wraps a listener of `once`. That one waits for the pool's own first connection.
    const lasting = pool.rawListeners("connect").filter((one) => !("listener" in one));
    for (const listener of lasting) await listener.call(pool, client);
  };
  return Object.assign(client, {
    query: (...given: unknown[]) => untraced(() => query(...given)),
    async connect(): Promise<void> {
      await untraced(connect);
      await withinMs(HOOKS_MS, runHooks(), () => {
        throw new Error(`the pool's hooks for a new connection have not ended within ${HOOKS_MS / 1_000} s`);
      });
    },
  });
}

/** The key of `suppressTracing` in `@opentelemetry/core`, which would need the application's copy of the API. */
const SUPPRESS_TRACING = createContextKey("OpenTelemetry SDK Context Key SUPPRESS_TRACING");

/** The store's statements have the bodies of messages in their text, which OpenTelemetry's instrumentation of `pg` would export. */
function untraced<R>(work: () => R): R {
  return context.with(context.active().setValue(SUPPRESS_TRACING, true), work);
}
