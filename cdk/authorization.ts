import type { Scope } from "../shared/api/route.ts";
import { routes } from "../shared/api/routes.ts";
import { sqsRoutes } from "../shared/api/sqs.ts";

/** Who uses the service, with the scopes that each of them needs. */
export const roles = {
  producer: ["send"],
  consumer: ["receive"],
  "transaction-manager": ["transact"],
  operator: ["manage", "operate"],
} as const satisfies Readonly<Record<string, readonly Scope[]>>;

/** A resource of `execute-api` without its API. */
export interface Call {
  readonly method: string;
  /** `*` stands for each parameter. */
  readonly path: string;
}

/**
 * The calls that one of the scopes allows. In IAM `*` also matches slashes, so a scope that allows `GET /queues/{queue}` must also
 * allow each longer path that begins like it.
 */
export const callsOf = (scopes: readonly Scope[], hasSqs = false): readonly Call[] =>
  [...routes, ...(hasSqs ? sqsRoutes : [])]
    .filter((route) => route.scopes !== "public" && route.scopes.some((scope) => scopes.includes(scope)))
    .map(({ method, path }) => ({ method, path: path.replaceAll(/\{\w+\+?\}/g, "*") }));
