import type { Refusal } from "./domain/refusal.ts";
import type { Call, RouteSpec } from "./edge/parsing.ts";
import { type Submitted, submitResponse } from "./edge/responses/results.ts";
import { routeWith } from "./edge/route.ts";
import { openCall } from "./runtime/invocation.ts";
import type { CallScope } from "./runtime/service.ts";

/** Makes the handler of a route. */
export const route = routeWith(openCall);

/** Makes the handler of a route whose calls are executed at once or stored as commands. */
export const submitRoute = <B extends object = object, Q extends object = object>(
  spec: RouteSpec<B, Q>,
  submit: (context: CallScope, call: Call<B, Q>) => Promise<Submitted | Refusal>,
) => route(spec, submit, submitResponse);
