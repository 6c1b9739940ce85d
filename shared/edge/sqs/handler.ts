/** The middy stack of the SQS routes. */
import middy from "@middy/core";
import { isObject } from "../../api/requests/fields.ts";
import { type Action, scopeOfAction } from "../../api/sqs.ts";
import { isRefusal, type Refusal } from "../../domain/refusal.ts";
import { errorText, logAction } from "../../telemetry/log.ts";
import type { LambdaResponse } from "../http/encoding.ts";
import {
  type HttpScope,
  type Middleware,
  type Outcome,
  receipt,
  refusalOfError,
  replication,
} from "../http/middlewares.ts";
import { callerOf, type HttpEvent } from "../http/parsing.ts";
import { type HttpHandler, logFieldsOf } from "../http/route.ts";
import { logging, type Open, type Scoped, scope } from "../middlewares.ts";
import { parseSqsCall, type SqsCall } from "./call.ts";
import { protocolOf } from "./request.ts";
import { errorResponse, resultResponse } from "./response.ts";
import { checkSqsRights } from "./rights.ts";

type SqsContext<C = HttpScope> = Scoped<C> & { call: SqsCall | Refusal };

/** `run` returns a refusal, or the action's result as in the JSON protocol, or undefined if the action has none. */
export const sqsHandler = <C extends HttpScope>(
  open: Open<C>,
  run: (scope: C, call: SqsCall) => Promise<object | undefined>,
): HttpHandler => {
  const stack = middy<HttpEvent, Outcome | LambdaResponse, Error, SqsContext<C>>({ timeoutEarlyInMillis: 0 })
    .use([receipt, scope(open), errors, replication, audit, parsing])
    .handler(async ({ requestContext: { requestId = "" } }, { scope, call }) => {
      if (isRefusal(call)) return call;
      const result = await run(scope, call);
      // As the middleware `confirmation` does for other routes.
      if (scopeOfAction[call.action] !== "read" && call.action !== "ReceiveMessage") await scope.confirmReads?.();
      return isRefusal(result) ? result : resultResponse(call, result, requestId);
    });
  return logging(logFieldsOf, stack) as HttpHandler;
};

const parsing: Middleware<SqsContext> = {
  before: ({ event, context }) => {
    const call = parseSqsCall(event, context.invokedFunctionArn);
    const rights = event.requestContext.authorizer?.rights;
    context.call = rights === undefined || isRefusal(call) ? call : (checkSqsRights(rights, call) ?? call);
  },
};

const errors: Middleware<SqsContext> = {
  after: (request) => {
    if (isRefusal(request.response)) request.response = responseTo(request.event, request.response);
  },
  onError: (request) => {
    request.response = responseTo(request.event, refusalOfError(request.error));
  },
};

const responseTo = ({ headers, requestContext: { requestId = "" } }: HttpEvent, refusal: Refusal): LambdaResponse =>
  errorResponse(protocolOf(headers), refusal, requestId);

const audited: readonly Action[] = ["PurgeQueue", "SetQueueAttributes", "DeleteQueue"];

const logCall: Required<Middleware<SqsContext>>["after"] = ({
  event,
  context: { call },
  internal,
  response,
  error,
}) => {
  if (call === undefined || isRefusal(call) || !audited.includes(call.action) || internal.isLogged) return;
  internal.isLogged = true;
  const { QueueUrl, Attributes } = call.parameters;
  const attributes = Object.entries(isObject(Attributes) ? Attributes : {}).slice(0, LOGGED_ATTRIBUTES);
  logAction({
    operator: callerOf(event),
    request: {
      action: call.action,
      queueUrl: shortened(QueueUrl),
      attributes: Object.fromEntries(attributes.map((entry) => entry.map(shortened))),
    },
    outcome: error ? { error: errorText(error) } : isRefusal(response) ? response : { httpStatus: 200 },
  });
};

const audit: Middleware<SqsContext> = { after: logCall, onError: logCall };

/** The parameters of a refused call may have any size and type. */
const LOGGED_ATTRIBUTES = 20;

const shortened = (value: unknown): string | undefined => (typeof value === "string" ? value.slice(0, 500) : undefined);
