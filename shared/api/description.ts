import type * as z from "zod";
import type { RefusalCode } from "../domain/refusal.ts";
import type { ContextHeader } from "./parameters.ts";
import type * as responses from "./responses.ts";
import type { Route, Scope, TableAccess } from "./route.ts";

/** All that is said about a route. */
export interface Description {
  readonly call: `${Route["method"]} /${string}`;
  readonly scopes: Route["scopes"];
  /** For a call that does the work of two routes: the caller needs this scope, too. */
  readonly alsoNeeds?: Scope;
  /** Default: `write`, also for GET, because a call that finds a timed-out branch rolls it back. */
  readonly tableAccess?: TableAccess;
  /** The function may send to the command queue. The header `Prefer` implies it. */
  readonly sends?: true;
  /** See `Route`. Without these two, the route shares a function with the others that have its rights. */
  readonly alone?: true;
  readonly reserved?: NonNullable<Route["reserved"]>;
  /** See `isAudited`. */
  readonly audited?: true;
  /** See `confirmsResults`. */
  readonly confirms?: boolean;
  readonly body?: z.ZodType<object>;
  readonly query?: z.ZodType<object>;
  readonly summary: string;
  /** What summary and schemas don't show; several strings are paragraphs. */
  readonly description?: string | readonly string[];
  readonly headers?: readonly ContextHeader[];
  /** By HTTP status: what it means, and the name of the body's schema in `responses.ts`. With `Prefer`, 202 has a default. */
  readonly responses: Readonly<Record<number, readonly [when: string, body?: keyof typeof responses]>>;
  /** In addition to those that every call can return, and to `session-fenced`, which every call of a session can return. */
  readonly problems?: readonly RefusalCode[];
}

/** By the handler's file below `lambdas/`. */
export type Descriptions = Readonly<Record<string, Description>>;

/** Calls that repair the service or change the work of others are logged: all changes that only operators may make, and the marked ones. */
export const isAudited = ({ call, scopes, audited }: Description): boolean =>
  audited ?? (!call.startsWith("GET") && scopes !== "public" && scopes.every((scope) => scope === "operate"));

/** Callers take the answer for the result of earlier work: that of each change, which may be a repetition, and of the marked reads. */
export const confirmsResults = ({ call, confirms }: Description): boolean => confirms ?? !call.startsWith("GET");

/** A held store answers these calls, so that programs can start, and declare what the backup lacks. None moves a job. Of timers, it takes only cron timers. */
export const isAnsweredInHold = ({ call }: Description): boolean =>
  /^(GET |\w+ \/(sessions|outboxes)\/|(PUT|PATCH) \/(queues|exchanges)\/\{\w+\}$|\w+ .*\/bindings$|PUT .*\/timers\/)/.test(
    call,
  );

/** The type of a schema in `responses.ts`. Descriptions only name these schemas, so that no function has to load them. */
export type Body<Name extends keyof typeof responses> = DeepReadonly<z.output<(typeof responses)[Name]>>;

type DeepReadonly<T> = T extends object ? { readonly [Key in keyof T]: DeepReadonly<T[Key]> } : T;

/** What a route may answer: a status with its body, the body alone for 200, or undefined for 204. */
export type ResponseOf<D extends Description> = {
  [Status in keyof D["responses"]]: D["responses"][Status] extends readonly [
    string,
    infer Name extends keyof typeof responses,
  ]
    ? { readonly httpStatus: Status; readonly body: Body<Name> } | (Status extends 200 ? Body<Name> : never)
    : undefined;
}[keyof D["responses"]];
