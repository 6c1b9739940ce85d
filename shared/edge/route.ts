/**
 * The middy stack of HTTP routes. It parses and validates the request (`RouteSpec`), runs the route's function, and returns its
 * result as JSON with the consumed capacity. Refusals and errors become `application/problem+json`.
 */
import middy from "@middy/core";
import { auditedRoutes } from "../../cdk/routes.ts";
import { isRefusal, type Refusal, refuse } from "../domain/refusal.ts";
import { errorText, logAction, logProblem, withLogFields } from "../telemetry/log.ts";
import { type Call, callerOf, type HttpEvent, parseCall, parseTrace, type RouteSpec } from "./parsing.ts";
import { problemOf } from "./problem.ts";

export interface CallContext {
  readonly receipt: { readonly wru: number; readonly rru: number };
  /** Resolves when all writes have finished. */
  drain(): Promise<void>;
  /** Resolves when the replicas have everything that the call has read and written. */
  waitForReplicas?(): Promise<void>;
}

/** Creates the context of one call. */
export type Open<C> = (invocation: { getRemainingTimeInMillis(): number }) => C | Promise<C>;

export interface RouteResponse {
  readonly httpStatus: number;
  readonly body?: object;
  readonly headers?: Readonly<Record<string, string>>;
}

interface LambdaResponse {
  statusCode: number;
  headers: Record<string, string>;
  body?: string;
  isBase64Encoded?: true;
}

/**
 * The route's function `run` returns a refusal or a result, of which `respond` makes the
 * response. What isn't a `RouteResponse` is the body of a response 200; without a body, it is 204.
 */
export const routeWith =
  <C extends CallContext>(open: Open<C>) =>
  <B extends object = object, Q extends object = object, R = object>(
    spec: RouteSpec<B, Q>,
    run: (context: C, call: Call<B, Q>) => Promise<R | Refusal>,
    respond: (result: R, call: Call<B, Q>) => object | undefined = (result) => result as object,
  ) => {
    const handler = middy<HttpEvent, LambdaResponse>().handler((event, lambdaContext) =>
      withLogFields(logFieldsOf(event), async () => {
        const context = await open(lambdaContext);
        const answer = async (): Promise<LambdaResponse> => {
          const call = parseCall(spec, event);
          const response = isRefusal(call)
            ? call
            : await audited(event, { ...call.query, ...call.body }, async () => {
                const result = await run(context, call);
                return isRefusal(result) ? result : toResponse(respond(result as R, call));
              });
          // Other refusals write nothing, but a prepare or commit refused with `other-outcome` may have ended the branch.
          if (!isRefusal(response) || response.refusal === "other-outcome") await context.waitForReplicas?.();
          return toLambdaResponse(response);
        };
        const response = await answer().catch((error) => toLambdaResponse(refusalOfError(error)));
        await context.drain();
        response.headers["consumed-capacity"] = `wru=${context.receipt.wru}, rru=${context.receipt.rru}`;
        return response;
      }),
    );
    // The OpenAPI document is built from it.
    return Object.assign(handler, { spec });
  };

const toResponse = (result: object | undefined): RouteResponse => {
  if (result === undefined) return { httpStatus: 204 };
  return "httpStatus" in result ? (result as RouteResponse) : { httpStatus: 200, body: result };
};

/**
 * Logs who repaired the service or deleted messages, how, and with what outcome. `request`: the validated parameters and body. They
 * contain no messages.
 */
const audited = async (
  event: HttpEvent,
  request: object,
  run: () => Promise<RouteResponse | Refusal>,
): Promise<RouteResponse | Refusal> => {
  if (!auditedRoutes.includes(event.requestContext.routeKey ?? "")) return run();
  const log = (outcome: object) => logAction({ operator: callerOf(event), request, outcome });
  try {
    const outcome = await run();
    log(summaryOf(outcome));
    return outcome;
  } catch (error) {
    log({ error: errorText(error) });
    throw error;
  }
};

/** Without lists: those of a recovery may be long. */
const summaryOf = (outcome: RouteResponse | Refusal): object => {
  if (isRefusal(outcome)) return { refusal: outcome.refusal, detail: outcome.detail };
  const { httpStatus, body = {} } = outcome;
  return { httpStatus, ...Object.fromEntries(Object.entries(body).filter(([, value]) => typeof value !== "object")) };
};

const logFieldsOf = (event: HttpEvent) => {
  const { requestContext, headers, pathParameters } = event;
  return {
    requestId: requestContext.requestId,
    traceId: parseTrace(event)?.traceparent.split("-")[1],
    route: requestContext.routeKey,
    session: headers.session,
    xid: headers.xid,
    ...pathParameters,
  };
};

const toLambdaResponse = (result: RouteResponse | Refusal): LambdaResponse => {
  if (isRefusal(result)) {
    const { statusCode, headers, body } = problemOf(result);
    return { statusCode, headers: { ...headers }, ...encodeBody(body) };
  }
  if (result.body === undefined) return { statusCode: result.httpStatus, headers: { ...result.headers } };
  return {
    statusCode: result.httpStatus,
    headers: { "content-type": "application/json", ...result.headers },
    ...encodeBody(JSON.stringify(result.body)),
  };
};

/** Shorter bodies stay below Lambda's limit, however many characters it escapes. */
const LARGE_BYTES = 1_000_000;

/**
 * Lambda returns the response as JSON of at most 6 MB, which escapes a text body a second time. Base64 makes a body of 4 MB
 * 5.3 MB, however many quotes it has. Text is used where it is shorter.
 */
const encodeBody = (body: string): Pick<LambdaResponse, "body" | "isBase64Encoded"> => {
  if (body.length < LARGE_BYTES) return { body };
  const base64 = Buffer.from(body).toString("base64");
  return base64.length < Buffer.byteLength(JSON.stringify(body)) ? { body: base64, isBase64Encoded: true } : { body };
};

/** The response does not contain the cause; the log does. */
const refusalOfError = (error: unknown): Refusal => {
  const isUnavailable = error instanceof Error && error.name === "Unavailable";
  logProblem(`the call was answered ${isUnavailable ? 503 : 500}`, {}, error);
  if (isUnavailable) {
    return refuse("unavailable", "the table is busy or cannot be reached: repeat the call");
  }
  return refuse("internal-error", "internal error: the call was not completed");
};
