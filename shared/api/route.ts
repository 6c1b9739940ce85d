/** A function's permissions on the table. `scan` also allows reading and writing. */
export type TableAccess = "none" | "read" | "write" | "scan";

/**
 * What a caller may do. `manage`: queues, exchanges and bindings; `transact`: distributed transactions; `operate`: look at the
 * messages, branches and sessions of others, and repair them.
 */
export type Scope = "send" | "receive" | "manage" | "transact" | "operate";

/**
 * What the stack and the local gateway need to serve a route.
 * `lambda` names the handler's file below `lambdas/`, without its ending; the file exports `handler`.
 */
export interface Route {
  readonly method: "GET" | "PUT" | "PATCH" | "POST" | "DELETE";
  /** An HTTP API path with parameters in braces. `{name+}` is the rest of the path. */
  readonly path: string;
  readonly lambda: string;
  /** Each of these scopes allows the call. `public`: it needs no authorization. */
  readonly scopes: Scopes | "public";
  readonly tableAccess: TableAccess;
  /** The function may send to the command queue. */
  readonly sends?: true;
}

type Scopes = readonly [Scope, ...Scope[]];
