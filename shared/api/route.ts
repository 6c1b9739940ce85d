/**
 * Routes with the same rights share a function. A function for each route would make a stack of over 350 resources, in
 * which most calls find their function cold, and it would protect little, because most routes may write the whole
 * table. A single function would let every call write, and waiting acquires could use up the executions that commits
 * need. All functions have the same asset, because separate ones would make the package too large. A route that moves
 * to another function may answer 503 during that deployment.
 *
 * In AWS, there are no permissions for single queues. IAM sees only the path, but bodies name queues, too, so every
 * call would have to read stored permissions. Separate deployments are simpler and safer. In IAM, `*` also matches
 * slashes, so a scope that allows `GET /queues/{queue}` must also allow the routes below it.
 */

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
  /** In AWS the route has a function of its own, because it needs other memory than the routes with its rights. */
  readonly alone?: true;
  /**
   * Completing or recovering a transaction needs this call, so `reservedConcurrency` covers its function. It must never wait for long.
   * `api/recovery` is the recovery Lambda: it replays the prepared xids, and a flood of commits can't use up its executions.
   */
  readonly reserved?: "api/commit" | "api/recovery";
}

/**
 * The function that serves a route in AWS. Routes with the same rights share one. Those that complete or recover transactions are
 * apart from the others, because a function's reserved concurrency is also its limit.
 */
export const functionOf = ({ lambda, tableAccess, sends, alone, reserved }: Route): string => {
  if (alone || tableAccess === "none" || tableAccess === "scan") return lambda;
  return reserved ?? (tableAccess === "read" && !sends ? "api/read" : "api/write");
};

type Scopes = readonly [Scope, ...Scope[]];
