/** Turns an event into a call that its route allows. */
import { isObject } from "../../api/requests/fields.ts";
import { ENDPOINT_HEADER, scopeOfAction } from "../../api/sqs.ts";
import { isRefusal, type Refusal, refuse } from "../../domain/refusal.ts";
import { type HttpEvent, principalOf } from "../http/parsing.ts";
import { excessIn } from "../json-excess.ts";
import { invalid } from "./errors.ts";
import { readForm } from "./form.ts";
import { readRequest, type SqsRequest } from "./request.ts";
import { jsonIn } from "./text.ts";

export interface SqsCall extends SqsRequest {
  /** As in the JSON protocol. Not validated yet. */
  readonly parameters: Readonly<Record<string, unknown>>;
  readonly headers: HttpEvent["headers"];
  readonly principal: string;
  /** As the client has called it, without a slash at its end. */
  readonly endpoint: string;
  readonly region: string;
}

export function parseSqsCall(event: HttpEvent, functionArn: string | undefined): SqsCall | Refusal {
  const { rawPath, rawQueryString = "", headers, body = "", requestContext } = event;
  // Only a local service has routes without a scope.
  const [, base = "", scope] = / (\/sqs\/(\w+))/.exec(requestContext.routeKey ?? "") ?? [];
  // IAM's `*` matches slashes, so the permission for another route can match a longer path.
  if (scope !== undefined && rawPath !== base && rawPath !== `${base}/`) {
    return refuse("forbidden", `the path must be ${base}: name the queue in QueueUrl, or use cairn proxy`);
  }
  const request = readRequest({
    method: requestContext.http.method,
    path: rawPath,
    query: rawQueryString,
    headers,
    body: event.isBase64Encoded ? Buffer.from(body, "base64") : body,
  });
  if (isRefusal(request)) return request;
  const needed = scopeOfAction[request.action];
  if (scope !== undefined && needed !== scope && needed !== "read") {
    return refuse("forbidden", `${base} does not allow ${request.action}: call /sqs/${needed}, or use cairn proxy`);
  }
  // The gateway can't tell the scope of an action at a route that allows them all.
  if (needed !== "read" && requestContext.authorizer?.scopes?.includes(needed) === false) {
    const advice = "use another token, or add the scope in the token file";
    return refuse("forbidden", `${request.action} needs the scope ${needed}: ${advice}`);
  }
  const read = request.protocol === "json" ? { value: jsonIn(request.text || "{}") } : readForm(request.text);
  if (isRefusal(read)) return read;
  if (!isObject(read.value)) {
    return invalid(`the body of the request ${excessIn(request.text) ?? "must be a JSON object"}`);
  }
  const origin = `${headers["x-forwarded-proto"] === "https" ? "https" : "http"}://${headers.host}`;
  const proxy = /^https?:\/\/[!-~]{1,255}$/.exec(headers[ENDPOINT_HEADER] ?? "")?.[0];
  const signedRegion = /\/\d{8}\/([a-z\d-]{1,32})\//.exec(headers.authorization ?? "")?.[1];
  return {
    ...request,
    parameters: read.value,
    headers,
    principal: principalOf(event),
    endpoint: proxy ?? origin + base,
    region: functionArn?.split(":")[3] ?? signedRegion ?? "us-east-1",
  };
}
