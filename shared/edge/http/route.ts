/** The middy stack of HTTP routes. */
import middy from "@middy/core";
import { confirmsResults, type Description, isAudited } from "../../api/description.ts";
import { isRefusal } from "../../domain/refusal.ts";
import { type Handler, logging, type Open, scope } from "../middlewares.ts";
import type { LambdaResponse, RouteResponse } from "./encoding.ts";
import {
  audit,
  confirmation,
  encoding,
  type HttpContext,
  type HttpScope,
  type Outcome,
  receipt,
  replication,
  validation,
} from "./middlewares.ts";
import { type Call, type HttpEvent, parseTrace } from "./parsing.ts";
import { withoutSecrets } from "./responses/secrets.ts";

export type HttpHandler = Handler<HttpEvent, LambdaResponse>;

/** `run` returns a refusal, a `RouteResponse`, the body of a response 200, or undefined for 204. */
export const httpHandler = <C extends HttpScope, D extends Description>(
  open: Open<C>,
  description: D,
  run: (scope: C, call: Call<D>) => Promise<object | undefined>,
): HttpHandler => {
  // The gateway answers a call that takes too long, so middy needs no timer.
  const stack = middy<HttpEvent, Outcome | LambdaResponse, Error, HttpContext<C>>({ timeoutEarlyInMillis: 0 })
    // A request passes them from the first to the last, and its response the other way.
    .use([
      receipt,
      scope(open),
      encoding,
      replication,
      ...(confirmsResults(description) ? [confirmation] : []),
      ...(isAudited(description) ? [audit] : []),
      validation(description),
    ])
    .handler(async ({ requestContext: { authorizer } }, { scope, call }) => {
      if (isRefusal(call)) return call;
      const outcome = outcomeOf(await run(scope, call as Call<D>));
      return authorizer?.rights === undefined ? outcome : withoutSecrets(description, outcome);
    });
  return logging(logFieldsOf, stack) as HttpHandler;
};

const outcomeOf = (result: object | undefined): Outcome => {
  if (result === undefined) return { httpStatus: 204 };
  if (isRefusal(result)) return result;
  return "httpStatus" in result ? (result as RouteResponse) : { httpStatus: 200, body: result };
};

export const logFieldsOf = (event: HttpEvent) => {
  const { requestContext, headers, pathParameters } = event;
  return {
    requestId: requestContext.requestId,
    traceId: parseTrace(event)?.traceparent.split("-")[1],
    route: requestContext.routeKey,
    session: headers.session,
    xid: headers.xid,
    ...pathParameters,
    // That of an outbox may be its database's secret id, which looks like a digest.
    ...(pathParameters?.id !== undefined && { id: `…${pathParameters.id.slice(-4)}` }),
  };
};
